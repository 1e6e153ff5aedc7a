/** What readers and workers sync before they return an event or confirm an answer. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { assertOrder, failSyncs, recordSteps } from "../../support/disk_steps.ts";
import { awaitReady, take, takeJob } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { INDEX, make, nameAt, toEventKey } from "./bus_files.ts";
import { moveEvent } from "./move_event.ts";

Deno.test("a subscriber syncs a new index, the events' names and its first number before it delivers", async () => {
  using directory = temporaryDirectory();
  make(directory.path, [nameAt(1)]);
  await using bus = new DirectoryBus(directory.path);
  const steps = await recordSteps(directory.path, () => take(bus.subscribe("n", { from: "start" }), 1));
  const renamedAt = steps.indexOf(`rename to ${INDEX}`);
  assert.deepEqual([steps[renamedAt - 1], steps[renamedAt + 1]], ["sync index/events.nu", "sync index"]);
  assertOrder(steps, "sync events", `commit and sync ${INDEX}`);
});

Deno.test("two readers that start at once create one index, whose commits a power cut cannot damage", async () => {
  using directory = temporaryDirectory();
  make(directory.path, []);
  await using one = new DirectoryBus(directory.path);
  await using other = new DirectoryBus(directory.path);
  const steps = await recordSteps(directory.path, () => Promise.all([one.summary(), other.summary()]));
  const [first, ...later] = steps.filter((step) => step.endsWith(INDEX));
  assert.deepEqual([first, new Set(later)], [`rename to ${INDEX}`, new Set([`commit ${INDEX}`])]);
});

const PUBLISHERS: Record<string, (bus: DirectoryBus, path: string) => unknown> = {
  "another program": (_, path) => moveEvent(path, nameAt(2)),
  "its own process": (bus) => bus.publish("n", ""),
};

for (const [publisher, publish] of Object.entries(PUBLISHERS)) {
  Deno.test(`a subscriber numbers a live event of ${publisher} after the sync of its name`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    make(path, [nameAt(1)]);
    await using bus = new DirectoryBus(path);
    await using events = await awaitReady(bus.subscribe("n", { from: "start" }));
    await take(events, 1);
    const steps = await recordSteps(path, () => Promise.all([publish(bus, path), take(events, 1)]));
    assertOrder(steps, "rename to events/n", "sync events", `commit ${INDEX}`);
  });
}

const LOOKUPS: Record<string, (bus: DirectoryBus, name: string) => Promise<unknown>> = {
  finds: (bus, name) => bus.catalog.find(name),
  reads: (bus, name) => bus.catalog.read({ ...toEventKey(name), topic: "n" }),
};

for (const [verb, lookUp] of Object.entries(LOOKUPS)) {
  Deno.test(`a catalog ${verb} an event by its name only if it is indexed, or can be synced`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    make(path, [nameAt(1)]);
    await using bus = new DirectoryBus(path);
    {
      using _ = failSyncs(path, "events");
      await assert.rejects(lookUp(bus, nameAt(1)), { name: "BusError" }, "without an index");
    }
    await bus.summary();
    make(path, [nameAt(2)]);
    for (const [failingPath, code] of [["..", "EIO"], [".", "EIO"], ["events", "EIO"], ["events", "EMFILE"]]) {
      using _ = failSyncs(path, failingPath, code);
      assert(await lookUp(bus, nameAt(1)));
      await assert.rejects(lookUp(bus, nameAt(2)), { name: "BusError" }, `${code} in ${failingPath}`);
    }
    assert(await lookUp(bus, nameAt(2)));
  });
}

for (
  const [busSync, sync, isSynced] of [[undefined, undefined, true], [false, undefined, false], [false, true, true]]
) {
  const verb = isSynced ? "syncs" : "does not sync";
  Deno.test(`a worker ${verb} the end of a job with sync: ${sync}, when its bus has ${busSync}`, async () => {
    using directory = temporaryDirectory();
    make(directory.path, [nameAt(1), nameAt(2)]);
    await using bus = new DirectoryBus(directory.path, { sync: busSync });
    await using jobs = bus.work("g", "n", { from: "start", sync });
    const [job, leased] = [await takeJob(jobs), await takeJob(jobs)];
    await leased.perform({ type: "lease", secret: "secret", leaseMs: 3_600_000 });
    const settle = () => bus.groups.settle("g", { id: leased.id, topic: "n", secret: "secret" }, { type: "done" });
    for (const endJob of [() => job.ack(), settle]) {
      const steps = await recordSteps(directory.path, endJob);
      assert.equal(steps.includes("commit and sync work/groups.db"), isSynced);
    }
  });
}
