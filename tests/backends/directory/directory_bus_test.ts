import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { BusError, FilterError, TopicError, UnreadableEventError } from "../../../mod.ts";
import { until, within } from "../../support/deadline.ts";
import { needsLinux } from "../../support/linux.ts";
import { decodePayloads, REJECT_ON_LOSS, take, takeTexts } from "../../support/reading.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";
import { nameAt, readStored } from "./bus_files.ts";
import { moveEvent } from "./move_event.ts";
import { blockListings, dropRemovals } from "./scripted_watch.ts";

/** Returns the names of the files in a directory, in order. */
function listFiles(path: string): string[] {
  return Array.from(Deno.readDirSync(path), ({ name }) => name).sort();
}

Deno.test("an event is a file named by its time and topic, with the payload as its content", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/made/as/needed`;
  let now = 1_777_777_777_123_456_789n;
  await using bus = new DirectoryBus(path, { clock: () => now++ });
  assert.deepEqual(await bus.publish("a/b", Uint8Array.of(0, 255, 10)), {
    id: "2026-05-03T03:09:37,123456789+00:00_a%2Fb",
    time: "2026-05-03T03:09:37.123456789Z",
  });
  await bus.publish("color", "réd");
  await bus.publish("empty", "");
  assert.deepEqual(listFiles(`${path}/events`), [
    "2026-05-03T03:09:37,123456789+00:00_a%2Fb",
    "2026-05-03T03:09:37,123456790+00:00_color",
    "2026-05-03T03:09:37,123456791+00:00_empty",
  ]);
  assert.deepEqual(listFiles(`${path}/tmp`), []);

  const events = await take(bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" }), 3);
  assert.deepEqual(events.map(({ topic }) => topic), ["a/b", "color", "empty"]);
  assert.deepEqual({ ...events[0] }, {
    id: "2026-05-03T03:09:37,123456789+00:00_a%2Fb",
    time: "2026-05-03T03:09:37.123456789Z",
    topic: "a/b",
    payload: Uint8Array.of(0, 255, 10),
  });
  assert.deepEqual(decodePayloads(events.slice(1)), ["réd", ""]);
});

Deno.test("a filter matches the decoded topic after the first underscore of a file's name", async () => {
  using directory = temporaryDirectory();
  const name = nameAt(1, "a%2Fb_c");
  moveEvent(directory.path, name);
  assert.deepEqual(await readStored(directory.path, { from: "start" }, "a/b_c"), [name]);
});

Deno.test("a subscription delivers stored events in order, then live ones, from where it asks", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const ids: string[] = [];
  for (const payload of ["1", "2", "3"]) ids.push((await bus.publish("n", payload)).id);
  const [start, now, after] = [
    bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" }),
    bus.subscribe(">", REJECT_ON_LOSS),
    bus.subscribe(["n", "n.*"], { ...REJECT_ON_LOSS, from: { after: ids[1] } }),
  ];
  await Promise.all([start.ready, now.ready, after.ready]);
  await bus.publish("n", "4");
  assert.deepEqual(await takeTexts(start, 4), ["1", "2", "3", "4"]);
  assert.deepEqual(await takeTexts(now, 1), ["4"]);
  assert.deepEqual(await takeTexts(after, 2), ["3", "4"]);
  const late = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  assert.deepEqual(await takeTexts(late, 4), ["1", "2", "3", "4"]);
});

Deno.test("a subscription receives what another bus object publishes", async () => {
  using directory = temporaryDirectory();
  await using here = new DirectoryBus(directory.path);
  await using there = new DirectoryBus(directory.path);
  const events = here.subscribe("color", REJECT_ON_LOSS);
  await events.ready;
  await there.publish("number", "one");
  await there.publish("color", "red");
  assert.deepEqual(await takeTexts(events, 1), ["red"]);
});

Deno.test("a late event is delivered when it arrives", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  await bus.publish("n", "new");
  assert.deepEqual(await takeTexts(events, 1), ["new"]);
  moveEvent(directory.path, "2001-01-01T00:00:00,000000000+00:00_n", "old");
  assert.deepEqual(await takeTexts(events, 1), ["old"]);
  moveEvent(directory.path, "2001-01-01T00:00:00,000000001+00:00_n", "old, too");
  await bus.publish("n", "newer");
  assert.deepEqual((await takeTexts(events, 2)).sort(), ["newer", "old, too"]);
});

Deno.test("two publishers whose clocks return the same nanosecond lose nothing", async () => {
  using directory = temporaryDirectory();
  const clock = () => 1_777_777_777_123_456_789n;
  await using a = new DirectoryBus(directory.path, { clock, sync: false });
  await using b = new DirectoryBus(directory.path, { clock, sync: false });
  for (let i = 0; i < 100; i++) {
    await a.publish("n", `a${i}`);
    await b.publish("n", `b${i}`);
  }
  await using events = a.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  const texts = await takeTexts(events, 200);
  assert.equal(new Set(texts).size, 200);
  assert.equal(listFiles(`${directory.path}/events`).at(-1), "2026-05-03T03:09:37,123456988+00:00_n");
});

Deno.test("a publisher takes another name if a writer holds the first one", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/tmp`);
  const held = `${directory.path}/tmp/2026-05-03T03:09:37,123456789+00:00_n`;
  Deno.writeTextFileSync(held, "half wri");
  await using bus = new DirectoryBus(directory.path, { clock: () => 1_777_777_777_123_456_789n });
  assert.equal((await bus.publish("n", "mine")).id, "2026-05-03T03:09:37,123456790+00:00_n");
  assert.equal(Deno.readTextFileSync(held), "half wri");
  Deno.removeSync(held);
  // The writer has published its event by now, which must not be overwritten.
  moveEvent(directory.path, "2026-05-03T03:09:37,123456791+00:00_n", "theirs");
  assert.equal((await bus.publish("n", "mine, too")).id, "2026-05-03T03:09:37,123456792+00:00_n");
  assert.deepEqual(await takeTexts(bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" }), 3), [
    "mine",
    "theirs",
    "mine, too",
  ]);
  assert.deepEqual(listFiles(`${directory.path}/tmp`), []);
});

Deno.test("a subscription ignores files that are not events", async () => {
  using directory = temporaryDirectory();
  const events = `${directory.path}/events`;
  const at = "2026-05-03T03:09:37,123456789+00:00";
  moveEvent(directory.path, "README");
  Deno.mkdirSync(`${events}/${at}_directory`);
  new Deno.Command("bash", { args: ["-c", `touch "$1"/${at}_$'\\xff\\xfe'`, "-", events] }).outputSync();
  moveEvent(directory.path, `${at}_z`, "an event");
  await using bus = new DirectoryBus(directory.path);
  const all = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  assert.deepEqual(await takeTexts(all, 1), ["an event"]);
  moveEvent(directory.path, "2026-05-03T03:09:37.123456789+99:00_not");
  Deno.mkdirSync(`${directory.path}/${at}_moved`);
  Deno.renameSync(`${directory.path}/${at}_moved`, `${events}/${at}_moved`);
  moveEvent(directory.path, `${at}_zz`, "another");
  assert.deepEqual(await takeTexts(all, 1), ["another"]);
});

Deno.test("an event whose topic breaks a rule matches the filter > and a filter with the same text", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const topics = ["two words", "__x", "a%", "line\nbreak", "", "x".repeat(219)];
  const subscriptions = topics.map((topic) =>
    bus.subscribe(topic === "" ? "*" : topic, { ...REJECT_ON_LOSS, from: "start" })
  );
  const all = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  await all.ready;
  topics.forEach((topic, i) => moveEvent(directory.path, `2026-05-03T03:09:3${i},123456789+00:00_${topic}`, `${i}`));
  const got = await take(all, topics.length);
  assert.deepEqual(got.map(({ topic }) => topic).sort(), [...topics].sort());
  for (const [i, subscription] of subscriptions.entries()) {
    if (topics[i] !== "") assert.equal((await subscription.next()).value?.topic, topics[i]);
  }
});

Deno.test("an unreadable event is reported, and the next one is delivered", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const at = "2026-05-03T03:09:37,123456789+00:00";
  Deno.mkdirSync(`${directory.path}/events`);
  Deno.symlinkSync("/nowhere", `${directory.path}/events/${at}_a`);
  moveEvent(directory.path, `${at}_b`, "readable");
  const events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  await assert.rejects(
    events.next(),
    (error) => error instanceof UnreadableEventError && error.message.includes(`${at}_a`),
  );
  assert.deepEqual(await takeTexts(events, 1), ["readable"]);
});

Deno.test("a subscription from the start reports no gap before the first event that it delivers", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const ids: string[] = [];
  for (let i = 0; i < 10; i++) ids.push((await bus.publish("n", `${i}`)).id);
  const events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  await events.ready;
  for (const id of ids.slice(0, 5)) Deno.removeSync(`${directory.path}/events/${id}`);
  assert.deepEqual(await takeTexts(events, 5), ["5", "6", "7", "8", "9"]);
});

Deno.test("a subscription continues when events/ is removed and created again, or replaced", async () => {
  using directory = temporaryDirectory();
  await using writer = new DirectoryBus(directory.path);
  await using reader = new DirectoryBus(directory.path);
  await writer.publish("n", "1");
  const events = reader.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  assert.deepEqual(await takeTexts(events, 1), ["1"]);
  Deno.removeSync(`${directory.path}/events`, { recursive: true });
  await writer.publish("n", "2");
  assert.deepEqual(await takeTexts(events, 1), ["2"]);
  Deno.renameSync(`${directory.path}/events`, `${directory.path}/old`);
  Deno.mkdirSync(`${directory.path}/events`);
  await writer.publish("n", "3");
  assert.deepEqual(await takeTexts(events, 1), ["3"]);
  Deno.removeSync(`${directory.path}/events`, { recursive: true });
  Deno.removeSync(`${directory.path}/tmp`, { recursive: true });
  const next = events.next();
  await writer.publish("n", "4");
  assert.deepEqual(decodePayloads([(await within(next, "event 4")).value]), ["4"]);
});

for (const removal of ["reported", "dropped"]) {
  Deno.test(
    needsLinux("inotify", `a subscription watches a directory that replaces another whose removal is ${removal}`),
    async () => {
      using directory = temporaryDirectory();
      using _watch = removal === "dropped" ? dropRemovals() : undefined;
      await using writer = new DirectoryBus(directory.path);
      await using reader = new DirectoryBus(directory.path);
      Deno.mkdirSync(`${directory.path}/events`);
      const createdAt = Date.now();
      const events = reader.subscribe("n", REJECT_ON_LOSS);
      await events.ready;
      // Some file systems give the new directory the inode of the old one.
      await until("the next tick of the file system's clock", () => Date.now() > createdAt + 20);
      Deno.removeSync(`${directory.path}/events`, { recursive: true });
      Deno.mkdirSync(`${directory.path}/events`);
      await until("20 events in a row without a listing", async () => {
        using listing = blockListings();
        for (let i = 0; i < 20; i++) {
          await writer.publish("n", `${i}`);
          const texts = takeTexts(events, 1);
          const foundBy = await Promise.race([listing.begun.then(() => "listing"), texts.then(() => "watch")]);
          if (foundBy === "listing") listing[Symbol.dispose]();
          assert.deepEqual(await texts, [`${i}`]);
          if (foundBy === "listing") return false;
        }
        return true;
      });
    },
  );
}

Deno.test("a directory that is moved away and back delivers nothing twice", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const payload of ["1", "2"]) await bus.publish("n", payload);
  const events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
  assert.deepEqual(await takeTexts(events, 2), ["1", "2"]);
  Deno.renameSync(`${directory.path}/events`, `${directory.path}/away`);
  await bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" }).ready;
  Deno.renameSync(`${directory.path}/away`, `${directory.path}/events`);
  await bus.publish("n", "3");
  assert.deepEqual(await takeTexts(events, 1), ["3"]);
});

Deno.test("a directory bus refuses what it cannot do", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const topic of ["", "__x", "a b", "x".repeat(201), ".."]) {
    await assert.rejects(bus.publish(topic, ""), TopicError);
  }
  assert.deepEqual(listFiles(directory.path), []);
  await bus.publish("/etc/x", "");
  assert(!exists("/etc/x"));
  assert.match(listFiles(`${directory.path}/events`)[0], /_%2Fetc%2Fx$/);
  assert.throws(() => bus.subscribe("a..b", REJECT_ON_LOSS), FilterError);
  assert.throws(
    () => bus.subscribe(">", { ...REJECT_ON_LOSS, from: { after: "17" } }),
    /"17" is not the id of an event in a directory/,
  );

  const file = `${directory.path}/file`;
  Deno.writeTextFileSync(file, "");
  await using notDirectory = new DirectoryBus(file);
  const isReport = (error: unknown) =>
    error instanceof BusError && error.message.endsWith(`${file}: it is not a directory`);
  await assert.rejects(notDirectory.publish("a", ""), isReport);
  const subscription = notDirectory.subscribe(">", REJECT_ON_LOSS);
  await assert.rejects(subscription.ready, isReport);
  await assert.rejects(subscription.next(), isReport);
  assert.equal((await subscription.next()).done, true);
});

Deno.test("an event published without sync is the same as others", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  const { id } = await bus.publish("a", "1", { sync: false });
  assert.deepEqual(listFiles(`${directory.path}/bus/events`), [id]);
});

Deno.test("a subscription receives an event that was added as a hard link", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  await bus.publish("n", "1");
  assert.deepEqual(await takeTexts(events, 1), ["1"]);
  // The watch reports a hard link as another kind of change than a rename.
  const [name] = listFiles(`${directory.path}/events`);
  Deno.linkSync(`${directory.path}/events/${name}`, `${directory.path}/events/${name}2`);
  assert.equal((await within(events.next(), "the link")).value?.id, `${name}2`);
});

Deno.test("a subscription receives an event that its own bus publishes before it is ready", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  await using colors = bus.subscribe("color");
  await bus.publish("color", "green");
  assert.equal((await colors.next()).value?.text(), "green");
});
