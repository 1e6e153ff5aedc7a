/** Queries and subscriptions share one index: its faults, and how long its directory is watched. */
import assert from "node:assert/strict";
import { EventIndex } from "../../../lib/backends/directory/index/event_index.ts";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { captureConsole } from "../../support/console.ts";
import { until, within } from "../../support/deadline.ts";
import { awaitReady, takeTexts } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { createSqliteError } from "../store/watched_disk.ts";
import { cursorAtStart, make, nameAt, readStored } from "./bus_files.ts";
import { moveEvent } from "./move_event.ts";
import { blockListings, FollowerScene } from "./scripted_watch.ts";

const [A, B] = [1, 2].map((time) => nameAt(time));

const CORRUPT = createSqliteError("damage");
const MISSING = new Deno.errors.NotFound("a missing file");

/** Makes a method of the index on disk fail some times. Each update calls `listIncomplete`. */
function failIndex(
  method: "head" | "listIncomplete" | "findLastTombstoneSeq",
  error: Error,
  times = Infinity,
): Disposable {
  const original = EventIndex.prototype[method];
  return replaceMethod(EventIndex.prototype, method, function (this: EventIndex, ...args: unknown[]) {
    if (this.database.directory !== undefined && times-- > 0) throw error;
    return Reflect.apply(original, this, args);
  });
}

for (
  const [when, method, error, isRebuilt] of [
    ["its index is corrupt from the start", "head", CORRUPT, true],
    ["it finds the index corrupt", "findLastTombstoneSeq", CORRUPT, true],
    ["a file vanishes during the update", "listIncomplete", MISSING, false],
  ] as const
) {
  Deno.test(`a query tries again with ${isRebuilt ? "a new" : "the same"} index when ${when}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    make(path, [B]);
    await readStored(path, { from: "start" });
    make(path, [A]);
    await using bus = new DirectoryBus(path);
    using _ = failIndex(method, error, 1);
    assert.equal((await bus.totals()).events, 2);
    assert.deepEqual(await readStored(path, { from: "start", resumable: true }), isRebuilt ? [A, B] : [B, A]);
  });
}

for (
  const [when, method, error, message] of [
    ["each new index is corrupt", "findLastTombstoneSeq", CORRUPT, /^cannot read the index of .*malformed/],
    ["a file vanishes during each update", "listIncomplete", MISSING, /^cannot subscribe to /],
  ] as const
) {
  Deno.test(`a query gives up when ${when}`, async () => {
    using directory = temporaryDirectory();
    make(directory.path, [A]);
    await using bus = new DirectoryBus(directory.path);
    using _ = failIndex(method, error, 20);
    await assert.rejects(bus.totals(), { name: "BusError", message });
  });
}

Deno.test("a query fails and keeps the positions in the index when its error is not a corruption", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, [A]);
  const cursor = await cursorAtStart(path);
  await using bus = new DirectoryBus(path);
  using _ = failIndex("findLastTombstoneSeq", new Error("an unknown fault"), 1);
  await assert.rejects(bus.totals(), /^BusError: cannot read the index of .*: an unknown fault$/);
  assert.deepEqual(await readStored(path, { cursor }), [A]);
});

Deno.test("a subscriber waits with one warning when the index stays locked, while a new one goes ahead", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, []);
  using warnings = captureConsole("warn");
  await using bus = new DirectoryBus(path);
  await using early = await awaitReady(bus.subscribe("n"));
  using lock = failIndex("listIncomplete", createSqliteError("locked"));
  assert.equal((await bus.totals()).events, 0);
  await using late = await awaitReady(bus.subscribe("n"));
  moveEvent(path, A);
  assert.deepEqual(await takeTexts(late, 1), [A]);
  assert.equal((await bus.totals()).events, 1);
  lock[Symbol.dispose]();
  assert.deepEqual(await takeTexts(early, 1), [A]);
  assert.equal(warnings.messages.length, 1);
  assert.match(warnings.messages[0], /is paused: another process holds the lock of its index/);
});

Deno.test("a live subscription fails when a later update fails for a reason that no retry mends", async () => {
  await using scene = new FollowerScene();
  await using events = await awaitReady(scene.bus.subscribe(">"));
  // The first round of the follower is then over.
  await scene.bus.totals();
  using _ = failIndex("listIncomplete", new Error("an unknown fault"));
  scene.watch.end();
  await assert.rejects(within(events.next(), "the error"), /^BusError: cannot subscribe to .*: an unknown fault$/);
});

Deno.test("a bus ends its watch with its last subscription, and watches again for the next one", async () => {
  await using scene = new FollowerScene();
  for (const name of [A, B]) {
    {
      await using events = await awaitReady(scene.bus.subscribe(">"));
      await scene.bus.totals();
      make(scene.path, [name]);
      scene.watch.appeared(name);
      assert.deepEqual(await takeTexts(events, 1), [name]);
    }
    await until("the end of the watch", () => !scene.watch.isOpen);
  }
});

Deno.test("a query counts all events when the last subscription ends during its listing", async () => {
  await using scene = new FollowerScene();
  await using events = await awaitReady(scene.bus.subscribe("other"));
  using listing = blockListings();
  scene.write(A);
  scene.watch.dropped();
  const counting = scene.bus.totals();
  await within(listing.begun, "the listing");
  await events[Symbol.asyncDispose]();
  listing[Symbol.dispose]();
  assert.equal((await counting).events, 1);
});
