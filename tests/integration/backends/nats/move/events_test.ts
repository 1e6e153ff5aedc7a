/** The events of a bus that has moved to NATS, and the positions, keys and producers that refer to them. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../../lib/backends/nats/nats_bus.ts";
import type { RawBus, RawSubscribeOptions } from "../../../../../lib/core/bus/bus.ts";
import { REJECT_ON_LOSS, take, takeTexts } from "../../../../support/reading.ts";
import { FROM_BOTH, read, readAfter, testMove } from "./moving.ts";

const VIA = ["0123456789abcdef0123456789abcdef"];
const RETAIN = { retain: "true" };

/** Publishes an event with a date of its own, and has a directory number it before the next one. */
async function publishAt(bus: RawBus, day: number, topic: string, text: string, headers = {}) {
  const published = await bus.publish(topic, text, { time: toTime(day), via: VIA, headers });
  await read(bus, "none");
  return published;
}

function toTime(day: number): string {
  return new Date(Date.UTC(2020, 0, day)).toISOString();
}

async function listEvents(bus: RawBus) {
  const options = { ...REJECT_ON_LOSS, from: "start", until: "now", resumable: true, includeExpired: true } as const;
  return (await take(bus.subscribe(">", options), Infinity))
    .map((
      { time, originalTime, topic, headers, via, payload },
    ) => [time, originalTime, topic, headers, via, [...payload]]);
}

testMove("events keep their order, times, headers and buses, and the bus its identity", async (old, server) => {
  const before = await old.use(async (bus) => {
    await bus.publish("order.placed:42", new Uint8Array([0, 255]), { headers: { lang: "dé" } });
    await publishAt(bus, 1, "late", "copy");
    await bus.publish("empty", "");
    return [await bus.identity(), await listEvents(bus)];
  });
  assert.equal(await old.moveTo(server.url()), 3);
  await using bus = await NatsBus.open(server.url());
  assert.deepEqual([await bus.identity(), await listEvents(bus)], before);
}, FROM_BOTH);

testMove("questions about time and state get the answers of the old bus", async (old, server) => {
  const ask = async (bus: RawBus, before: string) => {
    const questions: RawSubscribeOptions[] = [
      { from: "latest" },
      { from: "retained" },
      { from: { since: toTime(3) } },
      { from: { since: toTime(30) } },
      { until: { before: toTime(3) } },
      { from: { last: 2, before } },
    ];
    const answers = await Promise.all(questions.map((options) => read(bus, ">", options)));
    return answers.map(({ texts }) => texts.sort().join(" "));
  };
  const { id, answers } = await old.use(async (bus) => {
    await publishAt(bus, 1, "door", "open");
    await publishAt(bus, 2, "lamp", "on", RETAIN);
    await publishAt(bus, 5, "temp", "newest", RETAIN);
    const { id } = await publishAt(bus, 4, "temp", "late", RETAIN);
    await publishAt(bus, 6, "lamp", "", RETAIN);
    await publishAt(bus, 7, "door", "expired", { "ttl-ms": "1000" });
    return { id, answers: await ask(bus, id) };
  });
  assert.deepEqual(answers, [" newest", "newest", " late newest", "", "on open", " late newest on"]);
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  assert.deepEqual(await ask(bus, id), answers);

  await using retained = bus.subscribe("temp", { ...REJECT_ON_LOSS, from: "retained" });
  assert.deepEqual(await takeTexts(retained, 1), ["newest"]);
  const { time } = await bus.publish("temp", "next");
  assert.deepEqual((await read(bus, ">", { from: { since: time } })).texts, ["next"]);
  assert.deepEqual((await read(bus, "temp", { from: "latest" })).texts, ["next"]);
}, FROM_BOTH);

testMove("each old position and id resumes with the events and gaps of the old bus", async (old, server) => {
  const expected = await old.use(async (bus) => {
    const starts = new Set<string>();
    const collectPositions = async () => {
      for (const from of ["start", "latest", { since: toTime(5) }, { last: 3 }] as const) {
        for (const position of (await read(bus, ">", { from })).positions) starts.add(position);
      }
    };
    const events = [[1, "a"], [6, "b"], [2, "c"], [7, "a"], [3, "b"], [8, "d"], [4, "c"], [9, "d"]] as const;
    for (const [day, topic] of events) starts.add((await publishAt(bus, day, topic, `${topic}${day}`)).id);
    await collectPositions();
    await bus.prune({ rules: [{ filter: "a", keep: 0 }, { filter: "d", keep: 1 }] });
    await publishAt(bus, 10, "c", "c10");
    await collectPositions();
    const cases = [...starts].flatMap((start) => [">", "a", "b"].map((filter) => ({ start, filter })));
    return await Array.fromAsync(
      cases,
      async (test) => ({ ...test, texts: await readAfter(bus, test.start, test.filter) }),
    );
  });
  assert(expected.some(({ texts }) => texts.includes("gap")));
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  for (const { start, filter, texts } of expected) {
    const resumed = await read(bus, filter, { from: { after: start } });
    assert.deepEqual({ start, filter, texts: resumed.texts }, { start, filter, texts });
    // A subscriber that stops again loses neither a gap nor its selection.
    const eventIndexes = [-1, ...texts.flatMap((text, at) => text === "gap" ? [] : at)];
    for (const [at, position] of resumed.positions.entries()) {
      assert.deepEqual(
        await readAfter(bus, position, filter),
        texts.slice(eventIndexes[at] + 1),
        `${start} ${position}`,
      );
    }
  }
}, FROM_BOTH);

testMove("a live subscriber resumes across many pages, and then has positions of the stream", async (old, server) => {
  const texts = Array.from({ length: 10_000 }, (_, at) => `${at}`);
  const { id, position } = await old.use(async (bus) => {
    const published = await Promise.all(texts.map((text, at) => bus.publish(at === 9000 ? "gone" : "n", text)));
    const { positions } = await read(bus, ">");
    await bus.prune({ filter: "gone", keep: 0 });
    return { id: published[4095].id, position: positions[4097] };
  });
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  assert.deepEqual(await readAfter(bus, id), texts.with(9000, "gap").slice(4096));
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: { after: position }, resumable: true });
  const live = await bus.publish("n", "live");
  assert.deepEqual(await takeTexts(events, 5903), [...texts.toSpliced(9000, 1).slice(4097), "live"]);
  assert(events.position?.startsWith(live.id));
});

testMove("an old position is checked against its epoch", async (old, server) => {
  const { positions: [, first] } = await old.use((bus) => bus.publish("n", "1").then(() => read(bus, ">")));
  await old.use((bus) => bus.publish("n", "2"));
  const starts = [first, first.replace(/\d+$/, "2"), "unknown.1"];
  const answers = [["2"], ["gap", "2"], ["gap", "1", "2"]];
  const ask = (bus: RawBus) => Promise.all(starts.map((start) => readAfter(bus, start)));
  assert.deepEqual(await old.use(ask), answers);
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  assert.deepEqual(await ask(bus), answers);
});

testMove("an old position has a gap only if the stream has since removed events after it", async (old, server) => {
  const { positions } = await old.use(async (bus) => {
    for (const text of ["1", "2", "3"]) await bus.publish("n", text);
    return await read(bus, ">");
  });
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  const ask = () => Promise.all(positions.slice(1).map((position) => readAfter(bus, position)));
  await bus.prune({ keep: 1 });
  assert.deepEqual(await ask(), [["gap", "3"], ["3"], []]);
  await bus.publish("n", "4");
  await bus.prune({ keep: 1 });
  assert.deepEqual(await ask(), [["gap", "4"], ["gap", "4"], ["4"]]);

  await server.administer(({ streams }) => streams.delete("ollie-moved"));
  await using later = await NatsBus.open(server.url());
  assert.deepEqual(await readAfter(later, positions[3]), ["gap", "4"]);
});

testMove("an event that stays behind is a gap, and its topic's earlier value stays replaced", async (old, server) => {
  const { id } = await old.use(async (bus) => {
    const first = await bus.publish("photo", "small", { headers: RETAIN });
    await bus.publish("photo", new Uint8Array(5000), { headers: RETAIN });
    await bus.publish("note", "text");
    return first;
  });
  await old.moveTo(server.url(), { force: true });
  await using bus = await NatsBus.open(server.url());
  assert.deepEqual(await readAfter(bus, id), ["gap", "text"]);
  assert.deepEqual(await readAfter(bus, id, "note"), ["text"]);
  for (const from of ["latest", "retained"] as const) assert.deepEqual((await read(bus, "photo", { from })).texts, []);
}, { ...FROM_BOTH, config: "max_payload: 4096" });

testMove("a repeated key and a producer's retry are not stored again", async (old, server) => {
  const firstSentAt = Date.now() - 600_000;
  const producer = (sequence: number) => ({ id: "tab", sequence, oldest: 0 });
  const due = "2200-01-01T00:00:00Z";
  const { scheduled } = await old.use(async (bus) => {
    await bus.publish("n", "keyed", { key: "k" });
    await bus.publish("n", "sent", { producer: producer(0) });
    return { scheduled: await bus.publish("n", "later", { due, producer: producer(1) }) };
  });
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  const [keyed, sent] = await take(bus.subscribe(">", { from: "start", until: "now" }), Infinity);
  const retry = (sequence: number, text: string, options = {}) =>
    bus.publish("n", text, { ...options, producer: { ...producer(sequence), firstSentAt } });
  assert.deepEqual(await bus.publish("n", "again", { key: "k" }), { id: keyed.id, time: keyed.time, duplicate: true });
  assert.deepEqual(await retry(0, "sent"), { id: sent.id, time: sent.time });
  assert.deepEqual(await retry(1, "later", { due }), scheduled);
  // The first attempt of this one is older than the duplicate window, and never reached the old bus.
  assert.deepEqual(await retry(2, "queued"), await retry(2, "queued"));
  await bus.publish("other", "same key", { key: "k" });
  assert.deepEqual((await read(bus, ">")).texts, ["keyed", "sent", "queued", "same key"]);
  assert.equal((await bus.later?.list())?.length, 1);
}, FROM_BOTH);

testMove("schedules keep their ids and keys, and those that fell due are published once", async (old, server) => {
  const listed = await old.use(async (bus) => {
    await bus.publish("reminder", "keyed", { due: "2200-01-01T00:00:00Z", key: "k", headers: { lang: "de" } });
    await bus.publish("reminder", "plain", { due: "2200-01-02T00:00:00Z" });
    await bus.publish("backup", "missed", { cron: "0 0 29 2 *", timeZone: "Europe/Berlin" });
    const listed = await bus.later?.list();
    await bus.publish("overdue", "overdue", { due: "2200-01-03T00:00:00Z", headers: RETAIN });
    return listed;
  });
  old.execute("UPDATE schedules SET due = '2020-02-28T23:00:00.000000000Z' WHERE topic != 'reminder'");
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  assert.deepEqual(await bus.later?.list(), listed);
  assert.deepEqual((await read(bus, ">")).texts.sort(), ["missed", "overdue"]);
  assert.deepEqual((await read(bus, ">", { from: "retained" })).texts, ["overdue"]);
  assert.deepEqual((await bus.later?.read(listed?.[1].id ?? ""))?.headers, { lang: "de" });
  assert.equal(await bus.later?.cancelKey("reminder", "k"), true);
  await bus.publish("backup", "missed", { cron: "0 0 29 2 *", timeZone: "Europe/Berlin" });
  assert.equal((await bus.later?.list())?.length, 2);
}, FROM_BOTH);

testMove("a schedule that publish would refuse moves, and keeps its times", async (old, server) => {
  await old.use((bus) => bus.publish("report", "missed", { cron: "@yearly", timeZone: "UTC" }));
  old.execute("UPDATE schedules SET cron = '15 10 12 1 ? *', zone = 'BST', due = '2020' || substr(due, 5)");
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  assert.deepEqual((await read(bus, ">")).texts, ["missed"]);
  const [{ time, timeZone }] = await bus.later?.list() ?? [];
  assert.deepEqual([time.slice("2020-01-".length), timeZone], ["01T06:10:15.000000000Z", "Asia/Dhaka"]);
}, FROM_BOTH);

testMove(
  "a user who may not read the archive can ask by time, and a retry of theirs is refused",
  async (old, server) => {
    const producer = { id: "tab", sequence: 0, oldest: 0, firstSentAt: Date.now() };
    await old.use(async (bus) => {
      await publishAt(bus, 1, "n", "old");
      await bus.publish("n", "sent", { producer });
    });
    const toUrl = (user: string) => server.url().replace("//", `//${user}:x@`);
    await old.moveTo(toUrl("mover"));
    await using bus = await NatsBus.open(toUrl("me"));
    assert.deepEqual((await read(bus, ">", { from: { since: toTime(2) } })).texts, ["sent"]);
    await assert.rejects(bus.publish("n", "sent", { producer }), { code: "unknown-outcome" });
  },
  {
    config: `authorization { users = [
    { user: mover, password: x, permissions: { publish: ["ollie.>", "$JS.>", "_ollie.>"], subscribe: "_INBOX.>" } },
    { user: me, password: x, permissions: { publish: { deny: "$JS.API.STREAM.MSG.GET.ollie-moved" } } }
  ] }`,
  },
);

testMove("after a return to the old bus, a position of NATS gets a gap and all events", async (old, server) => {
  await old.use((bus) => bus.publish("a", "old"));
  await old.moveTo(server.url());
  await using moved = await NatsBus.open(server.url());
  await moved.publish("a", "new");
  const [position] = (await read(moved, ">")).positions.toReversed();
  const fence = old.kind === "directory" ? ["/moved-to", "/tmp"] : ["-run/moved-to"];
  for (const suffix of fence) Deno.removeSync(old.path + suffix);
  assert.deepEqual(await old.use((bus) => readAfter(bus, position)), ["gap", "old"]);
}, FROM_BOTH);
