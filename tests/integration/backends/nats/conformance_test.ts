/** The conformance suite on NATS, which does not keep the order of jobs. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { defineStoringBackend, testOn } from "../../../../lib/conformance/backend.ts";
import { testDelayedEvents } from "../../../../lib/conformance/delayed.ts";
import { testEvents } from "../../../../lib/conformance/events.ts";
import { testGaps } from "../../../../lib/conformance/gaps.ts";
import { testLatest } from "../../../../lib/conformance/latest.ts";
import { testModel } from "../../../../lib/conformance/model/property.ts";
import { testPeriods } from "../../../../lib/conformance/periods.ts";
import { testRetained, testRetainedAfterRemoval } from "../../../../lib/conformance/retained.ts";
import { testGroupFilters, testWork } from "../../../../lib/conformance/work.ts";
import { JOB_STATES } from "../../../../lib/core/work/work.ts";
import { takeJob } from "../../../../lib/conformance/support/reading.ts";
import { NatsServer } from "./nats_server.ts";

const jetStream = defineStoringBackend("a NATS stream", async (stack) => {
  const server = stack.use(await NatsServer.start({ jetStream: true }));
  let buses = 0;
  return () => {
    const stream = `bus${++buses}`;
    const open = () => new NatsBus(server.url(stream), { stream });
    return {
      open,
      async remove({ length }, count) {
        await using bus = open();
        await bus.prune({ keep: length - count });
      },
    };
  };
});

testEvents(jetStream);
testPeriods(jetStream);
testGaps(jetStream);
testLatest(jetStream);
testModel(jetStream);
testRetained(jetStream);
testRetainedAfterRemoval(jetStream, { hasDelayedEvents: NatsServer.hasSchedules });
if (NatsServer.hasSchedules) testDelayedEvents(jetStream);
testWork(jetStream);
if (NatsServer.program === "nats-server-current") testGroupFilters(jetStream);
else {
  testOn(jetStream, "a worker with a new filter is refused before NATS 2.10", async (bus) => {
    await using jobs = bus.work("g", "a");
    await jobs.ready;
    await assert.rejects(bus.work("g", ["a", "b"]).ready, /use NATS 2\.10 or later/);
  });
}

testOn(jetStream, "a worker is refused with an option that the engine cannot honour", async (bus) => {
  for (
    const options of [{ rate: { jobs: 1, periodMs: 1000 } }, { announce: true }, { history: 10 }, { sync: true }]
  ) {
    const refusal = new RegExp(`cannot work on the group g with the option ${Object.keys(options)}: NATS `);
    assert.throws(() => bus.work("g", "n", options), refusal);
  }
  await using jobs = bus.work("g", "n", { rate: null, limit: null, announce: false, history: 0, sync: false });
  await jobs.ready;
});

testOn(jetStream, "an operator who asks for a finished job learns that the engine keeps none", async (bus) => {
  assert(bus.groups !== undefined);
  await using jobs = bus.work("g", "n");
  const { id } = await bus.publish("n", "x");
  await (await takeJob(jobs)).ack();
  await assert.rejects(bus.groups.job("g", id), /keeps no finished jobs/);
  await assert.rejects(bus.groups.payload("g", id), /keeps no finished jobs/);
  await assert.rejects(bus.groups.jobs("g", ["dead", "done"]), /list the done jobs .* keeps no finished jobs/);
  await assert.rejects(bus.groups.jobs("g", ["cancelled"]), /keeps no finished jobs/);
});

testOn(jetStream, "a list of all jobs has those that the engine keeps", async (bus) => {
  assert(bus.groups !== undefined);
  await using jobs = bus.work("g", "n");
  for (const payload of ["1", "2"]) await bus.publish("n", payload);
  await (await takeJob(jobs)).ack();
  assert.deepEqual((await bus.groups.jobs("g", JOB_STATES)).map(({ state }) => state), ["waiting"]);
});
