/**
 * Stored and live events on every backend that keeps events. Each case runs on each bus, and the cases of a bus share
 * its server.
 */
import assert from "node:assert/strict";
import type { Published, RawBus, RawPublishOptions, RawSubscribeOptions, RawSubscription } from "../core/bus/bus.ts";
import { readHistoryPage } from "../servers/shared/history.ts";
import { type Backend, testOn } from "./backend.ts";
import { within } from "./support/deadline.ts";
import { awaitReady, REJECT_ON_LOSS, take, takeTexts } from "./support/reading.ts";

/** The events of a case, in their order: the last part of the topic, and the payload. */
const HISTORY = ["red 1", "blue 2", "blue 3", "red 4", "red 5"].map((event) => event.split(" "));

const ORIGINAL_TIME = "2026-05-08T12:34:56.123456789Z";

/** Returns the options of an imported line with an id. */
function toCopy(id: string): RawPublishOptions {
  return { time: ORIGINAL_TIME, headers: { "copy-of": `${ORIGINAL_TIME} - ${id}` } };
}

/** Where a subscription begins, and which events of the history it returns then. */
interface Period {
  readonly from: (history: readonly Published[]) => RawSubscribeOptions["from"];
  readonly events: string;
  /** Whether a subscription that begins later returns other stored events. */
  readonly isMoving?: boolean;
}

const PERIODS: readonly (Period & { readonly name: string })[] = [
  { name: "from the start", from: () => "start", events: "1 2 3 4 5" },
  { name: "from the last event of each topic", from: () => "latest", events: "3 5", isMoving: true },
  { name: "from the last two events", from: () => ({ last: 2 }), events: "4 5", isMoving: true },
  { name: "from more last events than there are", from: () => ({ last: 9 }), events: "1 2 3 4 5", isMoving: true },
  { name: "from two events before an event", from: ([, , , { id }]) => ({ last: 2, before: id }), events: "2 3 4 5" },
  { name: "from before the first event", from: ([{ id }]) => ({ last: 2, before: id }), events: "1 2 3 4 5" },
  { name: "from a time", from: ([, , third]) => ({ since: third.time }), events: "3 4 5" },
  { name: "after an event", from: ([, second]) => ({ after: second.id }), events: "3 4 5" },
];

/** Publishes the stored events under a topic. */
async function publishHistory(bus: RawBus, topic: string): Promise<Published[]> {
  const history: Published[] = [];
  for (const [color, payload] of HISTORY) history.push(await bus.publish(`${topic}.${color}`, payload));
  return history;
}

/** Also waits until the events have arrived. A subscription from now may get those that are still on their way. */
async function publishAndAwaitHistory(bus: RawBus, topic: string): Promise<Published[]> {
  await using events = await awaitReady(bus.subscribe(`${topic}.*`));
  const history = await publishHistory(bus, topic);
  await take(events, history.length);
  return history;
}

/** Returns the payloads of all events until the subscription ends. */
async function readAllTexts(bus: RawBus, filter: string, options: RawSubscribeOptions): Promise<string> {
  await using events = bus.subscribe(filter, options);
  return (await takeTexts(events, Infinity)).join(" ");
}

/** Sets this process's clock back, until the result is disposed of. */
function setClockBack(milliseconds: number): Disposable {
  const { now } = Date;
  Date.now = () => now() - milliseconds;
  return { [Symbol.dispose]: () => void (Date.now = now) };
}

/** Tests one case on a bus, with events under a topic of its own. */
type Case = (bus: RawBus, topic: string) => Promise<void>;

/** Returns a case with a period that ends. */
function createBoundedCase(
  period: Period,
  until: (history: readonly Published[]) => RawSubscribeOptions["until"],
): Case {
  return async (bus, topic) => {
    const history = await publishHistory(bus, topic);
    const options = { from: period.from(history), until: until(history) };
    assert.equal(await readAllTexts(bus, `${topic}.*`, options), period.events);
    assert.equal(await readAllTexts(bus, `${topic}.none`, options), "");
  };
}

/**
 * Returns a case with a period that continues with live events. The case publishes some of them before the subscription
 * has begun, and some after.
 */
function createLiveCase({ from, events, isMoving = false }: Period): Case {
  return async (bus, topic) => {
    await using subscription = bus.subscribe(`${topic}.*`, { from: from(await publishHistory(bus, topic)) });
    const publishing = (async () => {
      for (let number = 6; number <= 30; number++) await bus.publish(`${topic}.red`, String(number));
    })();
    const received: number[] = [];
    while (received.at(-1) !== 30) received.push(...(await takeTexts(subscription, 1)).map(Number));
    await publishing;
    const live = received.filter((number) => number > 5);
    assert.deepEqual(live, Array.from(live, (_, at) => 31 - live.length + at));
    if (isMoving) return;
    assert.equal(live.length, 25);
    assert.equal(received.slice(0, -25).join(" "), events);
  };
}

/** Returns a case that resumes at the position where the subscription begins, and at the one after each event. */
function createResumeCase({ from, events }: Period, publish = publishHistory): Case {
  return async (bus, topic) => {
    const filter = `${topic}.*`;
    const start = from(await publish(bus, topic));
    await using subscription = bus.subscribe(filter, { ...REJECT_ON_LOSS, from: start, resumable: true });
    await subscription.ready;
    const positions = [subscription.position];
    const expected = `${events} 6 7`.trim().split(" ");
    for (const payload of expected) {
      if (Number(payload) > HISTORY.length) await bus.publish(`${topic}.red`, payload);
      assert.deepEqual(await takeTexts(subscription, 1), [payload]);
      positions.push(subscription.position);
    }
    // On a stream, a position does not show that the subscriber wants only the latest events.
    const first = start === "latest" && positions[0] === undefined ? events.split(" ").length : 0;
    for (const [count, after] of Array.from(positions.entries()).slice(first)) {
      assert(after !== undefined && /^\S{1,99}$/.test(after) && !after.includes(topic), after);
      const rest = await readAllTexts(bus, filter, { ...REJECT_ON_LOSS, from: { after }, until: "now" });
      assert.equal(rest, expected.slice(count).join(" "), `after ${count} events`);
    }
  };
}

const CASES: Readonly<Record<string, Case>> = {
  ...Object.fromEntries(PERIODS.flatMap((period) => [
    [`${period.name}, until now`, createBoundedCase(period, () => "now")],
    [`${period.name}, then live events`, createLiveCase(period)],
    [`${period.name}, resumed at each position`, createResumeCase(period)],
  ])),
  "from now, resumed at each position": createResumeCase({ from: () => "now", events: "" }, publishAndAwaitHistory),
  "from the start, until before an event": createBoundedCase(
    { from: () => "start", events: "1 2 3" },
    ([, , , fourth]) => ({ before: fourth.time }),
  ),
  "from the earliest time, until now": createBoundedCase(
    { from: () => ({ since: "1970-01-01T00:00Z" }), events: "1 2 3 4 5" },
    () => "now",
  ),
  "from a time, until before an event": createBoundedCase(
    { from: ([, second]) => ({ since: second.time }), events: "2 3" },
    ([, , , fourth]) => ({ before: fourth.time }),
  ),
  "the last two events before an event": createBoundedCase(
    { from: () => ({ last: 2 }), events: "2 3" },
    ([, , , fourth]) => ({ before: fourth.time }),
  ),
  "the last two events before both an id and an earlier time": createBoundedCase(
    { from: ([, , , , fifth]) => ({ last: 2, before: fifth.id }), events: "1 2" },
    ([, , third]) => ({ before: third.time }),
  ),
  "an error for the latest or the retained events until a time": async (bus, topic) => {
    const [, , { time: before }] = await publishHistory(bus, topic);
    for (const from of ["latest", "retained"] as const) {
      await assert.rejects(readAllTexts(bus, `${topic}.*`, { from, until: { before } }), { code: "invalid" });
    }
  },
  "the last two events before an event, for a subscriber whose clock is behind": async (bus, topic) => {
    const [, , , fourth] = await publishHistory(bus, topic);
    using _ = setClockBack(300);
    assert.equal(await readAllTexts(bus, `${topic}.*`, { from: { last: 2 }, until: { before: fourth.time } }), "2 3");
  },
  "the page before each event, also before one of another topic": async (bus, topic) => {
    const ids = (await publishHistory(bus, topic)).map(({ id }) => id);
    const query = { filters: [`${topic}.red`], limit: 2, mayReceive: () => true, signal: new AbortController().signal };
    const pages = [];
    for (const before of [...ids, undefined]) {
      const { events, hasMore } = await readHistoryPage(bus, { ...query, before });
      pages.push((hasMore ? "more " : "") + events.map(({ id }) => ids.indexOf(id) + 1).join(" "));
    }
    assert.deepEqual(pages, ["", "1", "1", "1", "1 4", "more 4 5"]);
  },
  "from the start, until a time to come": createBoundedCase(
    { from: () => "start", events: "1 2 3 4 5" },
    () => ({ before: new Date(Date.now() + 200).toISOString() }),
  ),
  "from the start, until a time to come, if the clocks of the platform differ by a millisecond": async (bus, topic) => {
    await publishHistory(bus, topic);
    using _ = setClockBack(-1);
    const before = new Date(Date.now() + 200).toISOString().replace("Z", "999999Z");
    assert.equal(await readAllTexts(bus, `${topic}.*`, { from: "start", until: { before } }), "1 2 3 4 5");
  },
  "a call of onIdle when the subscription has caught up": async (bus, topic) => {
    await publishHistory(bus, topic);
    const idle = Promise.withResolvers<void>();
    const onIdle = (): unknown => events.caughtUp !== false && idle.resolve();
    await using events: RawSubscription = bus.subscribe(`${topic}.none`, { from: "start", onIdle });
    events.next();
    await within(idle.promise, "the call");
  },
  "the last event of a topic once, for a filter that is given twice": async (bus, topic) => {
    await bus.publish(topic, "1");
    await using events = bus.subscribe([topic, topic], { from: "latest", until: "now" });
    assert.deepEqual(await takeTexts(events, Infinity), ["1"]);
  },
  "the last event of a burst first, beside another live subscription": async (bus, topic) => {
    await using _other = await awaitReady(bus.subscribe(`${topic}.none`));
    await Promise.all(Array.from({ length: 200 }, (_, index) => bus.publish(topic, String(index + 1))));
    await using events = bus.subscribe(topic, { from: "latest" });
    assert.deepEqual(await takeTexts(events, 1), ["200"]);
  },
  "as many last events as requested, among copies of one time": async (bus, topic) => {
    for (const name of ["c", "b", "a"]) {
      await bus.publish(`${topic}.${name}`, "1", toCopy("plain"));
      assert.equal(await readAllTexts(bus, `${topic}.*`, { from: { last: 1 }, until: "now" }), "1");
    }
    assert.equal(await readAllTexts(bus, `${topic}.*`, { from: { last: 3 }, until: "now" }), "1 1 1");
  },
  "headers with other letters than English ones": async (bus, topic) => {
    const headers = { "content-type": "text/plain", title: "Grüße, 世界 🌍" };
    await bus.publish(topic, "1", { headers });
    await using events = bus.subscribe(topic, { from: "start" });
    const [stored] = await take(events, 1);
    await bus.publish(topic, "2", { headers });
    const [live] = await take(events, 1);
    assert.deepEqual([stored.headers, live.headers], [headers, headers]);
  },
  "the time of the original of a copy": async (bus, topic) => {
    await bus.publish(topic, "1", { time: ORIGINAL_TIME });
    await using events = bus.subscribe(topic, { from: "start" });
    const [copy] = await take(events, 1);
    assert.equal(copy.originalTime ?? copy.time, ORIGINAL_TIME);
  },
  "a late event, live and after the position of a newer one": async (bus, topic) => {
    await using events = await awaitReady(bus.subscribe(topic, { resumable: true }));
    await bus.publish(topic, "new");
    assert.deepEqual(await takeTexts(events, 1), ["new"]);
    const after = events.position ?? assert.fail("no position");
    await bus.publish(topic, "late", { time: ORIGINAL_TIME });
    assert.deepEqual(await takeTexts(events, 1), ["late"]);
    assert.equal(await readAllTexts(bus, topic, { from: { after }, until: "now" }), "late");
  },
  "equal copies with three idempotency keys": async (bus, topic) => {
    const publish = (id: number) => bus.publish(topic, "1", { time: ORIGINAL_TIME, key: `${topic}/${id}` });
    const published = await Promise.all([1, 2, 3].map(publish));
    assert.deepEqual(
      await Promise.all([1, 2, 3].map(publish)),
      published.map((first) => ({ ...first, duplicate: true })),
    );
    assert.equal(await readAllTexts(bus, topic, { from: "start", until: "now" }), "1 1 1");
  },
  "copies of three times with one idempotency key": async (bus, topic) => {
    const publish = (day: number) => bus.publish(topic, "1", { time: `2020-01-0${day}T00:00Z`, key: topic });
    const first = { ...await publish(1), duplicate: true };
    assert.deepEqual([await publish(2), await publish(3)], [first, first]);
    assert.equal(await readAllTexts(bus, topic, { from: "start", until: "now" }), "1");
  },
  "one copy for each origin, whatever their payloads": async (bus, topic) => {
    const ids = ["1", "2", "1", "plain", "plain", "2"];
    for (const [at, id] of ids.entries()) {
      const { duplicate = false } = await bus.publish(topic, id === "plain" ? `${at}` : "1", toCopy(id));
      assert.equal(duplicate, ids.indexOf(id) < at);
    }
    assert.equal(await readAllTexts(bus, topic, { from: "start", until: "now" }), "1 1 3");
  },
  "a new event for the headers of a copy, without its time": async (bus, topic) => {
    const { headers } = toCopy("1");
    for (const options of [toCopy("1"), { headers }, { headers }]) await bus.publish(topic, "1", options);
    await using events = bus.subscribe(topic, { from: "start", until: "now" });
    assert.deepEqual((await take(events, Infinity)).map(({ headers }) => headers !== undefined), [true, false, false]);
  },
  "equal events with a time that are not copies": async (bus, topic) => {
    const publish = (headers?: Record<string, string>) => bus.publish(topic, "1", { time: ORIGINAL_TIME, headers });
    const published = [await publish(), ...await Promise.all([publish(), publish({ a: "b" }), publish()])];
    assert.equal(await readAllTexts(bus, topic, { from: "start", until: "now" }), "1 1 1 1");
    assert.equal(new Set(published.map(({ id }) => id)).size, 4);
  },
  "each event since a time, and none twice in three runs with one cursor": async (bus, topic) => {
    let text: string | undefined;
    const cursor = { load: () => text, save: (saved: string) => void (text = saved) };
    const [, , { time: since }] = await publishHistory(bus, topic);
    const run = () => readAllTexts(bus, `${topic}.*`, { cursor, from: { since }, until: "now" });
    const runs = [await run()];
    await bus.publish(`${topic}.red`, "6");
    runs.push(await run(), await run());
    assert.deepEqual(runs, ["3 4 5", "6", ""]);
  },
  "each stored event once, with a cursor that began before the first one": async (bus, topic) => {
    let text: string | undefined;
    const cursor = { load: () => text, save: (saved: string) => void (text = saved) };
    const run = () =>
      readAllTexts(bus, `${topic}.*`, { cursor, from: { since: new Date().toISOString() }, until: "now" });
    const runs = [await run()];
    await publishHistory(bus, topic);
    runs.push(await run(), await run());
    assert.deepEqual(runs, ["", "1 2 3 4 5", ""]);
  },
};

/** Tests the stored events of a backend. */
export function testPeriods(backend: Backend): void {
  testOn(backend, "a subscription returns the events of a period", async (bus) => {
    for (const [number, [name, run]] of Object.entries(CASES).entries()) {
      await run(bus, `case${number}`).catch((cause) => Promise.reject(new Error(`failed: ${name}`, { cause })));
    }
  });
}
