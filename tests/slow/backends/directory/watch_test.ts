/** What a follower notices at once, and what it leaves to its periodic polls and listings. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { trustPath } from "../../../../lib/platform/files/trust.ts";
import { realTime } from "../../../../lib/platform/time/clock.ts";
import { make, nameAt } from "../../../backends/directory/bus_files.ts";
import { FollowerScene, replace } from "../../../backends/directory/scripted_watch.ts";
import { within } from "../../../support/deadline.ts";
import { needsLinux } from "../../../support/linux.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const [A, B] = [nameAt(1), nameAt(2)];

/** Changes the delay of the timers for the periodic polls and listings, which take one to ten seconds. */
function replacePeriods(delayMs: number): Disposable {
  const { setTimeout } = realTime;
  return replaceMethod(realTime, "setTimeout", (run, ms = 0) => {
    return setTimeout(run, ms >= 1000 && ms < 10_001 ? delayMs : ms);
  });
}

const NEVER_MS = 3_600_000;

Deno.test("a follower lists at once a directory that has changed after its last watch event", async () => {
  using _periods = replacePeriods(NEVER_MS);
  await using scene = new FollowerScene();
  await scene.start();
  scene.write(A);
  // The clock of a file system can be a few milliseconds behind.
  Deno.utimeSync(`${scene.path}/events`, 0, new Date(Date.now() + 1));
  await scene.expect(A);
});

Deno.test("a follower lists at once after as many watch events as fill the kernel's queue", async () => {
  using _periods = replacePeriods(NEVER_MS);
  await using scene = new FollowerScene();
  await scene.start();
  scene.write(A, B);
  scene.watch.appeared(A);
  for (let count = 1; count < 16_384; count++) scene.watch.appeared(".other");
  await scene.expect(A, B);
});

Deno.test("a follower of a shared directory lists at once after a late watch event", async () => {
  using _periods = replacePeriods(NEVER_MS);
  await using scene = new FollowerScene();
  Deno.chmodSync(`${scene.path}/events`, 0o775);
  trustPath(scene.path);
  await scene.start();
  scene.write(A, B);
  scene.watch.appeared(A);
  await scene.expect(A, B);
});

Deno.test("a periodic listing finds a dropped watch event that a later one has followed", async () => {
  await using scene = new FollowerScene();
  using _periods = replacePeriods(1000);
  await scene.start();
  scene.write(A, B);
  scene.watch.appeared(B);
  await scene.expect(B, A);
});

Deno.test("a follower reports a linked file without a periodic poll", async () => {
  using _periods = replacePeriods(NEVER_MS);
  await using scene = new FollowerScene();
  await scene.start();
  scene.write(A);
  scene.watch.emit({ kind: "create", paths: [`${scene.path}/events/${A}`] });
  await scene.expect(A);
});

Deno.test(
  needsLinux("inotify", "a reader of a large, shared directory asks its follower instead of listing all events"),
  async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    make(path, Array.from({ length: 20_000 }, (_, index) => nameAt(index)), "");
    Deno.chmodSync(`${path}/events`, 0o775);
    trustPath(path);
    using _periods = replacePeriods(NEVER_MS);
    await using follower = new DirectoryBus(path);
    await using events = follower.subscribe(">");
    await events.ready;
    await follower.publish("n", "");
    await events.next();
    // Only the follower can end this listing.
    using _readDir = replace("readDir", async function* () {
      for (;;) yield { name: ".other", isFile: true, isDirectory: false, isSymlink: false };
    });
    for (const query of ["the first query", "a query after a barrier"]) {
      await using reader = new DirectoryBus(path);
      const topics = await within(reader.summary(), query);
      assert.equal(topics[0].events, 20_001);
    }
  },
);

Deno.test("a follower of a shared directory confirms each change with one barrier", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, []);
  Deno.chmodSync(`${path}/events`, 0o775);
  trustPath(path);
  await using bus = new DirectoryBus(path);
  await using events = bus.subscribe(">");
  await events.ready;
  const { removeSync } = Deno;
  let barriers = 0;
  using _removeSync = replaceMethod(Deno, "removeSync", (file, options) => {
    if (`${file}`.includes("/barriers/")) barriers++;
    removeSync(file, options);
  });
  make(path, [A]);
  Deno.utimeSync(`${path}/events`, 1, 1);
  for (let query = 0; query < 10; query++) await bus.summary();
  // A barrier from before the change may have been running.
  assert(barriers <= 2, `${barriers} barriers`);
});
