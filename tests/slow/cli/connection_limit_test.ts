/** A subcommand that gives up waiting for a connection reports the limit. */
import assert from "node:assert/strict";
import { HubBus, openRawBus } from "../../../lib/backends/mod.ts";
import { ClientLimiter, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { ollie } from "../../support/ollie.ts";

Deno.test("ollie pub names the limit when its name has no free connection", async () => {
  await using bus = await openRawBus("mem:");
  const tokens = await Tokens.parse("eve eve pub=chat\n");
  await using hub = await serveHub(bus, { port: 0, tokens, limiter: new ClientLimiter({ connections: 1 }) });
  const address = hub.url.replace("http://", "ws://:eve@");
  await using first = new HubBus(address);
  await first.ping();
  assert.match((await ollie(["pub", "-d", "x", address, "chat"])).stderr, /too many connections; .*--limit/);
});
