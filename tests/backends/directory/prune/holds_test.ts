/** What prune leaves for the sake of the work groups, the ledger and a move. */
import assert from "node:assert/strict";
import { EventIndex } from "../../../../lib/backends/directory/index/event_index.ts";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { FENCE_FILE, formatFence } from "../../../../lib/backends/store/move/fence.ts";
import { formatTime, systemClock } from "../../../../lib/platform/time/clock.ts";
import { replaceSyncs } from "../../../support/disk_steps.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { awaitReady } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { listNames, make, nameAt, refuseRenames, toEventKey } from "../bus_files.ts";

function damageDatabase(path: string): void {
  Deno.removeSync(`${path}/work`, { recursive: true });
  Deno.mkdirSync(`${path}/work`);
  Deno.writeTextFileSync(`${path}/work/groups.db`, "x".repeat(4096));
}

for (const ledger of ["lists it", "cannot be read"]) {
  Deno.test(`prune keeps an old event in tmp/ when the ledger ${ledger}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    const name = nameAt(0);
    using _ = refuseRenames();
    {
      await using bus = new DirectoryBus(path);
      await assert.rejects(bus.publish("n", "", { key: "k", time: toEventKey(name).time }), {
        code: "unknown-outcome",
      });
    }
    Deno.utimeSync(`${path}/tmp/${name}`, 1, 1);
    if (ledger === "cannot be read") damageDatabase(path);
    await pruneDirectory(path, {}).catch(() => {});
    assert(exists(`${path}/tmp/${name}`));
  });
}

Deno.test("prune removes no event when it cannot read the work groups", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, [nameAt(0)]);
  Deno.mkdirSync(`${path}/work`);
  damageDatabase(path);
  await assert.rejects(pruneDirectory(path, { keep: 0 }), /cannot read its work groups/);
  assert.deepEqual(listNames(path), [nameAt(0)]);
});

Deno.test("prune keeps a late event for a group when the shared index has no space for that event", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  {
    await using bus = new DirectoryBus(path);
    await bus.publish("other", "");
    await (await awaitReady(bus.work("g", "n", { from: "now" }))).return();
  }
  // Only the shared index shows that this event has arrived after the group began.
  make(path, [nameAt(0)]);
  const { add } = EventIndex.prototype;
  using _ = replaceMethod(EventIndex.prototype, "add", function (this: EventIndex, names, ownEvents) {
    if (this.database.directory === undefined || !names.includes(nameAt(0))) return add.call(this, names, ownEvents);
    throw Object.assign(new Error("database or disk is full"), { code: "ERR_SQLITE_ERROR" });
  });
  await pruneDirectory(path, { keep: 0 });
  assert.deepEqual(listNames(path), [nameAt(0)]);
});

Deno.test("prune records an expired event as a job before it removes the event", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await (await awaitReady(bus.work("g", "n"))).return();
  const { id } = await bus.publish("n", "", { ttlMs: 1000, time: formatTime(systemClock() - 60_000_000_000n) });
  await bus.prune({});
  assert.deepEqual([listNames(directory.path), (await bus.groups.job("g", id))?.state], [[], "expired"]);
});

Deno.test("prune removes no event when a move begins while it opens the index", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const { id } = await bus.publish("n", "", { ttlMs: 1000, time: toEventKey(nameAt(0)).time });
  using _ = replaceSyncs(path, () => Deno.writeTextFileSync(`${path}/${FENCE_FILE}`, formatFence("sqlite:new")));
  await assert.rejects(bus.prune({}), /it has moved to sqlite:new/);
  assert.deepEqual(listNames(path), [id]);
});
