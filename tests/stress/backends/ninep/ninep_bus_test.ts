/** A `NinepBus` with thousands of events or subscriptions. */
import { NinepBus } from "../../../../lib/backends/mod.ts";
import { serve } from "../../../servers/ninep/transcript.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";
import assert from "node:assert/strict";

Deno.test("a subscriber that does not read uses little memory, and receives every event in the end", async () => {
  await using served = serve("directory");
  await using bus = new NinepBus(`unix:${served.path}`);
  const events = bus.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  const count = 3000;
  for (let i = 0; i < count; i++) await served.bus.publish("n", `${i} ${"x".repeat(2000)}`);
  const got = await takeTexts(events, count);
  assert.deepEqual(got.map((payload) => parseInt(payload ?? "")), Array.from({ length: count }, (_, i) => i));
});

Deno.test("more than a thousand subscriptions share a connection, and free their fids", async () => {
  await using served = serve();
  await using bus = new NinepBus(`unix:${served.path}`);
  const subscriptions = Array.from({ length: 1500 }, (_, i) => bus.subscribe(`n.${i}`, REJECT_ON_LOSS));
  await Promise.all(subscriptions.map(({ ready }) => ready));
  for (let i = 0; i < subscriptions.length; i++) await bus.publish(`n.${i}`, `${i}`);
  for (const [i, subscription] of subscriptions.entries()) assert.deepEqual(await takeTexts(subscription, 1), [`${i}`]);
  await Promise.all(subscriptions.map((subscription) => subscription.return()));
  await bus.publish("n", "x");
  assert.equal(served.tree.counters.subscriptions, 0);
});
