/** Stored sessions go on in a copy of a directory by rsync, and after a move to NATS. */
import { testCopy } from "../../../servers/mqtt/copied_sessions_suite.ts";
import { NatsServer } from "../../backends/nats/nats_server.ts";

testCopy("rsync of a directory", { from: "dir", script: "rsync -a old/ new/" });

for (const from of ["dir", "sqlite"] as const) {
  const startServer = () => NatsServer.start({ jetStream: true });
  testCopy(`a move from ${from}: to NATS`, { from, startServer, script: `ollie move ${from}:old "$NEW"` });
}
