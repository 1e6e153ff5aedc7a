/** The typed API on a directory, and the handlers that a worker has to abandon. */
import assert from "node:assert/strict";
import { openBus, type Worker } from "../../../../mod.ts";
import { testTypedBus } from "../../../core/typed/bus_suite.ts";
import { within } from "../../../support/deadline.ts";

testTypedBus({ name: "a directory", locate: (directory) => `${directory}/bus` });

const hang = () => new Promise(() => {});

Deno.test("a handler that ignores its timeout is abandoned, and the next job runs", async () => {
  await using bus = await openBus("mem:");
  const worker = bus.work("g", "n", ({ detail }) => detail === "hangs" && hang(), {
    timeoutMs: 100,
    retries: 0,
    onError() {},
  });
  for (const value of ["hangs", "works"]) await bus.publish("n", value);
  assert.deepEqual(await within(worker.drain(), "the drain"), { dead: 1 });
  assert.equal((await bus.jobs.list())[0].done, 1);
});

Deno.test("a handler that ignores the close of its worker is abandoned, and its attempt does not count", async () => {
  await using bus = await openBus("mem:");
  const worker: Worker = bus.work("g", "n", () => Promise.all([hang(), worker.close()]), {
    closeTimeoutMs: 0,
    retries: 0,
  });
  const { id } = await bus.publish("n");
  await within(worker.closed, "the close");
  assert.equal((await bus.jobs.job("g", id))?.failures, 0);
});
