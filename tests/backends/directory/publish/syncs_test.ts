/** What a publisher has synced before it answers, and in which order. The tests of power cuts show the effect. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { DirectoryBus, openRawBus, type RawBus, type RawPublishOptions } from "../../../../lib/backends/mod.ts";
import { formatTime, systemClock } from "../../../../lib/platform/time/clock.ts";
import { toCopy } from "../../../support/copies.ts";
import { until } from "../../../support/deadline.ts";
import { assertOrder, assertStages, failSyncs, recordSteps, replaceSyncs } from "../../../support/disk_steps.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { nameAt, readPayloads, refuseRenames, toEventKey } from "../bus_files.ts";

const SYNCED_COMMIT = "commit and sync work/groups.db";
const UNSYNCED_COMMIT = "commit work/groups.db";

const headers = { a: "1" };
const via = ["0".repeat(32)];
const { time } = toEventKey(nameAt(0));
const due = "2999-01-01T00:00:00Z";

/** Publishes events at once, with the topics `a`, `b` and so on. */
function publishAll(bus: RawBus, ...events: readonly RawPublishOptions[]): Promise<unknown> {
  return Promise.all(events.map((options, at) => bus.publish("abc"[at], "", options)));
}

/** Opens a bus that has all its directories and its database, and no batch left to sync. */
async function openUsedBus(path: string): Promise<DirectoryBus> {
  const bus = new DirectoryBus(path);
  await bus.publish("earlier", "", { headers, via });
  await bus.publish("earlier", "", { key: "earlier", sync: false });
  return bus;
}

/** A batch, the event that is published before it, and its steps. */
const BATCHES: Record<string, { before?: RawPublishOptions; batch: RawPublishOptions[]; stages: string[][] }> = {
  "syncs the payloads of a batch before their renames, and then their names at once": {
    batch: [{}, {}],
    stages: [["sync tmp/a", "sync tmp/b"], ["rename to events/a", "rename to events/b"], ["sync events"]],
  },
  "syncs the sidecar files of an event before its rename": {
    batch: [{ headers, via }],
    stages: [["sync tmp/a", "sync headers/a", "sync headers", "sync via/a", "sync via"], ["rename to events/a"], [
      "sync events",
    ]],
  },
  "syncs an event before the key that makes its retry a duplicate": {
    batch: [{ key: "k" }],
    // The ledger forgets the rename of the earlier event only after a sync of events/.
    stages: [["sync tmp/a", "sync tmp", "sync events"], [SYNCED_COMMIT], ["rename to events/a"], ["sync events"]],
  },
  "syncs nothing for an event with `sync: false`": {
    batch: [{ headers, key: "k", sync: false }],
    stages: [[UNSYNCED_COMMIT], ["rename to events/a"]],
  },
  "syncs the headers of an event when one with `sync: false` has the same": {
    batch: [{ headers, sync: false }, { headers }],
    stages: [["sync tmp/b", "sync headers/b", "sync headers"], ["rename to events/a", "rename to events/b"], [
      "sync events",
    ]],
  },
  "syncs the ledger when only a plain event of the batch asks for a sync": {
    batch: [{ key: "k", sync: false }, {}],
    stages: [["sync tmp/b", "sync tmp", "sync events"], [SYNCED_COMMIT], ["rename to events/a", "rename to events/b"], [
      "sync events",
    ]],
  },
  "syncs tmp/ before the ledger when another event of the batch has no file": {
    batch: [{ key: "k" }, { due }],
    stages: [["sync tmp/a", "sync tmp", "sync events"], [SYNCED_COMMIT], ["rename to events/a"], ["sync events"]],
  },
  "syncs an event with `sync: false` when a copy of it asks for that": {
    before: { headers, time, sync: false },
    batch: [toCopy({ headers, time })],
    stages: [["sync events/a", "sync events", "sync headers/a", "sync headers"]],
  },
  "syncs events/ before the ledger forgets a batch when only that batch asks for a sync": {
    before: { key: "before" },
    batch: [{ key: "k", sync: false }],
    stages: [["sync events"], [UNSYNCED_COMMIT], ["rename to events/a"]],
  },
};

for (const [behaviour, { before, batch, stages }] of Object.entries(BATCHES)) {
  Deno.test(`a publisher ${behaviour}`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openUsedBus(directory.path);
    if (before !== undefined) await publishAll(bus, before);
    assertStages(await recordSteps(directory.path, () => publishAll(bus, ...batch)), ...stages);
  });
}

for (const path of ["tmp/a", "headers/a", "headers", "tmp", "events"]) {
  Deno.test(`a publisher stores neither an event nor its key when the sync of ${path} fails`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openUsedBus(directory.path);
    {
      using _ = failSyncs(directory.path, path);
      await assert.rejects(bus.publish("a", "failed", { headers, key: "k" }), { code: "failed" });
    }
    await bus.publish("a", "retry", { key: "k" });
    assert.deepEqual(readPayloads(directory.path), ["", "", "retry"]);
  });
}

for (const path of ["events", ".", ".."]) {
  Deno.test(`a new publisher reports an unknown outcome for as long as the sync of "${path}" fails`, async () => {
    using directory = temporaryDirectory();
    await publishAll(new DirectoryBus(directory.path), {});
    await using bus = new DirectoryBus(directory.path);
    using _ = failSyncs(directory.path, path);
    for (let attempt = 0; attempt < 2; attempt++) {
      await assert.rejects(publishAll(bus, {}), { code: "unknown-outcome" });
    }
  });
}

Deno.test("a publisher answers in order when the syncs of later batches end first", async () => {
  using directory = temporaryDirectory();
  await using bus = await openUsedBus(directory.path);
  await bus.publish("a", "", { time });
  const answered: string[] = [];
  const publish = (name: string, options?: RawPublishOptions) =>
    bus.publish("a", "", options).catch(() => {}).then(() => answered.push(name));
  const slowSync = Promise.withResolvers<void>();
  let syncsOfEvents = 0;
  using _ = replaceSyncs(directory.path, (path) => {
    if (path === "events" && ++syncsOfEvents === 3) throw new Error("the disk has failed");
    // A second copy waits for a sync of the stored file.
    if (path === "events/a") return slowSync.promise;
  });
  const publishing = [publish("copy", toCopy({ time }))];
  await until("the first batch", () => syncsOfEvents === 1);
  await publish("unsynced", { sync: false });
  for (const [at, name] of ["new", "failed"].entries()) {
    publishing.push(publish(name));
    await until("the next batch", () => syncsOfEvents === at + 2);
  }
  await setImmediate();
  slowSync.resolve();
  await Promise.all(publishing);
  assert.deepEqual(answered, ["unsynced", "copy", "new", "failed"]);
});

Deno.test("a publisher syncs its headers when they replace those that a killed one has left", async () => {
  using directory = temporaryDirectory();
  await using bus = await openUsedBus(directory.path);
  const { id } = await bus.publish("a", "", { headers, time });
  Deno.removeSync(`${directory.path}/events/${id}`);
  const steps = await recordSteps(directory.path, () => publishAll(bus, { headers, time }));
  assertOrder(steps, "sync headers/a", "rename to events/a");
});

for (const sync of [true, false]) {
  Deno.test(`a bus with \`sync: ${sync}\` follows it for each event that has no such option`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(directory.path, { sync });
    const steps = await recordSteps(directory.path, () => publishAll(bus, {}, { sync: !sync }));
    assert.deepEqual(steps.filter((step) => step.startsWith("sync tmp/")), [sync ? "sync tmp/a" : "sync tmp/b"]);
  });
}

Deno.test("a bus with `sync: false` syncs a delayed event before it removes the schedule", async () => {
  using directory = temporaryDirectory();
  let now = systemClock();
  await using bus = new DirectoryBus(directory.path, { clock: () => now, sync: false });
  const inOneHour = now + 3_600_000_000_000n;
  await publishAll(bus, { due: formatTime(inOneHour) });
  now = inOneHour;
  const steps = await recordSteps(directory.path, () => bus.later.publishDue?.());
  assertOrder(steps, "sync tmp/a", SYNCED_COMMIT, "rename to events/a", "sync events");
});

Deno.test("a bus syncs the cancellation of a schedule before it answers", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { id } = await bus.publish("a", "", { due });
  assert.deepEqual(await recordSteps(directory.path, () => bus.later.cancel(id)), [SYNCED_COMMIT]);
});

Deno.test("a tick syncs events/ when it has renamed one of the files of a failed batch", async () => {
  using directory = temporaryDirectory();
  await using bus = await openUsedBus(directory.path);
  {
    using _ = refuseRenames(nameAt(0, "a"));
    await assert.rejects(publishAll(bus, { key: "k", time }, {}), { code: "unknown-outcome" });
  }
  const steps = await recordSteps(directory.path, () => bus.later.publishDue?.());
  assert.deepEqual(steps, ["rename to events/a", "sync events"]);
});

Deno.test("the ledger keeps a failed batch until its rename is synced, while later batches have no sync", async () => {
  using directory = temporaryDirectory();
  await using bus = await openUsedBus(directory.path);
  const publishUnsynced = (key: string) => bus.publish("later", "", { key, sync: false });
  {
    using _ = refuseRenames(nameAt(0, "a"));
    await assert.rejects(publishAll(bus, { key: "k", time }), { code: "unknown-outcome" });
    for (const key of ["1", "2"]) await publishUnsynced(key);
  }
  const steps = await recordSteps(directory.path, () => publishUnsynced("3"));
  assert.deepEqual(steps, ["rename to events/a", "sync events", UNSYNCED_COMMIT, "rename to events/later"]);
});
