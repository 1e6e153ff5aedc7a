/** A request with a key on NATS, whose keys all last for two minutes. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { reply } from "../../../../mod.ts";
import { awaitReady, take } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";
import "../../../../lib/backends/nats/mod.ts";

Deno.test("on NATS, a repeat gets the first answer, and a request that would outlast its key is refused", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url());
  await using requests = await awaitReady(bus.subscribe("approval"));
  const ask = async (timeoutMs: number) => (await bus.request("approval", "", { key: "k", timeoutMs })).text();
  const first = ask(100_000);
  await reply(bus, (await take(requests, 1))[0], "yes");
  assert.deepEqual([await first, await ask(100_000)], ["yes", "yes"]);
  await assert.rejects(ask(3_600_000), { code: "unsupported" });
});
