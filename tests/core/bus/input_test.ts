/** Payloads that only JavaScript without types can pass. */
import assert from "node:assert/strict";
import { Hub } from "../../../lib/servers/hub/mod.ts";
import { MemoryBus, type RawBus } from "../../../lib/backends/mod.ts";
import { takeTexts } from "../../support/reading.ts";

/** Calls `publish` with a value that its type forbids, as JavaScript can. */
const publishAny = (bus: Pick<RawBus, "publish">, topic: unknown, payload: unknown): Promise<unknown> =>
  Reflect.apply(bus.publish, bus, [topic, payload]);

Deno.test("HubService.publish rejects with a TypeError when a payload is an object", async () => {
  await using bus = new MemoryBus();
  const hub = new Hub(bus);
  await hub.ready;
  await assert.rejects(publishAny(hub, "t", { a: 1 }), TypeError);
  await hub.close();
});

Deno.test("a bus publishes the bytes of another realm's Uint8Array", async () => {
  const { runInNewContext } = await import("node:vm");
  await using bus = new MemoryBus();
  await using events = bus.subscribe(">");
  await publishAny(bus, "t", runInNewContext("Uint8Array.of(111, 107)"));
  assert.deepEqual(await takeTexts(events, 1), ["ok"]);
});
