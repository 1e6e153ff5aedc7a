/** The gap errors that subscribers to a directory receive for removed events. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { GapError } from "../../../mod.ts";
import { pruneDirectory } from "../../support/prune.ts";
import { REJECT_ON_LOSS } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { cursorAtStart, make, nameAt, readStored } from "./bus_files.ts";
import { gap, told, toldFrom } from "./reported_gaps.ts";

const names = Array.from({ length: 10 }, (_, i) => nameAt(i));
const [a, b, c, d, e] = names;

Deno.test("a subscription that resumes before removed events reports a gap in their place, and one from the start does not", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  make(directory.path, [a, b, c, d, e, nameAt(2, "other")]);
  await pruneDirectory(directory.path, { keep: 2 });
  const left = [d, e];
  assert.deepEqual(await toldFrom(bus, "start"), left);
  assert.deepEqual(await toldFrom(bus, { last: 5 }), left);
  assert.deepEqual(await toldFrom(bus, "now"), []);
  assert.deepEqual(await toldFrom(bus, { after: a }), [gap(a, c), ...left]);
  assert.deepEqual(await toldFrom(bus, { after: b }), [gap(b, c), ...left]);
  assert.deepEqual(await toldFrom(bus, { after: c }), left);
  assert.deepEqual(await toldFrom(bus, { after: d }), [e]);
  // The subscriber does not want the removed events.
  assert.deepEqual(await toldFrom(bus, { after: a }, "third"), []);
  assert.deepEqual(await toldFrom(bus, { after: a }, "other"), [gap(a, nameAt(2, "other"))]);
});

Deno.test("a late event that was removed unseen is a gap, and one that still exists is delivered in its place", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const cursor = `${path}/cursor`;
  const [first, early, late, second, last] = [0, 1, 2, 3, 4].map((i) => nameAt(i));
  make(path, [first, second]);
  assert.deepEqual(await readStored(path, { cursor }), [first, second]);
  make(path, [late, last]);
  await pruneDirectory(path, { keep: 1 });
  make(path, [early]);
  assert.deepEqual(await readStored(path, { cursor }), [`gap ${late}`, last, early]);
});

Deno.test("an event that prune kept as the last of its topic is a gap once it is removed unseen", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const limits = { keep: 1, keepLatest: true };
  make(path, [nameAt(1, "n"), nameAt(2, "n.b"), nameAt(3, "n.b")]);
  await pruneDirectory(path, limits);
  const cursor = await cursorAtStart(path);
  make(path, [nameAt(4, "n")]);
  await pruneDirectory(path, limits);
  assert.deepEqual(await readStored(path, { cursor }, "n"), [`gap ${nameAt(1, "n")}`, nameAt(4, "n")]);
  assert.deepEqual(await toldFrom(bus, "start"), [nameAt(4, "n")]);
});

Deno.test("a subscription reports a gap in place of events that were removed before it read them", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  make(directory.path, names);
  await using past = bus.subscribe("n", { ...REJECT_ON_LOSS, from: { after: a } });
  await using all = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
  await Promise.all([past.ready, all.ready]);
  const remove = (...gone: string[]) => gone.forEach((name) => Deno.removeSync(`${directory.path}/events/${name}`));
  remove(a, b, c, names[5], names[6], names[9]);
  const common = [d, e, gap(e, names[6]), names[7], names[8], gap(names[8], names[9])];
  assert.deepEqual(await told(past, 7), [gap(a, c), ...common]);
  assert.deepEqual(await told(all, 6), common);
  // The same applies to live events. A bus has its own ones in memory for a moment, so another one publishes this.
  await using other = new DirectoryBus(directory.path);
  const { id } = await other.publish("n", "1");
  // The event gets its number.
  await bus.summary();
  remove(id);
  const { id: next } = await bus.publish("n", "2");
  for (const subscription of [past, all]) {
    assert.deepEqual(await told(subscription, 2), [gap(names[8], id), next]);
  }
});

Deno.test("a gap error ends a loop, but not its subscription", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  make(directory.path, names);
  await pruneDirectory(directory.path, { keep: 2 });
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: { after: a } });
  await assert.rejects(
    async () => {
      for await (const _ of events) assert.fail("an event came before the gap");
    },
    new GapError(directory.path, {
      after: a,
      until: { id: names[7], time: "2026-05-03T03:09:37.007000000Z" },
      topics: ["n"],
    }),
  );
  for await (const event of events) {
    assert.equal(event.id, names[8]);
    break;
  }
});
