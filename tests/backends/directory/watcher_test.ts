import assert from "node:assert/strict";
import { DirectoryWatcher } from "../../../lib/backends/directory/watcher.ts";
import { until } from "../../support/deadline.ts";
import { needsLinux } from "../../support/linux.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { make, nameAt } from "./bus_files.ts";
import { ScriptedWatch, turn } from "./scripted_watch.ts";

const NAME = nameAt(0);

/** Starts a watcher, and collects the names in its batches. */
function startWatcher(path: string, indexPath?: string) {
  const watcher = new DirectoryWatcher(path, Deno.statSync(path), indexPath);
  const added: string[] = [];
  const read = async () => {
    for await (const batch of watcher.readBatches()) added.push(...batch.map(({ name }) => name));
  };
  const reading = read();
  return {
    watcher,
    added,
    /** Waits until the watcher has handled the watch events that a script has queued. */
    async settle() {
      await turn();
      await watcher.drain();
    },
    async [Symbol.asyncDispose]() {
      watcher.close();
      await Promise.all([watcher.released, reading]);
    },
  };
}

Deno.test("a watcher reports a file that its writer has closed, but not one that is being written", async () => {
  using directory = temporaryDirectory();
  using watch = new ScriptedWatch(directory.path);
  await using scene = startWatcher(directory.path);
  const paths = [`${directory.path}/${NAME}`];
  for (const kind of ["create", "modify"] as const) watch.emit({ kind, paths });
  await scene.settle();
  assert.deepEqual(scene.added, []);
  watch.emit({ kind: "access", paths });
  await scene.settle();
  assert.deepEqual(scene.added, [NAME]);
});

Deno.test("a watcher reports a removed file", async () => {
  using directory = temporaryDirectory();
  using watch = new ScriptedWatch(directory.path);
  await using scene = startWatcher(directory.path);
  watch.emit({ kind: "remove", paths: [`${directory.path}/${NAME}`] });
  await scene.settle();
  assert.deepEqual(scene.watcher.takeRemovedNames(), [NAME]);
});

const ENDINGS: Record<string, (watch: ScriptedWatch, path: string) => void> = {
  "Deno drops watch events": (watch) => watch.dropped(),
  "its directory is removed": (watch, path) => watch.emit({ kind: "remove", paths: [path] }),
  "the system ends the watch": (watch) => watch.end(),
};

for (const [when, end] of Object.entries(ENDINGS)) {
  Deno.test(`a watcher closes, and reports no later file, when ${when}`, async () => {
    using directory = temporaryDirectory();
    using watch = new ScriptedWatch(directory.path);
    await using scene = startWatcher(directory.path);
    end(watch, directory.path);
    watch.appeared(NAME);
    await scene.settle();
    assert.deepEqual([scene.watcher.signal.aborted, scene.added], [true, []]);
  });
}

Deno.test(needsLinux("inotify", "a watcher has reported all earlier files when its barrier has passed"), async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, []);
  await using scene = startWatcher(`${path}/events`, path);
  for (let count = 1; count <= 50; count++) {
    make(path, [nameAt(count)]);
    await scene.watcher.awaitBarrier("");
    await scene.watcher.drain();
    assert(scene.watcher.signal.aborted || new Set(scene.added).size === count, `file ${count} was not reported`);
  }
});

Deno.test(
  needsLinux("inotify", "a watcher does not wait for a named pipe that another user has put into its directory"),
  async () => {
    using directory = temporaryDirectory();
    Deno.chmodSync(directory.path, 0o1777);
    const pipe = `${directory.path}/pipe`;
    await using scene = startWatcher(directory.path);
    try {
      assert((await new Deno.Command("mkfifo", { args: [pipe] }).output()).success);
      Deno.writeTextFileSync(`${directory.path}/${NAME}`, "");
      await until("the file", () => scene.added.includes(NAME));
    } finally {
      // If Deno waits for the pipe, this ends the wait. Otherwise the test would never end.
      Deno.openSync(pipe, { read: true, write: true }).close();
    }
  },
);

Deno.test(needsLinux("inotify", "each barrier passes in a directory of a group, and leaves no file"), async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.chmodSync(path, 0o2770);
  const watcher = new DirectoryWatcher(path, Deno.statSync(path), path);
  try {
    for (let i = 0; i < 300; i++) assert(await watcher.awaitBarrier(""));
    assert.deepEqual([...Deno.readDirSync(`${path}/barriers`)], []);
  } finally {
    watcher.close();
    await watcher.released;
  }
});
