/** How long an idempotency key can last on NATS. */
import assert from "node:assert/strict";
import { testOnNats } from "./test_on_nats.ts";

testOnNats("NATS takes the time of a key up to the duplicate window, and refuses a longer one", {}, async (bus) => {
  const publish = (keyForMs: number) => bus.publish("n", "", { key: "k", keyForMs });
  await assert.rejects(publish(120_001), { code: "unsupported", message: /duplicate window of the stream, 120s; / });
  const first = await publish(120_000);
  assert.equal(first.duplicate, undefined);
  assert.deepEqual(await publish(120_000), { ...first, duplicate: true });
});
