/** Events that arrive before their files in `headers/` and `via/`, as in a copy by rsync, or that have lost them. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import {
  DirectoryBus,
  type RawBus,
  type RawPublishOptions,
  type RawSubscribeOptions,
} from "../../../lib/backends/mod.ts";
import { generateIdentity, MAX_HOPS } from "../../../lib/core/bus/identity.ts";
import { captureConsole } from "../../support/console.ts";
import { until, within } from "../../support/deadline.ts";
import { pruneDirectory } from "../../support/prune.ts";
import { awaitReady, REJECT_ON_LOSS, take, takeJob } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { listNames, make, nameAt } from "./bus_files.ts";
import { replace, shiftArrivals } from "./scripted_watch.ts";

const headers = { who: "ann" };
const via = [generateIdentity()];
const RETAINED = { headers: { retain: "true" } };
const EXPIRED = { ttlMs: 1, time: "2020-05-08T12:34:56Z" };

/** Publishes events whose payloads are their topics, and returns an empty bus to which a test copies their files. */
async function prepareCopy(events: Readonly<Record<string, RawPublishOptions>>) {
  const resources = new AsyncDisposableStack();
  const directory = resources.use(temporaryDirectory());
  const [original, path] = [`${directory.path}/original`, `${directory.path}/copy`];
  await using source = new DirectoryBus(original);
  for (const [topic, options] of Object.entries(events)) await source.publish(topic, topic, options);
  Deno.mkdirSync(`${path}/events`, { recursive: true });
  const copy = (...parts: string[]) => {
    for (const part of parts) cpSync(`${original}/${part}`, `${path}/${part}`, { recursive: true });
  };
  return {
    path,
    bus: resources.use(new DirectoryBus(path)),
    copy,
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

const skipWait = () => shiftArrivals(() => -60_000);

/** Resolves when readers have looked for the files in a subdirectory a few times, and so wait for one. */
async function awaitPolls(subdirectory: string): Promise<void> {
  const { lstatSync } = Deno;
  let polls = 0;
  using _ = replace("lstatSync", (path) => (polls += Number(`${path}`.includes(`/${subdirectory}/`)), lstatSync(path)));
  await until(`a wait for ${subdirectory}/`, () => polls > 4);
}

/** Returns the topics of the stored events, with `!` before those that are unreadable. */
async function readTopics(bus: RawBus, from: RawSubscribeOptions["from"] = "start"): Promise<string[]> {
  const topics: string[] = [];
  const events = bus.subscribe(">", {
    from,
    until: "now",
    onUnreadable: ({ event }) => topics.push(`!${event?.topic}`),
  });
  for await (const { topic } of events) topics.push(topic);
  return topics;
}

Deno.test("a subscriber, a worker and questions wait for headers, and the events keep their order", async () => {
  await using scene = await prepareCopy({ old: EXPIRED, bell: { headers }, plain: {}, lamp: RETAINED });
  using _ = shiftArrivals(() => 0);
  const { bus } = scene;
  await using events = await awaitReady(bus.subscribe(">", REJECT_ON_LOSS));
  await using jobs = await awaitReady(bus.work("g"));
  for (const id of listNames(`${scene.path}/../original`)) scene.copy(`events/${id}`);
  const id = listNames(scene.path)[1];
  const reading = Promise.all([
    take(events, 3),
    takeJob(jobs),
    readTopics(bus, "retained"),
    bus.catalog.read({ id, time: "", topic: "bell" }),
  ]);
  await awaitPolls("headers");
  scene.copy("headers");
  const [live, job, retained, found] = await reading;
  assert.deepEqual([live.map(({ topic }) => topic), retained], [["bell", "plain", "lamp"], ["lamp"]]);
  assert.deepEqual([live[0].headers, job.headers, found?.headers], [headers, headers, headers]);
});

for (const [first, second] of [["headers", "via"], ["via", "headers"]]) {
  Deno.test(`a linked event waits for its file in ${second}/`, async () => {
    await using scene = await prepareCopy({ bell: { headers, via } });
    using _ = shiftArrivals(() => 0);
    Deno.mkdirSync(`${scene.path}/${second}`);
    scene.copy("events", first);
    const reading = take(scene.bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" }), 1);
    await awaitPolls(second);
    scene.copy(second);
    const [event] = await reading;
    assert.deepEqual([event.headers, event.via], [headers, via]);
  });
}

Deno.test("one wait serves all events that have arrived together, which are then unreadable", async () => {
  const topics = Array.from({ length: 50 }, (_, i) => `n${i}`);
  await using scene = await prepareCopy({
    ...Object.fromEntries(topics.map((topic) => [topic, { headers, sync: false }])),
    plain: {},
  });
  let shift = 0;
  using _ = shiftArrivals(() => shift);
  scene.copy("events");
  const reading = readTopics(scene.bus);
  await awaitPolls("headers");
  shift = -10_000;
  assert.deepEqual(await reading, [...topics.map((topic) => `!${topic}`), "plain"]);
});

Deno.test("an event is unreadable if its headers are missing, damaged or not a plain file", async () => {
  using directory = temporaryDirectory();
  using _ = skipWait();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  Deno.writeTextFileSync(`${path}/secret`, JSON.stringify(headers));
  const damages: [(file: string) => void, RegExp][] = [
    [(file) => Deno.removeSync(file), /its file in headers\/ is missing; restore that file, or rename the event/],
    [(file) => Deno.writeTextFileSync(file, '{"who":"a'), /is damaged/],
    [(file) => Deno.writeTextFileSync(file, '{"who":1}'), /is damaged/],
    [(file) => Deno.writeTextFileSync(file, ""), /is damaged/],
    [(file) => Deno.writeTextFileSync(file, JSON.stringify({ a: "x".repeat(100_000) })), /it has 100008 bytes/],
    [(file) => (Deno.removeSync(file), Deno.mkdirSync(file)), /it is a directory/],
    [(file) => (Deno.removeSync(file), Deno.symlinkSync(`${path}/secret`, file)), /it is a symbolic link/],
  ];
  for (const [damage] of damages) damage(`${path}/headers/${(await bus.publish("n", "", { headers })).id}`);
  await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  for (const [, message] of damages) await assert.rejects(events.next(), { name: "UnreadableEventError", message });
});

Deno.test("a linked event without its file in via/ is unreadable, unless no link has written to the bus", async () => {
  await using scene = await prepareCopy({ linked: { via } });
  scene.copy("events");
  {
    // A wait would never end.
    using _ = shiftArrivals(() => 0);
    assert.deepEqual(await within(readTopics(scene.bus), "the event"), ["linked"]);
  }
  using _ = skipWait();
  Deno.mkdirSync(`${scene.path}/via`);
  assert.deepEqual(await readTopics(scene.bus), ["!linked"]);
});

Deno.test("writes to an event without its headers do not prolong the wait", async () => {
  await using scene = await prepareCopy({ log: { headers }, plain: {} });
  scene.copy("events");
  const { lstatSync } = Deno;
  using _ = replace("lstatSync", (path) => {
    const [info, now] = [lstatSync(path), new Date()];
    return info.isFile ? { ...info, birthtime: new Date(Date.now() - 60_000), mtime: now, ctime: now } : info;
  });
  assert.deepEqual(await within(readTopics(scene.bus), "the end of the wait"), ["!log", "plain"]);
});

Deno.test("the names that other programs write with a dot promise no sidecar file", async () => {
  await using scene = await prepareCopy({ linked: { via } });
  scene.copy("via");
  make(scene.path, ["+0000", "Z"].map((zone, i) => nameAt(i).replace(",", ".").replace("+00:00", zone)));
  assert.deepEqual(await readTopics(scene.bus), ["n", "n"]);
});

Deno.test("headers that arrive after the wait count for expiry and retention", async () => {
  await using scene = await prepareCopy({ old: EXPIRED, lamp: RETAINED, plain: {} });
  using _ = skipWait();
  const { bus, path } = scene;
  scene.copy("events");
  assert.deepEqual(await readTopics(bus, "retained"), ["!old", "!lamp"]);
  scene.copy("headers");
  assert.deepEqual([await readTopics(bus, "retained"), await readTopics(bus)], [["lamp"], ["lamp", "plain"]]);
  assert.equal((await pruneDirectory(path, {})).events, 1);
});

Deno.test("a job without its headers is retried, and its worker warns", async () => {
  await using scene = await prepareCopy({ bell: { headers } });
  using _ = skipWait();
  using log = captureConsole("error");
  scene.copy("events");
  await using jobs = await awaitReady(scene.bus.work("g", ">", { retries: Infinity, backoffMs: [10, 10] }));
  const taking = takeJob(jobs);
  await until("the warning", () => log.messages.length > 0);
  assert.match(log.messages[0], /cannot run attempt 1 of a job of the group g: .*_bell.*in headers\/ is missing/);
  scene.copy("headers");
  const job = await taking;
  assert.deepEqual([job.headers, job.attempt > 1], [headers, true]);
});

Deno.test("a job whose event is too large is dead at once, and its worker warns", async () => {
  await using scene = await prepareCopy({});
  using log = captureConsole("error");
  Deno.writeFileSync(`${scene.path}/events/${nameAt(0)}`, new Uint8Array(11 * 1024 * 1024));
  await using jobs = await awaitReady(scene.bus.work("g", ">", { retries: Infinity }));
  jobs.next();
  await until("the dead job", async () => (await scene.bus.groups.job("g", nameAt(0)))?.state === "dead");
  assert.match(log.messages.join(), /cannot run attempt 1 .* its payload has/);
});

Deno.test("a job fails without its headers, and its retry ends as expired once they say so", async () => {
  await using scene = await prepareCopy({ old: EXPIRED, bell: { headers } });
  using _ = skipWait();
  using _log = captureConsole("error");
  const { bus } = scene;
  scene.copy("events");
  await using jobs = await awaitReady(bus.work("g", ">", { retries: 0 }));
  const taking = takeJob(jobs);
  const [old, bell] = listNames(scene.path);
  const awaitState = (id: string, state: string) =>
    until(`the state ${state}`, async () => (await bus.groups.job("g", id))?.state === state);
  for (const id of [old, bell]) await awaitState(id, "dead");
  scene.copy("headers");
  await bus.groups.retry("g");
  assert.deepEqual((await taking).headers, headers);
  jobs.next();
  await awaitState(old, "expired");
});

Deno.test("prune keeps headers without an event for an hour after their arrival, whatever their mtime", async () => {
  await using scene = await prepareCopy({ bell: { headers } });
  const directory = `${scene.path}/headers`;
  scene.copy("headers");
  for (const { name } of Deno.readDirSync(directory)) Deno.utimeSync(`${directory}/${name}`, 1, 1);
  await pruneDirectory(scene.path, {});
  assert.equal([...Deno.readDirSync(directory)].length, 1);
  using _ = shiftArrivals(() => -3_600_000);
  await pruneDirectory(scene.path, {});
  assert.deepEqual([...Deno.readDirSync(directory)], []);
});

Deno.test("a linked event waits for the rest of its file in via/, which may have the most hops", async () => {
  const via = Array.from({ length: MAX_HOPS }, generateIdentity);
  await using scene = await prepareCopy({ bell: { headers, via } });
  using _ = shiftArrivals(() => 0);
  scene.copy("events", "headers", "via");
  Deno.truncateSync(`${scene.path}/via/${listNames(scene.path)[0]}`, 5);
  const reading = take(scene.bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" }), 1);
  await awaitPolls("via");
  scene.copy("via");
  assert.deepEqual((await reading)[0].via, via);
});

for (
  const [when, end] of Object.entries<(bus: RawBus, file: string) => unknown>({
    "its event is removed": (_, file) => Deno.removeSync(file),
    "the bus closes": (bus) => bus.close(),
  })
) {
  Deno.test(`the wait for headers ends when ${when}`, async () => {
    await using scene = await prepareCopy({ bell: { headers } });
    using _ = shiftArrivals(() => 0);
    scene.copy("events");
    const reading = readTopics(scene.bus);
    await awaitPolls("headers");
    const ending = end(scene.bus, `${scene.path}/events/${listNames(scene.path)[0]}`);
    assert.deepEqual((await within(Promise.all([reading, ending]), "the end of the wait"))[0], []);
  });
}

Deno.test("an event without its headers causes no wait when its file seems to arrive in the future", async () => {
  await using scene = await prepareCopy({ bell: { headers } });
  using _ = shiftArrivals(() => 3_600_000);
  scene.copy("events");
  assert.deepEqual(await within(readTopics(scene.bus), "the event"), ["!bell"]);
});

Deno.test("an event waits for its headers when the file system records no time of birth", async () => {
  await using scene = await prepareCopy({ bell: { headers } });
  scene.copy("events");
  const { lstatSync } = Deno;
  using _ = replace("lstatSync", (path) => {
    const [info, now] = [lstatSync(path), new Date()];
    return info.isFile ? { ...info, birthtime: null, mtime: now, ctime: now } : info;
  });
  const reading = readTopics(scene.bus);
  await awaitPolls("headers");
  scene.copy("headers");
  assert.deepEqual(await reading, ["bell"]);
});

Deno.test("an event does not count as unreadable when too many files are open to read its headers", async () => {
  await using scene = await prepareCopy({ bell: { headers } });
  scene.copy("events", "headers");
  assert.deepEqual(await readTopics(scene.bus), ["bell"]);
  const { lstatSync } = Deno;
  using _ = replace("lstatSync", (path) => {
    if (`${path}`.includes("/headers/")) throw new Error("Too many open files (os error 24)");
    return lstatSync(path);
  });
  const reading = scene.bus.catalog.read({ id: listNames(scene.path)[0], time: "", topic: "bell" });
  await assert.rejects(reading, { name: /^(?!Unreadable)/, message: /too many open files/i });
});
