/**
 * Tests the shop under fake timers, so that it need not wait for the reminder.
 *
 *     npm install --save-dev vitest && npx vitest run
 */
import { openBus } from "@ollie/ollie";
import { expect, onTestFinished, test, vi } from "vitest";
import { type Events, REMIND_AFTER_MS, startWorkers } from "./shop.ts";

test("only an unpaid order becomes overdue", async () => {
  vi.useFakeTimers();
  const bus = await openBus<Events>("mem:");
  onTestFinished(async () => {
    await bus.close();
    vi.useRealTimers();
  });
  // mem: stores no events, so the workers and the subscription must start before the first publish.
  const { invoices, payments } = startWorkers(bus);
  const overdue = bus.subscribe("order.overdue:*");

  await bus.publish("order.placed:7", { cents: 1250 });
  await bus.publish("order.placed:8", { cents: 990 });
  // If a handler throws, drain() waits for the retries, and a backoff begins only once the attempt has failed. So keep
  // moving the clock: await vi.waitUntil(() => vi.advanceTimersByTimeAsync(60_000).then(isDone)).
  expect(await invoices.drain()).toEqual({ dead: 0 });
  await bus.publish("order.paid:7", { cents: 1250 });
  await payments.drain();
  expect(await bus.later.list()).toMatchObject([{ topic: "order.overdue:8" }]);

  await vi.advanceTimersByTimeAsync(REMIND_AFTER_MS);
  expect((await overdue.next()).value?.detail).toEqual({ cents: 990 });
});
