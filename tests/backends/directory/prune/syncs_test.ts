/** The order in which prune removes the parts of an event, so that a power cut leaves no incomplete one. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { assertOrder, failSyncs, recordSteps, replaceSyncs } from "../../../support/disk_steps.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { listNames, make, nameAt } from "../bus_files.ts";

const SIDECARS = { headers: { a: "1" }, via: ["0".repeat(32)] };

Deno.test("prune syncs its record before it removes an event, and that removal before the sidecar files", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "", SIDECARS);
  assertOrder(
    await recordSteps(directory.path, () => bus.prune({ keep: 0 })),
    ...["sync tmp/unfinished-pruned", "rename to pruned", "sync ."],
    ...["remove events/n", "sync events", "remove via/n", "remove headers/n"],
  );
});

Deno.test("an erasure syncs the removal of an event before it removes its key", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "", { key: "k", keyForMs: 4 * 86_400_000 });
  const steps = await recordSteps(directory.path, () => bus.prune({ keep: 0, filter: "n" }));
  assertOrder(steps, "remove events/n", "sync events", "commit work/groups.db");
});

for (const failingPath of ["tmp/unfinished-pruned", "."]) {
  Deno.test(`prune removes no event when the sync of its record fails in "${failingPath}"`, async () => {
    using directory = temporaryDirectory();
    make(directory.path, [nameAt(1)]);
    await using bus = new DirectoryBus(directory.path);
    await bus.publish("n", "");
    await bus.summary();
    using _ = failSyncs(directory.path, failingPath);
    await assert.rejects(bus.prune({ keep: 0 }), /cannot prune/);
    assert.equal(listNames(directory.path).length, 2);
  });
}

Deno.test("prune writes its record after the removal when the disk was full before", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, [nameAt(1)]);
  using _ = replaceSyncs(path, (synced) => {
    if (synced !== "tmp/unfinished-pruned" || listNames(path).length === 0) return;
    throw Object.assign(new Error("No space left on device (os error 28)"), { code: "ENOSPC" });
  });
  await pruneDirectory(path, { keep: 0 });
  assert.deepEqual([listNames(path), exists(`${path}/pruned`)], [[], true]);
});

for (const parent of ["tmp", "events"]) {
  Deno.test(`prune keeps the sidecar files of an event that a link has copied into ${parent}/ again`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await using bus = new DirectoryBus(path);
    const { id } = await bus.publish("n", "", SIDECARS);
    using _ = replaceSyncs(path, (synced) => {
      if (synced === "events" && !exists(`${path}/events/${id}`)) Deno.writeTextFileSync(`${path}/${parent}/${id}`, "");
    });
    assert.equal((await bus.prune({ keep: 0 })).events, 1);
    assert.deepEqual([exists(`${path}/headers/${id}`), exists(`${path}/via/${id}`)], [true, true]);
  });
}
