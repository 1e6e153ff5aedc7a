/** The jobs that a session gives its client, and what it reports of their answers. */
import assert from "node:assert/strict";
import { MemoryBus, type RawBus, type RawWorkOptions } from "../../../lib/backends/mod.ts";
import { Access } from "../../../lib/servers/hub/mod.ts";
import { JobSession } from "../../../lib/servers/shared/job_session.ts";
import { createVisitor } from "../auth/visitors.ts";
import { HeldAnswersBus } from "./held_answers.ts";
import { ANN, HIDING_FILTERS, publishHiddenAndVisible } from "./hidden_events.ts";

/** Joins the group `g` as Ann, until the end of the block. */
function join(bus: RawBus, filters: readonly string[], options: RawWorkOptions = {}) {
  const visitor = createVisitor(bus, new Access(ANN));
  const session = new JobSession(bus, { group: "g", filters, options }, { name: "laptop", visitor });
  return Object.assign(session, { [Symbol.asyncDispose]: () => session.close() });
}

async function take(session: JobSession) {
  return await session.take() ?? assert.fail("the session has closed");
}

Deno.test("a session refuses a filter that its client may not subscribe to", async () => {
  await using bus = new MemoryBus();
  assert.throws(() => join(bus, ["garden", "hr"]), { code: "forbidden" });
});

Deno.test("a session gives back the jobs that its client may not read", async () => {
  for (const filter of HIDING_FILTERS) {
    await using bus = new MemoryBus();
    await using session = join(bus, [filter]);
    await session.ready;
    await publishHiddenAndVisible(bus);
    const { job } = await take(session);
    assert.equal(JSON.parse(job.text()).label, "visible", filter);
    assert.deepEqual((await bus.groups.jobs("g", ["running"])).map(({ id }) => id), [job.id]);
    assert.equal((await bus.groups.job("g", job.id))?.attempts?.[0].worker, "ann laptop");
  }
});

Deno.test("a session holds a job until the bus has recorded its answer", async () => {
  await using bus = new HeldAnswersBus();
  await using session = join(bus, ["garden"]);
  await session.ready;
  await bus.publish("garden", "");
  const { name } = await take(session);
  const commit = bus.hold();
  const answering = session.settle(name, { type: "done" });
  commit.reject(new Error("the disk is full"));
  await assert.rejects(answering, /the disk is full/);
  assert.equal(session.size, 1);
  assert.equal(await session.settle(name, { type: "done" }), "ok");
  assert.equal(await session.settle(name, { type: "done" }), "lost");
});

for (const [proxy, failures] of [[false, 1], [true, 0]] as const) {
  Deno.test(`the job of a ${proxy ? "proxy" : "client"} that vanishes has ${failures} failures`, async () => {
    await using bus = new MemoryBus();
    await using first = join(bus, ["garden"], { proxy, backoffMs: [0, 0] });
    await first.ready;
    const { id } = await bus.publish("garden", "");
    const { name } = await take(first);
    await first.abandon();
    assert.equal((await bus.groups.job("g", id))?.failures, failures);
    await using second = join(bus, ["garden"]);
    await take(second);
    assert.equal(await second.settle(name, { type: "done" }), "lost", "a name of the old session is still valid");
  });
}
