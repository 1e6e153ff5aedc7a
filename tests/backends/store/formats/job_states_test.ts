/** A bus of each format keeps its suspected poison jobs, its restarting job, and the output of its batch. */
import assert from "node:assert/strict";
import { openRawBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { FORMAT } from "../../../../lib/backends/store/format.ts";
import { until } from "../../../support/deadline.ts";
import { takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { STORES, unpackSample } from "./sample.ts";

/** The first format with such a sample, and the first with batches. */
const FIRST_SAMPLE = 8;
const FIRST_WITH_BATCHES = 9;

for (let format = FIRST_SAMPLE; format <= FORMAT; format++) {
  for (const store of STORES) {
    const test = (title: string, run: (bus: RawBus) => Promise<void>) =>
      Deno.test(`a ${store} of format ${format} ${title}`, async () => {
        using directory = temporaryDirectory();
        const { address } = unpackSample(`${format}-attempts`, store, directory.path);
        await using bus = await openRawBus(address, { log() {} });
        await run(bus);
      });

    test("runs its suspected poison jobs one at a time", async (bus) => {
      await bus.publish("suspect", "sound", { priority: -1 });
      // In a new sample, the suspects still wait for the end of their lost attempts.
      const [{ due }] = (await bus.groups?.jobs("suspect") ?? []).slice(1);
      await until("the end of the grace period", () => Date.now() > Date.parse(due ?? ""));
      await using jobs = bus.work("suspect", "suspect", { retries: 1 });
      assert.deepEqual([(await takeJob(jobs)).text(), (await takeJob(jobs)).text()], ["suspect", "sound"]);
    });

    test("runs its restarting job again, without a failure", async (bus) => {
      await until("the end of the attempt", async () => (await bus.groups?.jobs("restart", ["running"]))?.length === 0);
      const jobs = await bus.groups?.jobs("restart", ["waiting", "retrying"]);
      assert.deepEqual(jobs?.map(({ failures, reason }) => [failures, reason]), [[0, undefined]]);
    });

    if (format < FIRST_WITH_BATCHES) continue;
    test("shows the output of its batch for each job", async (bus) => {
      const jobs = await bus.groups?.jobs("batch", ["done"]) ?? [];
      const details = await Promise.all(jobs.map(({ id }) => bus.groups?.job("batch", id)));
      assert.deepEqual(details.map((job) => job?.attempts[0].output), ["shared\n", "shared\n"]);
    });
  }
}
