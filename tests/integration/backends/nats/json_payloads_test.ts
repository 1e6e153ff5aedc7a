/** Each JSON payload crosses NATS. */
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { checkJsonPayloads } from "../../../servers/hub/json_payloads.ts";
import { testOnNats } from "./test_on_nats.ts";

for (const [name, options] of [["NATS", {}], ["a NATS stream", { stream: "app", createStream: true }]] as const) {
  testOnNats(`property: each JSON payload crosses ${name} unchanged`, options, async (source, server) => {
    await using target = new NatsBus(server.url(), options);
    await checkJsonPayloads(source, target);
  });
}
