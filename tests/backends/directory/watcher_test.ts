import assert from "node:assert/strict";
import { DirectoryWatcher, type WatchListener } from "../../../lib/backends/directory/watcher.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { make, nameAt } from "./bus_files.ts";
import { ScriptedWatch, turn } from "./scripted_watch.ts";

const DIRECTORY = "/bus/events";

const NAME = nameAt(0);

const DEAF: WatchListener = { onFileAdded() {}, onFileRemoved() {}, onChange() {}, onOverflow() {}, onEnd() {} };

/** A watcher, and the names of its callbacks in order. */
class WatcherScene implements Disposable {
  readonly watch: ScriptedWatch = new ScriptedWatch(DIRECTORY);
  readonly calls: string[] = [];
  readonly watcher: DirectoryWatcher = new DirectoryWatcher(DIRECTORY, undefined, {
    onFileAdded: (name) => this.calls.push(`appeared ${name}`),
    onFileRemoved: (name) => this.calls.push(`vanished ${name}`),
    onChange: () => this.calls.push("changed"),
    onOverflow: () => this.calls.push("dropped"),
    onEnd: () => this.calls.push("ended"),
  });

  [Symbol.dispose](): void {
    this.watcher.close();
    this.watch[Symbol.dispose]();
  }
}

Deno.test("a watcher reports a renamed file, then the change", async () => {
  using scene = new WatcherScene();
  scene.watch.appeared(NAME);
  await turn();
  assert.deepEqual(scene.calls, [`appeared ${NAME}`, "changed"]);
});

Deno.test("a watcher reports a file that its writer has closed, but not one that is being written", async () => {
  using scene = new WatcherScene();
  for (const kind of ["create", "modify", "access"] as const) {
    scene.watch.emit({ kind, paths: [`${DIRECTORY}/${NAME}`] });
  }
  await turn();
  assert.deepEqual(scene.calls, ["changed", "changed", `appeared ${NAME}`, "changed"]);
});

Deno.test("a watcher reports a removed file", async () => {
  using scene = new WatcherScene();
  scene.watch.emit({ kind: "remove", paths: [`${DIRECTORY}/${NAME}`] });
  await turn();
  assert.deepEqual(scene.calls, [`vanished ${NAME}`, "changed"]);
});

Deno.test("a watcher remembers a dropped watch event until a listing begins", async () => {
  using scene = new WatcherScene();
  scene.watch.dropped();
  await turn();
  assert.deepEqual([scene.calls, scene.watcher.hasOverflowed], [["dropped"], true]);
  scene.watcher.clearOverflow();
  assert(!scene.watcher.hasOverflowed);
});

Deno.test("a watcher has reported all earlier files when its barrier has passed", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, []);
  const appeared = new Set<string>();
  const watcher = new DirectoryWatcher(`${path}/events`, path, { ...DEAF, onFileAdded: (name) => appeared.add(name) });
  try {
    for (let count = 1; count <= 50; count++) {
      make(path, [nameAt(count)]);
      await watcher.awaitBarrier();
      assert(watcher.hasOverflowed || appeared.size === count, `${appeared.size} of ${count} files were reported`);
    }
  } finally {
    watcher.close();
  }
});

Deno.test("a watcher reports the end when its directory is removed", async () => {
  using scene = new WatcherScene();
  scene.watch.emit({ kind: "remove", paths: [DIRECTORY] });
  await turn();
  assert.deepEqual(scene.calls, ["ended"]);
});

Deno.test("a watcher reports the end when the system ends the watch", async () => {
  using scene = new WatcherScene();
  scene.watch.end();
  await turn();
  assert.deepEqual(scene.calls, ["ended"]);
});

Deno.test("a closed watcher reports nothing", async () => {
  using scene = new WatcherScene();
  scene.watch.appeared(NAME);
  scene.watcher.close();
  await turn();
  assert.deepEqual(scene.calls, []);
});

Deno.test("a watcher refuses a directory that does not exist", () => {
  using directory = temporaryDirectory();
  assert.throws(() => new DirectoryWatcher(`${directory.path}/none`, undefined, DEAF), Deno.errors.NotFound);
});

Deno.test("a watcher does not wait for a named pipe that another user has put into its directory", async () => {
  using directory = temporaryDirectory();
  Deno.chmodSync(directory.path, 0o1777);
  const pipe = `${directory.path}/pipe`;
  const { promise: appeared, resolve } = Promise.withResolvers<string>();
  const watcher = new DirectoryWatcher(directory.path, undefined, { ...DEAF, onFileAdded: resolve });
  try {
    assert((await new Deno.Command("mkfifo", { args: [pipe] }).output()).success);
    Deno.writeTextFileSync(`${directory.path}/${NAME}`, "");
    assert.equal(await within(appeared, "the file"), NAME);
  } finally {
    // If Deno waits for the pipe, this ends the wait. Otherwise the test would never end.
    Deno.openSync(pipe, { read: true, write: true }).close();
    watcher.close();
  }
});
