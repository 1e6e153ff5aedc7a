/** Walks the table of states in `lib/backends/directory/follow/follower.ts`: a test for each row, a step for each column. */
import { IDLE_TURNS } from "../../../../lib/backends/directory/follow/watcher.ts";
import assert from "node:assert/strict";
import { formatName } from "../../../../lib/backends/directory/names/name.ts";
import { RecentNamesWriter } from "../../../../lib/backends/directory/follow/recent_names.ts";
import { systemClock } from "../../../../lib/bus/event/time.ts";
import { within } from "../../../support/deadline.ts";
import { nameAt } from "../bus_files.ts";
import { blockListings, FollowerScene, turn } from "./scripted_watch.ts";

const [A, B, C, D] = [1, 2, 3, 4].map((time) => nameAt(time));

/** An event dated in the future. A follower holds it if only a listing shows it: an earlier one may be missing. */
const NEWEST = formatName(systemClock() + 3_600_000_000_000n, "newest");

Deno.test("a follower of a missing directory waits for it", async (test) => {
  await using scene = new FollowerScene(false);
  const { follower, arrived } = scene;
  await within(follower.start(), "the start");

  await test.step("a listing shows no events", async () => {
    assert.deepEqual((await within(follower.list(), "the listing")).names, []);
    assert.deepEqual(arrived, []);
  });
  await test.step("it reports an event that this process publishes", () => {
    follower.published(A);
    assert.deepEqual(arrived, [A]);
  });
  await test.step("it finds the directory when it exists, and reports all events in it", async () => {
    Deno.mkdirSync(`${scene.path}/events`);
    scene.write(B);
    await scene.expect(A, B);
  });
});

Deno.test("a follower that is starting distinguishes old events from new ones", async (test) => {
  await using scene = new FollowerScene();
  const { follower, arrived, watch } = scene;
  scene.write(A);
  const listing = blockListings();
  const started = follower.start();
  await within(listing.begun, "the listing");

  await test.step("it holds an event when its watch event comes", async () => {
    watch.appeared(A, B);
    await turn();
    assert.deepEqual(arrived, []);
  });
  await test.step("it reports an event that this process publishes", () => {
    follower.published(C);
    assert.deepEqual(arrived, [C]);
  });
  await test.step("the first listing makes it report the held events that the listing does not show", async () => {
    listing[Symbol.dispose]();
    await within(started, "the start");
    assert.deepEqual(arrived, [C, B]);
  });
});

Deno.test("a follower reports each event at once while no watch event is missing", async (test) => {
  await using scene = new FollowerScene();
  const { follower, arrived, watch } = scene;
  await within(follower.start(), "the start");

  await test.step("it looks at the directory every second, and finds an event without a watch event", async () => {
    scene.write(A);
    await scene.expect(A);
  });
  await test.step("it reports an event when its watch event comes", async () => {
    scene.write(D);
    watch.appeared(D);
    await turn();
    assert.deepEqual(arrived, [A, D]);
  });
  await test.step("it reports an event that this process publishes", () => {
    scene.write(B);
    follower.published(B);
    assert.deepEqual(arrived, [A, D, B]);
  });
  let listed: ReturnType<typeof follower.list>;
  await test.step("it reports an event that only a listing shows, but holds the newest", async () => {
    scene.write(C, NEWEST);
    listed = follower.list();
    await scene.expect(A, D, B, C);
  });
  await test.step("it reports the newest event when the watch event comes, and only then resolves the promise of the listing", async () => {
    assert.equal(await Promise.race([listed, turn()]), undefined);
    watch.appeared(NEWEST);
    const { names } = await within(listed, "the listing");
    assert.deepEqual([...names].sort(), [A, B, C, D, NEWEST]);
    assert.deepEqual(arrived, [A, D, B, C, NEWEST]);
  });
});

Deno.test("a follower holds events back when a watch event was dropped", async (test) => {
  await using scene = new FollowerScene();
  const { follower, arrived, watch } = scene;
  await within(follower.start(), "the start");
  scene.write(A, B, C, D);
  const listing = blockListings();

  await test.step("it holds an event when its watch event comes", async () => {
    watch.dropped();
    watch.appeared(D);
    await within(listing.begun, "the listing");
    assert.deepEqual(arrived, []);
  });
  await test.step("it holds an event that this process publishes", () => {
    follower.published(C);
    assert.deepEqual(arrived, []);
  });
  await test.step("it reports an event that a publisher adds to the recent names", async () => {
    const writer = new RecentNamesWriter(scene.path);
    writer.add(A);
    writer.close();
    await scene.expect(A);
  });
  await test.step("a listing makes it report all events in order", async () => {
    listing[Symbol.dispose]();
    await scene.expect(A, B, C, D);
  });
  await test.step("it reports events at once again when the queue of watch events is empty", async () => {
    await within(follower.list(), "the listing");
    for (let turns = 0; turns < IDLE_TURNS + 2; turns++) await turn();
    watch.appeared(nameAt(0));
    await turn();
    assert.deepEqual(arrived, [A, B, C, D, nameAt(0)]);
  });
});

Deno.test("a follower reports the events that it holds, then a later one from the recent names", async () => {
  await using scene = new FollowerScene();
  await within(scene.follower.start(), "the start");
  scene.write(A, B);
  using listing = blockListings();
  scene.watch.dropped();
  scene.watch.appeared(A);
  await within(listing.begun, "the listing");
  const writer = new RecentNamesWriter(scene.path);
  writer.add(B);
  writer.close();
  await scene.expect(A, B);
});

Deno.test("a follower that was stopped reports nothing", async (test) => {
  await using scene = new FollowerScene();
  const { follower, arrived, watch } = scene;
  await within(follower.start(), "the start");
  await follower.stop();
  scene.write(A);

  await test.step("it ignores watch events", async () => {
    watch.appeared(A);
    await turn();
    assert.deepEqual(arrived, []);
  });
  await test.step("it ignores what a listing shows", async () => {
    assert.deepEqual((await within(follower.list(), "the listing")).names, []);
    assert.deepEqual(arrived, []);
  });
});
