/** The stored events that a subscription to a stream returns: the last of each topic, and those of a period. */
import assert from "node:assert/strict";
import { parseEventId } from "../../../../lib/backends/nats/event_id.ts";
import { encodeHeaders, toMsgHdrs } from "../../../../lib/backends/nats/headers.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { StreamReplay } from "../../../../lib/backends/nats/stream/replay.ts";
import { compileFilters } from "../../../../lib/core/filter/filter.ts";
import { formatEpochMs, parseEpochMs } from "../../../../lib/platform/time/clock.ts";
import type { RawBus, RawEvent, RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import type { Published } from "../../../../mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { decodePayloads, REJECT_ON_LOSS, take, takeTexts } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" } as const;

/** Publishes events one after another. Each is given as `TOPIC=PAYLOAD`. */
async function publishAll(bus: RawBus, ...events: string[]): Promise<Published[]> {
  const published: Published[] = [];
  for (const event of events) {
    const [topic, payload] = event.split("=");
    published.push(await bus.publish(topic, payload));
  }
  return published;
}

/** Reads a subscription until it ends. */
async function readAll(
  bus: RawBus,
  filter: string | readonly string[],
  options: RawSubscribeOptions,
): Promise<RawEvent[]> {
  return await take(bus.subscribe(filter, { ...REJECT_ON_LOSS, ...options }), Infinity);
}

async function allTexts(
  bus: RawBus,
  filter: string | readonly string[],
  options: RawSubscribeOptions,
): Promise<(string | undefined)[]> {
  return decodePayloads(await readAll(bus, filter, options));
}

testOnNats(
  "a subscription from the latest events returns the last of each topic, then live ones",
  STREAM,
  async (bus) => {
    await publishAll(bus, "a=1", "b=2", "a=3", "c.d=4", "b=5", "a=6");
    const events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "latest" });
    await events.ready;
    await publishAll(bus, "b=7", "e=8");
    assert.deepEqual(await takeTexts(events, 5), ["4", "5", "6", "7", "8"]);
  },
);

testOnNats("the latest events match the filter, also if the subject matches more", STREAM, async (bus) => {
  await publishAll(bus, "n:1=1", "n.x=2", "n:2=3", "other=4", "n:1=5", "m=6", "a%b=7", "a%b=8");
  const latest = (filter: string | readonly string[]) => allTexts(bus, filter, { from: "latest", until: "now" });
  assert.deepEqual(await latest("n:*"), ["3", "5"]);
  assert.deepEqual(await latest("n:1"), ["5"]);
  assert.deepEqual(await latest("a%b"), ["8"]);
  assert.deepEqual(await latest(["m", "n:*", "*"]), ["2", "3", "4", "5", "6", "8"]);
  assert.deepEqual(await latest(["m", "other"]), ["4", "6"]);
  assert.deepEqual(await latest("none"), []);
  assert.deepEqual(await latest([]), []);
});

testOnNats(
  "a stream that keeps one event of each topic returns all latest events while others replace them",
  STREAM,
  async (bus, server) => {
    await server.administer(({ streams }) => {
      return streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_msgs_per_subject: 1 });
    });
    const topics = Array.from({ length: 10 }, (_, i) => `t.${i}`);
    await publishAll(bus, ...topics.map((topic) => `${topic}=`));
    let isDone = false;
    const publishing = (async () => {
      for (let i = 0; !isDone; i++) await bus.publish(topics[i * 7 % 10], "");
    })();
    try {
      for (let round = 0; round < 30; round++) {
        const events = await readAll(bus, ">", { from: "latest", until: "now" });
        assert.deepEqual(events.map(({ topic }) => topic).sort(), topics);
        // The stream may remove a live event before the subscription has received it.
        await using live = bus.subscribe(">", { from: "latest", onGap: () => {} });
        const sequences = (await take(live, 30)).map(parseSequence);
        assert.deepEqual(sequences, [...new Set(sequences)].sort((a, b) => a - b));
      }
    } finally {
      isDone = true;
      await publishing;
    }
  },
);

testOnNats(
  "no topic is missed if the server reports the end of the latest events too early",
  STREAM,
  async (bus) => {
    await publishAll(bus, "a=1", "b=2");
    const { read } = StreamReplay.prototype;
    StreamReplay.prototype.read = () => {
      StreamReplay.prototype.read = read;
      return Promise.resolve({ arrivals: [], messages: [], last: 0, isLast: true });
    };
    assert.deepEqual(await allTexts(bus, ">", { from: "latest", until: "now" }), ["1", "2"]);
  },
);

testOnNats(
  "a topic is not missed if its latest event is replaced twice while the subscription reads others",
  STREAM,
  async (bus, server) => {
    await server.administer(({ streams }) => {
      return streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_msgs_per_subject: 1 });
    });
    // The subscription reads ahead, so publish before it has read all.
    const others = Array.from({ length: 2100 }, (_, i) => `t.${i}`);
    await publishAll(bus, ...others.map((topic) => `${topic}=`), "last=1");
    await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "latest", until: "now" });
    const first = await take(events, 1);
    await publishAll(bus, "last=2", ...others.map((topic) => `${topic}=`), "last=3");
    const all = [...first, ...await take(events, Infinity)].map(({ topic }) => topic);
    assert.deepEqual(all.sort(), [...others, "last"].sort());
  },
);

testOnNats("the latest events are complete, however long they are", STREAM, async (bus) => {
  const topics = Array.from({ length: 300 }, (_, i) => `t.${i}`);
  await Promise.all(topics.map((topic, i) => bus.publish(topic, new Uint8Array(i % 100 === 7 ? 1_000_000 : 30_000))));
  const events = await readAll(bus, ">", { from: "latest", until: "now" });
  assert.deepEqual(events.map(({ topic }) => topic), topics);
});

testOnNats("a subscription to the latest events of an empty stream returns the first live one", STREAM, async (bus) => {
  assert.deepEqual(await allTexts(bus, ">", { from: "latest", until: "now" }), []);
  const events = bus.subscribe("a", { ...REJECT_ON_LOSS, from: "latest" });
  await events.ready;
  await publishAll(bus, "b=1", "a=2");
  assert.deepEqual(await takeTexts(events, 1), ["2"]);
});

testOnNats(
  "a subscription to the latest events gets one that comes just after it has found none",
  STREAM,
  async (bus) => {
    const { countPending } = StreamReplay.prototype;
    let publishing: Promise<unknown> | undefined;
    using _ = replaceMethod(StreamReplay.prototype, "countPending", async function (this: StreamReplay) {
      const count = await countPending.call(this);
      await (publishing ??= publishAll(bus, "a.1=1"));
      return count;
    });
    await using events = bus.subscribe("a.*", { ...REJECT_ON_LOSS, from: "latest" });
    await events.ready;
    await publishAll(bus, "a.2=2");
    assert.deepEqual(await takeTexts(events, 1), ["1"]);
  },
);

testOnNats("a replay with a wildcard returns all events after an event, among many topics", STREAM, async (bus) => {
  // NATS 2.9 then often counts too few events for the consumer.
  const topics = [...Array(200).keys(), 0, 200].map((number) => `lamp.${number}`);
  const published = await Promise.all(topics.map((topic) => bus.publish(topic, "")));
  for (let at = 0; at < topics.length; at += 5) {
    const events = await readAll(bus, "lamp.*", { from: { after: published[at].id }, until: "now" });
    assert.deepEqual(events.map(({ topic }) => topic), topics.slice(at + 1));
  }
});

testOnNats("a subscription since a time returns the events dated from it on, then live ones", STREAM, async (bus) => {
  const published = await publishAll(bus, "a=1", "b=2", "a=3", "a=4");
  const past = (filter: string, since: string) => allTexts(bus, filter, { from: { since }, until: "now" });
  assert.deepEqual(await past(">", published[0].time), ["1", "2", "3", "4"]);
  assert.deepEqual(await past(">", published[2].time), ["3", "4"]);
  assert.deepEqual(await past("a", published[1].time), ["3", "4"]);
  assert.deepEqual(await past("b", published[2].time), []);
  assert.deepEqual(await past(">", "1970-01-01T00:00Z"), ["1", "2", "3", "4"]);
  assert.deepEqual(await past(">", "2970-01-01T00:00Z"), []);
  const live = ["a", "none"].map((filter) => {
    return bus.subscribe([filter, "live"], { ...REJECT_ON_LOSS, from: { since: published[3].time } });
  });
  await Promise.all(live.map(({ ready }) => ready));
  await publishAll(bus, "live=5");
  assert.deepEqual(await takeTexts(live[0], 2), ["4", "5"]);
  assert.deepEqual(await takeTexts(live[1], 1), ["5"]);
});

testOnNats("events since a time are found even if the server's clock is behind", STREAM, async (bus, server) => {
  await bus.identity();
  const nats = await server.connect();
  const getTime = (i: number) => formatEpochMs(Date.now() + 3_600_000 + i * 1000);
  const times = Array.from({ length: 3000 }, (_, i) => getTime(i));
  for (const time of times) nats.publish("ollie.a", time, { headers: toMsgHdrs(encodeHeaders(`${time}-x`, {})) });
  await nats.flush();
  await nats.close();
  // The server stores them a moment after it has received them.
  await server.administer(({ streams }) => {
    return until("the stored events", async () => (await streams.info("EVENTS")).state.messages === times.length);
  });
  assert.deepEqual(await allTexts(bus, "a", { from: { since: times[500] }, until: "now" }), times.slice(500));
});

testOnNats("a subscription until now ends after the stored events while others are published", STREAM, async (bus) => {
  await publishAll(bus, "a=1", "a=2", "b=3");
  let isDone = false;
  let count = 0;
  const publishing = (async () => {
    while (!isDone) await Promise.all(Array.from({ length: 100 }, () => bus.publish("a", `later ${++count}`)));
  })();
  await until("the first of these events", () => count > 1000);
  const stored = await readAll(bus, "a", { from: "start", until: "now" });
  const none = await readAll(bus, "none", { from: "start", until: "now" });
  const last = await readAll(bus, "b", { from: { last: 5 }, until: "now" });
  const now = await readAll(bus, ">", { until: "now" });
  isDone = true;
  await publishing;
  assert.deepEqual(decodePayloads(stored.slice(0, 3)), ["1", "2", "later 1"]);
  assert(stored.length < count, `${stored.length} of ${count}`);
  assert.deepEqual([none, decodePayloads(last), now], [[], ["3"], []]);
});

testOnNats("a subscription until a time in the past ends after the events dated before it", STREAM, async (bus) => {
  const published = await publishAll(bus, "a=1", "b=2", "a=3", "a=4");
  const before = (before: string, from: RawSubscribeOptions["from"] = "start") => {
    return allTexts(bus, "a", { from, until: { before } });
  };
  assert.deepEqual(await before(published[3].time), ["1", "3"]);
  assert.deepEqual(await before(published[2].time), ["1"]);
  assert.deepEqual(await before(published[3].time, { since: published[1].time }), ["3"]);
  assert.deepEqual(await before("1970-01-01T00:00Z"), []);
});

testOnNats("a subscription until a time in the future ends then", STREAM, async (bus) => {
  const before = formatEpochMs(Date.now() + 500);
  const events = bus.subscribe("a", { ...REJECT_ON_LOSS, until: { before } });
  await events.ready;
  await publishAll(bus, "a=1", "b=2", "a=3");
  const all = await take(events, Infinity);
  assert.deepEqual(decodePayloads(all.filter(({ time }) => time < before)), decodePayloads(all));
  assert.deepEqual(decodePayloads(all), ["1", "3"].slice(0, all.length));
  assert(Date.now() >= parseEpochMs(before));
});

testOnNats("a cursor returns the events since the last run, and ends", STREAM, async (bus) => {
  using directory = temporaryDirectory();
  const [first] = await publishAll(bus, "a=1", "b=2");
  const run = (filter: string, from?: RawSubscribeOptions["from"]) => {
    return allTexts(bus, filter, { cursor: `${directory.path}/${filter}`, from, until: "now" });
  };
  assert.deepEqual(await run("a"), ["1"]);
  assert.deepEqual(await run("c", { since: first.time }), []);
  assert.deepEqual(await run("b", { since: "2970-01-01T00:00Z" }), []);
  assert.deepEqual(await run("a"), []);
  await publishAll(bus, "a=3", "c=4", "b=5", "a=6");
  for (const [filter, expected] of [["a", ["3", "6"]], ["c", ["4"]], ["b", ["5"]]] as const) {
    assert.deepEqual(await run(filter), expected, filter);
    assert.deepEqual(await run(filter), [], filter);
  }
});

testOnNats(
  "a cursor returns unacknowledged events again, even if later ones were acknowledged",
  STREAM,
  async (bus) => {
    using directory = temporaryDirectory();
    const cursor = `${directory.path}/cursor`;
    await publishAll(bus, "a=1", "a=2", "b=3", "a=4", "a=5");
    const run = async (expected: readonly string[], ...handled: readonly string[]) => {
      await using subscription = bus.subscribe("a", { ...REJECT_ON_LOSS, cursor, ack: "manual", until: "now" });
      const events = await take(subscription, Infinity);
      assert.deepEqual(decodePayloads(events), expected);
      for (const event of events) if (handled.includes(event.text())) await event.ack();
    };
    await run(["1", "2", "4", "5"], "2", "5");
    await run(["1", "4"], "4");
    await publishAll(bus, "a=6");
    await run(["1", "6"], "1", "6");
    await run([]);
  },
);

/** An event of a stream, and the sequence of the next one of its topic. */
interface Stored {
  readonly event: RawEvent;
  next: number;
}

const parseSequence = ({ id }: { readonly id: string }) => parseEventId(id).sequence;

/** Returns the events of a stream that match a filter. */
function buildModel(all: readonly RawEvent[], filter: string): Stored[] {
  const matches = compileFilters([filter]);
  const last = new Map<string, Stored>();
  return all.filter(({ topic }) => matches(topic)).map((event) => {
    const stored = { event, next: Infinity };
    const before = last.get(event.topic);
    if (before !== undefined) before.next = parseSequence(event);
    last.set(event.topic, stored);
    return stored;
  });
}

/**
 * Publishes on two buses while a function runs, then returns all events. The function receives the last sequence that
 * is known to be stored.
 */
async function whilePublishing(
  [bus, other]: readonly [RawBus, RawBus],
  run: (stored: () => number) => Promise<void>,
): Promise<RawEvent[]> {
  let isDone = false;
  let stored = 0;
  const publish = async (on: RawBus) => {
    for (let i = 0; !isDone; i++) {
      const topic = i % 100 === 99 ? "n:3" : ["n:1", "n:2", "n.x", "m"][i % 4];
      stored = Math.max(stored, parseSequence(await on.publish(topic, "")));
    }
  };
  const publishing = Promise.all([publish(bus), publish(other)]);
  try {
    await run(() => stored);
  } finally {
    isDone = true;
    await within(publishing, "the publishers");
  }
  return await readAll(bus, ">", { from: "start", until: "now" });
}

/**
 * Tests a property on each filter several times while two buses publish. Compares the received events with all
 * published ones.
 */
function testProperty<Read>(
  name: string,
  read: (bus: RawBus, filter: string, stored: number) => Promise<Read>,
  check: (model: readonly Stored[], read: Read) => void,
): void {
  testOnNats(`property: while two publish, ${name}`, STREAM, async (bus, server) => {
    await using other = new NatsBus(server.url(), STREAM);
    const results: { readonly filter: string; readonly result: Read }[] = [];
    const all = await whilePublishing([bus, other], async (stored) => {
      for (let round = 0; round < 20; round++) {
        for (const filter of [">", "n:*", "n:1"]) results.push({ filter, result: await read(bus, filter, stored()) });
      }
    });
    for (const { filter, result } of results) check(buildModel(all, filter), result);
  });
}

async function readSome(bus: RawBus, filter: string, from: RawSubscribeOptions["from"]): Promise<RawEvent[]> {
  await using subscription = bus.subscribe(filter, { ...REJECT_ON_LOSS, from });
  return await take(subscription, 30);
}

testProperty(
  "a subscription to the latest events until now returns one of each topic, the last one at that time",
  async (bus, filter, stored) => ({ stored, events: await readAll(bus, filter, { from: "latest", until: "now" }) }),
  (model, { stored, events }) => {
    const topics = model.filter(({ event }) => parseSequence(event) <= stored).map(({ event }) => event.topic);
    const found = new Set(events.map(({ topic }) => topic));
    assert.equal(found.size, events.length);
    assert.deepEqual(topics.filter((topic) => !found.has(topic)), []);
    const next = new Map(model.map(({ event, next }) => [event.id, next]));
    for (const event of events) assert((next.get(event.id) ?? 0) > stored, event.id);
  },
);

testProperty(
  "live events follow the latest ones without a missing or repeated event",
  (bus, filter) => readSome(bus, filter, "latest"),
  (model, events) => {
    const ids = new Set(events.map(({ id }) => id));
    const before = model.slice(0, model.findLastIndex(({ event }) => ids.has(event.id)) + 1);
    // Each event that was left out had a successor when the last events were selected. So the selection was not made
    // before the latest of these successors.
    const moment = Math.max(0, ...before.filter(({ event }) => !ids.has(event.id)).map(({ next }) => next));
    const expected = before.filter(({ event, next }) => next > moment || parseSequence(event) > moment);
    assert.deepEqual(events.map(({ id }) => id), expected.map(({ event }) => event.id));
  },
);

testProperty(
  "after the events since a time, live events follow, and none is missing or repeated",
  async (bus, filter, stored) => {
    const since = formatEpochMs(Date.now() - 50);
    return { since, stored, events: await readSome(bus, filter, { since }) };
  },
  (model, { since, stored, events }) => {
    // On a busy machine, the server may store an event only 50 ms after its date. A subscription that has begun by then
    // returns the event as a live one.
    const live = Math.min(...events.filter(({ time }) => time < since).map(parseSequence));
    assert(live > stored, `${live} was stored before the subscription began`);
    const expected = model.filter(({ event }) => event.time >= since || parseSequence(event) >= live);
    assert.deepEqual(events.map(({ id }) => id), expected.slice(0, events.length).map(({ event }) => event.id));
  },
);
