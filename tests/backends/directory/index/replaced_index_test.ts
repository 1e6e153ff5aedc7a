/** A read whose index is removed goes on only when the new one is complete. A new directory needs no wait. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { Client, runFor } from "../../../../lib/platform/async/fair_share.ts";
import { DirectoryFollower } from "../../../../lib/backends/directory/follower.ts";
import { EventIndex } from "../../../../lib/backends/directory/index/event_index.ts";
import { until } from "../../../support/deadline.ts";
import { takeTexts } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { PausedAccount } from "../../../support/turns.ts";

Deno.test("a read finds its events when another subscription is rebuilding the index", () =>
  checkRebuild((bus) => takeTexts(bus.subscribe("color", { from: "latest", until: "now" }), 2)));

Deno.test("a live subscription finds its start when another one is rebuilding the index", () =>
  checkRebuild((bus) => takeTexts(bus.subscribe("color", { from: { last: 1 } }), 1)));

/** Removes the index after a reader has updated it, and lets the reader go on in the middle of the rebuild. */
async function checkRebuild(readColors: (bus: DirectoryBus) => Promise<unknown>): Promise<void> {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  await bus.publish("color", "green");
  await bus.publishBatch(Array(2000).fill({ topic: "other", payload: "" }));
  await bus.publish("color", "red");
  const read = (filter: string) =>
    Array.fromAsync(bus.subscribe(filter, { from: "latest", until: "now" }), (event) => event.text());
  await read("none");
  using account = new PausedAccount();
  const colors = runFor(new Client(account), () => readColors(bus));
  await read("none");

  Deno.removeSync(`${directory.path}/index`, { recursive: true });
  const { add } = EventIndex.prototype;
  let hasRebuilt = false;
  using _ = replaceMethod(EventIndex.prototype, "add", function (this: EventIndex, ...names: Parameters<typeof add>) {
    hasRebuilt = true;
    account[Symbol.dispose]();
    return add.apply(this, names);
  });
  // An index that has just checked its files does not notice the removal at once.
  await until("the rebuild", () => read("none").then(() => hasRebuilt));
  assert.deepEqual(await colors, ["red"]);
}

Deno.test("a live subscription reads a new index without waiting for a further update", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  await using events = bus.subscribe("color");
  const next = events.next();
  await until("the subscription to catch up", () => events.caughtUp === true);

  let queries = 0;
  const { update } = DirectoryFollower.prototype;
  using _ = replaceMethod(DirectoryFollower.prototype, "update", function (this: DirectoryFollower, purpose) {
    if (purpose !== "poll") queries++;
    return update.call(this, purpose);
  });
  await using publisher = new DirectoryBus(`${directory.path}/bus`);
  await publisher.publish("color", "red");
  assert.deepEqual([(await next).value?.text(), queries], ["red", 0]);
});
