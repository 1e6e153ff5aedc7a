/** When a follower stops trusting its watch, what it records as fresh, and how often it lists its directory. */
import assert from "node:assert/strict";
import { DirectoryFollower } from "../../../../lib/backends/directory/follower.ts";
import type { EventIndex } from "../../../../lib/backends/directory/index/event_index.ts";
import { isIndexFresh } from "../../../../lib/backends/directory/index/listing.ts";
import { createMemoryIndex, openPrivateIndex } from "../../../../lib/backends/directory/index/open.ts";
import { DirectoryWatcher } from "../../../../lib/backends/directory/watcher.ts";
import { sleep } from "../../../../lib/platform/async/timers.ts";
import { PinnedPath } from "../../../../lib/platform/files/pinned_path.ts";
import { make, nameAt } from "../../../backends/directory/bus_files.ts";
import { blockListings, FollowerScene, replace, ScriptedWatch } from "../../../backends/directory/scripted_watch.ts";
import { until, within } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const [A, B] = [nameAt(1), nameAt(2)];

/** Follows a directory with an index. */
async function startFollower(path: string, index: EventIndex) {
  make(path, []);
  const follower = new DirectoryFollower(new PinnedPath(path), { open: () => Promise.resolve(index), onError() {} });
  follower.follow();
  await follower.update();
  return { follower, [Symbol.asyncDispose]: () => follower.close() };
}

/** Makes the last change of `events/` old enough for its version to be trusted. */
function backdate(path: string): void {
  Deno.utimeSync(`${path}/events`, 1, 1);
}

/** Makes each listing take some time, and records when it begins and ends. */
function timeListings(milliseconds: number) {
  const { readDir } = Deno;
  const listings: { start: number; end: number }[] = [];
  const replaced = replace("readDir", async function* (path) {
    const start = performance.now();
    await sleep(milliseconds);
    listings.push({ start, end: performance.now() });
    yield* readDir(path);
  });
  return { listings, ...replaced };
}

/** Counts how often this process reads the metadata of `events/` during some milliseconds. */
async function countChecks(path: string, milliseconds: number): Promise<number> {
  const { lstatSync } = Deno;
  let checks = 0;
  using _lstatSync = replace("lstatSync", (file) => {
    if (file === `${path}/events`) checks++;
    return lstatSync(file);
  });
  await sleep(milliseconds);
  return checks;
}

Deno.test("a follower keeps the order when watch events were dropped while its process was suspended", async () => {
  await using scene = new FollowerScene();
  await scene.start();
  scene.write(A, B);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1500);
  scene.watch.appeared(B);
  await scene.expect(A, B);
});

Deno.test("a watcher closes when its barrier is dropped", async () => {
  using directory = temporaryDirectory();
  using other = temporaryDirectory();
  const { path } = directory;
  const { watchFs } = Deno;
  using _deaf = replace("watchFs", (_, options) => watchFs(other.path, options));
  const watcher = new DirectoryWatcher(path, Deno.statSync(path), path);
  assert.equal(await watcher.awaitBarrier(""), false);
  await within(watcher.released, "the end of the watch");
});

Deno.test("a follower records a watched index as fresh, with its new and removed files, without a listing", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const index = await openPrivateIndex(new PinnedPath(path), `${path}/private`);
  make(path, [A]);
  await using scene = await startFollower(path, index);
  using _listing = blockListings();
  make(path, [B]);
  Deno.removeSync(`${path}/events/${A}`);
  backdate(path);
  await within(scene.follower.update(), "the update");
  assert.deepEqual([isIndexFresh(index), index.has(A), index.has(B)], [true, false, true]);
});

Deno.test("a follower does not record an index as fresh without a barrier", async () => {
  using directory = temporaryDirectory();
  const index = createMemoryIndex(new PinnedPath(directory.path));
  using _watch = new ScriptedWatch(`${directory.path}/events`);
  await using scene = await startFollower(directory.path, index);
  using _listing = blockListings();
  make(directory.path, [A]);
  backdate(directory.path);
  await within(scene.follower.update(), "the update");
  assert(!isIndexFresh(index));
});

Deno.test("a follower does not record an index as fresh if a new file cannot be synced", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const index = await openPrivateIndex(new PinnedPath(path), `${path}/private`);
  await using scene = await startFollower(path, index);
  // The error comes after the barrier has passed.
  index.files.syncNames = () => sleep(100).then(() => Promise.reject(new Error("no sync")));
  make(path, [A]);
  backdate(path);
  await assert.rejects(scene.follower.update(), /no sync/);
  assert.deepEqual([isIndexFresh(index), index.has(A)], [false, false]);
  // The failed listing has left no watcher that a later update would trust.
  await assert.rejects(within(scene.follower.update(), "the update"), /no sync/);
});

Deno.test("a follower watches a directory that has taken the place of a moved one", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  const index = createMemoryIndex(new PinnedPath(path));
  await using scene = await startFollower(path, index);
  // The watch of `events/` reports nothing when its parent moves.
  Deno.renameSync(path, `${directory.path}/old`);
  make(path, []);
  await scene.follower.update();
  using _listing = blockListings();
  make(path, [A]);
  await until("the event", () => index.has(A));
});

Deno.test("a follower does not list a directory that does not change, and seldom checks it", async () => {
  using directory = temporaryDirectory();
  make(directory.path, [A]);
  backdate(directory.path);
  await using _scene = await startFollower(directory.path, createMemoryIndex(new PinnedPath(directory.path)));
  using timed = timeListings(0);
  const startedAt = performance.now();
  const checks = await countChecks(directory.path, 1000);
  assert.deepEqual(timed.listings, []);
  assert(checks < (performance.now() - startedAt) / 50, `${checks} checks`);
});

Deno.test("a paused follower does not look at its directory", async () => {
  using directory = temporaryDirectory();
  await using scene = await startFollower(directory.path, createMemoryIndex(new PinnedPath(directory.path)));
  scene.follower.pause();
  make(directory.path, [A]);
  assert.equal(await countChecks(directory.path, 600), 0);
});

for (const [state, factor] of [["watched", 30], ["unwatched", 2]] as const) {
  Deno.test(`a follower of a changing, ${state} directory pauses ${factor} times as long as it lists`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    const { watchFs } = Deno;
    using _watch = replace("watchFs", state === "watched" ? watchFs : () => assert.fail("no more watches"));
    const index = createMemoryIndex(new PinnedPath(path));
    await using _scene = await startFollower(path, index);
    using timed = timeListings(60);
    // Each listing sees a new version of the directory, and reads the directory once, since it finds no new file.
    for (let time = Date.now() / 1000 + 60; timed.listings.length < 2; time++) {
      Deno.utimeSync(`${path}/events`, time, time);
      await sleep(20);
    }
    const [first, second] = timed.listings;
    assert(second.start - first.end >= (first.end - first.start) * factor - 2);
  });
}
