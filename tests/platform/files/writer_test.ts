/** How files and their names reach the disk. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import {
  createDirectories,
  PRIVATE_FILE,
  syncIfReadable,
  syncParent,
  syncPath,
  writeFileAtomically,
} from "../../../lib/platform/files/writer.ts";
import { until } from "../../support/deadline.ts";
import { assertOrder, failSyncs, recordSteps, replaceSyncs } from "../../support/disk_steps.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

function writeFile(directory: string, text: string, disposition: "create" | "replace"): void {
  writeFileAtomically(`${directory}/file`, text, PRIVATE_FILE, disposition).close();
}

for (const [disposition, naming] of [["create", "link to file"], ["replace", "rename to file"]] as const) {
  Deno.test(`an atomic ${disposition} syncs the content before the file has its name, and then the name`, async () => {
    using directory = temporaryDirectory();
    const steps = await recordSteps(directory.path, () => writeFile(directory.path, "new", disposition));
    assert.deepEqual(steps, ["sync unfinished-file", naming, "sync ."]);
  });
}

Deno.test("an atomic write leaves only the old file when it fails", () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  writeFile(path, "old", "create");
  assert.throws(() => writeFile(path, "new", "create"), Deno.errors.AlreadyExists);
  {
    using _ = failSyncs(path, "unfinished-file");
    assert.throws(() => writeFile(path, "new", "replace"), /the disk has failed/);
  }
  {
    using _ = replaceMethod(Deno.FsFile.prototype, "writeSync", () => assert.fail("the disk is full"));
    assert.throws(() => writeFile(path, "new", "replace"), /the disk is full/);
  }
  assert.deepEqual(Array.from(Deno.readDirSync(path), ({ name }) => Deno.readTextFileSync(`${path}/${name}`)), ["old"]);
});

Deno.test("createDirectories syncs the name of each new directory", async () => {
  using directory = temporaryDirectory();
  assertOrder(await recordSteps(directory.path, () => createDirectories(`${directory.path}/a/b`)), "sync .", "sync a");
});

Deno.test("the calls of syncPath during a sync share the next one, also if the first fails", async () => {
  using directory = temporaryDirectory();
  const syncs: PromiseWithResolvers<void>[] = [];
  using _ = replaceSyncs(directory.path, () => syncs[syncs.push(Promise.withResolvers()) - 1].promise);
  const first = syncPath(directory.path);
  await until("the first sync", () => syncs.length > 0);
  const later = Promise.all([syncPath(directory.path), syncPath(directory.path)]);
  await setImmediate();
  assert.equal(syncs.length, 1);
  syncs[0].reject(new Error("the disk has failed"));
  await assert.rejects(first, /the disk has failed/);
  assert.equal(await Promise.race([later, setImmediate("waiting")]), "waiting");
  syncs[1].resolve();
  await later;
  assert.equal(syncs.length, 2);
});

const DIRECTORY_SYNCS: Record<string, (directory: string) => unknown> = {
  syncPath,
  syncIfReadable,
  syncParent: (directory) => syncParent(`${directory}/file`),
};

for (const [name, sync] of Object.entries(DIRECTORY_SYNCS)) {
  Deno.test(`${name} fails with the sync of a directory, unless the file system has no such sync`, async () => {
    using directory = temporaryDirectory();
    for (const code of ["EINVAL", "ENOTSUP"]) {
      using _ = failSyncs(directory.path, ".", code);
      await sync(directory.path);
    }
    using _ = failSyncs(directory.path, ".");
    await assert.rejects(async () => await sync(directory.path), /the disk has failed/);
  });
}

Deno.test("syncPath fails when the file system cannot sync a file", async () => {
  using directory = temporaryDirectory();
  writeFile(directory.path, "", "create");
  using _ = failSyncs(directory.path, "file", "EINVAL");
  await assert.rejects(syncPath(`${directory.path}/file`), /the disk has failed/);
});
