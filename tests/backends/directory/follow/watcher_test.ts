import assert from "node:assert/strict";
import { DirectoryWatcher } from "../../../../lib/backends/directory/follow/watcher.ts";
import { within } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { ScriptedWatch, turn } from "./scripted_watch.ts";

const DIRECTORY = "/bus/events";

/** As many watch events as the queue of this release may hold. */
const QUEUE = 4096;

/** A watcher, and the names of its callbacks in order. */
class WatcherScene implements Disposable {
  readonly watch: ScriptedWatch = new ScriptedWatch(DIRECTORY);
  readonly calls: string[] = [];
  readonly watcher: DirectoryWatcher;
  #caughtUp = Promise.withResolvers<void>();

  constructor({ knowsDropped = false, mayLack = false } = {}) {
    this.watcher = new DirectoryWatcher(DIRECTORY, {
      appeared: (name) => this.calls.push(`appeared ${name}`),
      changed: () => this.calls.push("changed"),
      knowsDropped: () => {
        this.calls.push("knowsDropped");
        return knowsDropped;
      },
      caughtUp: () => {
        this.calls.push("caughtUp");
        this.#caughtUp.resolve();
        this.#caughtUp = Promise.withResolvers();
      },
      ended: () => this.calls.push("ended"),
    }, mayLack);
  }

  caughtUp(): Promise<void> {
    return within(this.#caughtUp.promise, "the end of the queue");
  }

  [Symbol.dispose](): void {
    this.watcher.close();
    this.watch[Symbol.dispose]();
  }
}

Deno.test("a watcher reports a renamed file, then the change, then that it has caught up", async () => {
  using scene = new WatcherScene();
  scene.watch.appeared("a");
  await scene.caughtUp();
  assert.deepEqual(scene.calls, ["appeared a", "changed", "caughtUp"]);
});

Deno.test("a watcher reports a file that its writer has closed, but not one that is being written", async () => {
  using scene = new WatcherScene();
  scene.watch.emit({ kind: "create", paths: [`${DIRECTORY}/a`] });
  scene.watch.emit({ kind: "modify", paths: [`${DIRECTORY}/a`] });
  scene.watch.emit({ kind: "access", paths: [`${DIRECTORY}/a`] });
  await scene.caughtUp();
  assert.deepEqual(scene.calls, ["changed", "changed", "appeared a", "changed", "caughtUp"]);
});

Deno.test("a watcher ignores a removed file while no watch event can have been dropped", async () => {
  using scene = new WatcherScene();
  scene.watch.emit({ kind: "remove", paths: [`${DIRECTORY}/a`] });
  await scene.caughtUp();
  assert.deepEqual(scene.calls, ["caughtUp"]);
});

Deno.test("a watcher catches up by itself after fewer watch events than its queue holds", async () => {
  using scene = new WatcherScene();
  scene.watch.appeared(...Array.from({ length: QUEUE - 1 }, (_, i) => `${i}`));
  await scene.caughtUp();
  assert.equal(scene.calls.length, 2 * (QUEUE - 1) + 1);
  assert(!scene.calls.includes("knowsDropped"));
});

Deno.test("after as many watch events as its queue holds, a watcher asks whether some were dropped", async () => {
  using scene = new WatcherScene({ knowsDropped: true });
  scene.watch.appeared(...Array.from({ length: QUEUE }, (_, i) => `${i}`));
  await scene.caughtUp();
  assert.deepEqual(scene.calls.slice(2 * QUEUE), ["knowsDropped", "caughtUp"]);
  assert(scene.watcher.isComplete);
});

Deno.test("a watcher that has dropped a watch event catches up only after a listing", async () => {
  using scene = new WatcherScene();
  scene.watch.dropped();
  while (!scene.calls.includes("knowsDropped")) await turn();
  assert(!scene.watcher.isComplete);
  scene.watcher.listingBegan();
  scene.watcher.listingEnded();
  assert(scene.watcher.isComplete);
  await scene.caughtUp();
  assert.deepEqual(scene.calls, ["changed", "knowsDropped", "caughtUp"]);
});

Deno.test("a listing does not make up for a watch event that is dropped while it runs", async () => {
  using scene = new WatcherScene();
  scene.watcher.listingBegan();
  scene.watch.dropped();
  await turn();
  scene.watcher.listingEnded();
  assert(!scene.watcher.isComplete);
});

Deno.test("a watcher begins incomplete if its directory may have files already", () => {
  using scene = new WatcherScene({ mayLack: true });
  assert(!scene.watcher.isComplete);
});

Deno.test("a watcher reports the end when its directory is removed", async () => {
  using scene = new WatcherScene();
  scene.watch.emit({ kind: "remove", paths: [DIRECTORY] });
  await turn();
  assert.deepEqual(scene.calls, ["ended", "changed"]);
});

Deno.test("a watcher reports the end when the system ends the watch", async () => {
  using scene = new WatcherScene();
  scene.watch.end();
  await turn();
  assert.deepEqual(scene.calls, ["ended"]);
});

Deno.test("a closed watcher reports nothing", async () => {
  using scene = new WatcherScene();
  scene.watch.appeared("a");
  scene.watcher.close();
  await turn();
  assert.deepEqual(scene.calls, []);
});

Deno.test("a watcher refuses a directory that does not exist", () => {
  using directory = temporaryDirectory();
  const listener = { appeared() {}, changed() {}, knowsDropped: () => false, caughtUp() {}, ended() {} };
  assert.throws(() => new DirectoryWatcher(`${directory.path}/none`, listener), Deno.errors.NotFound);
});

Deno.test("a watcher does not wait for a named pipe that another user has put into its directory", async () => {
  using directory = temporaryDirectory();
  Deno.chmodSync(directory.path, 0o1777);
  const pipe = `${directory.path}/pipe`;
  const { promise: appeared, resolve } = Promise.withResolvers<string>();
  const listener = { appeared: resolve, changed() {}, knowsDropped: () => false, caughtUp() {}, ended() {} };
  const watcher = new DirectoryWatcher(directory.path, listener);
  try {
    assert((await new Deno.Command("mkfifo", { args: [pipe] }).output()).success);
    Deno.writeTextFileSync(`${directory.path}/file`, "");
    assert.equal(await within(appeared, "the file"), "file");
  } finally {
    // If Deno waits for the pipe, this ends the wait. Otherwise the test would never end.
    Deno.openSync(pipe, { read: true, write: true }).close();
    watcher.close();
  }
});
