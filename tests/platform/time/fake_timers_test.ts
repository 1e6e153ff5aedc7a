/** A bus in a test that has stopped the global clocks and timers. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { within } from "../../support/deadline.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const DAY_MS = 86_400_000;

/** Stops the clocks and drops all new timers, until it is disposed. */
function stopTime(stack: DisposableStack): { advance(milliseconds: number): void } {
  for (const name of ["setTimeout", "setInterval", "setImmediate", "queueMicrotask"]) {
    stack.use(replaceMethod<Record<string, unknown>, string>(globalThis, name, () => 0));
  }
  stack.use(replaceMethod(performance, "now", () => 0));
  const { now } = Date;
  let time = now();
  Date.now = () => time;
  stack.defer(() => void (Date.now = now));
  return { advance: (milliseconds) => void (time += milliseconds) };
}

for (const scheme of ["mem", "sqlite", "dir"]) {
  Deno.test(`a delayed event and a retry on ${scheme}: follow a clock that stands still and jumps`, async () => {
    using directory = temporaryDirectory();
    using fakes = new DisposableStack();
    const { promise: ended, resolve, reject } = Promise.withResolvers<void>();
    // The deadline needs the real timers.
    const endedInTime = within(ended, "the end of the job");
    const clock = stopTime(fakes);
    const run = async () => {
      await using bus = await openRawBus(scheme === "mem" ? "mem:" : `${scheme}:${directory.path}/bus`);
      await using jobs = bus.work("g", "n", { retries: 1, backoffMs: [DAY_MS, DAY_MS] });
      await jobs.ready;
      await bus.publish("n", "red", { due: new Date(Date.now() + DAY_MS).toISOString() });
      clock.advance(DAY_MS);
      // The clock jumps before the failure is stored.
      const failing = (await jobs.next()).value?.retry();
      clock.advance(2 * DAY_MS);
      await failing;
      const { value: job } = await jobs.next();
      assert.deepEqual([job?.text(), job?.attempt], ["red", 2]);
      await job?.ack();
    };
    run().then(resolve, reject);
    await endedInTime;
  });
}
