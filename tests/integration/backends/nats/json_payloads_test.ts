/** Each JSON payload crosses NATS. */
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { checkJsonPayloads } from "../../../servers/hub/json_payloads.ts";
import { testOnNats } from "./test_on_nats.ts";

testOnNats("property: each JSON payload crosses NATS unchanged", {}, async (source, server) => {
  await using target = new NatsBus(server.url());
  await checkJsonPayloads(source, target);
});
