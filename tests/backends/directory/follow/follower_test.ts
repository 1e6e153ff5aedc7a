import assert from "node:assert/strict";
import { DirectoryFollower } from "../../../../lib/backends/directory/follow/follower.ts";
import { RecentNamesWriter } from "../../../../lib/backends/directory/follow/recent_names.ts";
import { within } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { nameAt } from "../bus_files.ts";
import { blockListings, FollowerScene, replace, turn } from "./scripted_watch.ts";

Deno.test("after watch events were dropped, the next event waits for the listing", async () => {
  await using scene = new FollowerScene();
  const { follower, arrived, watch } = scene;
  const names = Array.from({ length: 40 }, (_, i) => `2001-01-01T00:00:00,0000000${10 + i}+00:00_n`);
  await follower.start();
  scene.write(...names);
  const readDir = Deno.readDir;
  using _readDir = replace("readDir", async function* (path) {
    watch.appeared(...names.slice(-2));
    await turn();
    yield* readDir(path);
  });
  watch.appeared(names[0]);
  watch.dropped();
  await turn();
  assert.deepEqual(arrived, [names[0]]);
  await within(follower.list(), "the listing");
  assert.deepEqual(arrived, names);
});

Deno.test("an event that the first listing shows is old, also if a watch event reports it", async () => {
  await using scene = new FollowerScene();
  const { follower, arrived, watch } = scene;
  const [old, gone, fresh] = ["old", "gone", "fresh"].map((topic) => `2001-01-01T00:00:00,000000001+00:00_${topic}`);
  scene.write(old);
  const readDir = Deno.readDir;
  using _readDir = replace("readDir", async function* (path) {
    // The listing does not show the second one, so it may be new.
    watch.appeared(old, gone);
    await turn();
    yield* readDir(path);
  });
  await within(follower.start(), "the start");
  assert.deepEqual(arrived, [gone]);
  watch.appeared(fresh);
  await turn();
  assert.deepEqual(arrived, [gone, fresh]);
});

Deno.test("events whose watch events were dropped arrive in order by the recent names, without a listing", async () => {
  await using scene = new FollowerScene();
  const names = Array.from({ length: 100 }, (_, i) => nameAt(i));
  await within(scene.follower.start(), "the start");
  using _listing = blockListings();
  const writer = new RecentNamesWriter(scene.path);
  for (const name of names) writer.add(name);
  writer.close();
  scene.watch.appeared(...names.slice(0, 16));
  scene.watch.dropped();
  scene.watch.appeared(names[60]);
  await scene.expect(...names);
});

Deno.test("an event that was reported and removed is not reported again by a late watch event", async () => {
  await using scene = new FollowerScene();
  const { follower, arrived, watch } = scene;
  await within(follower.start(), "the start");
  scene.write(nameAt(0));
  watch.appeared(nameAt(0));
  await turn();
  Deno.removeSync(`${scene.path}/events/${nameAt(0)}`);
  for (let i = 0; i < 2; i++) await within(follower.list(), "the listing");
  watch.appeared(nameAt(0), nameAt(1));
  await turn();
  assert.deepEqual(arrived, [nameAt(0), nameAt(1)]);
});

Deno.test("a file that was copied in place arrives when its writer closes it, without a listing", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  const arrived = Promise.withResolvers<string>();
  const follower = new DirectoryFollower(directory.path, {
    arrived: arrived.resolve,
    settled: () => {},
    missed: () => {},
    failed: arrived.reject,
  });
  await within(follower.start(), "the start");
  const listing = blockListings();
  try {
    Deno.writeTextFileSync(`${directory.path}/events/${nameAt(0)}`, "whole");
    assert.equal(await within(arrived.promise, "the event"), nameAt(0));
  } finally {
    listing[Symbol.dispose]();
    await follower.stop();
  }
});
