/** The subscriptions that a backend gets from `LogSubscriptions`, on a log whose tail and reads a test controls. */
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { setImmediate } from "node:timers/promises";
import type {
  Entry,
  Log,
  LogQuery,
  LogStart,
  Page,
  RawSubscribeOptions,
  RawSubscription,
} from "../../../../lib/backends/mod.ts";
import { LogSubscriptions, RawEvent, type TailListener, Tails } from "../../../../lib/backends/mod.ts";
import { getCeiling } from "../../../../lib/platform/runtime/memory_ceilings.ts";
import { GapError, UnreadableEventError } from "../../../../mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { awaitReady, REJECT_ON_LOSS, take } from "../../../support/reading.ts";

const MIB = 1024 * 1024;

function toKey(offset: number): { id: string; time: string } {
  return { id: `${offset}`, time: `2026-05-08T12:00:00.${`${offset}`.padStart(9, "0")}Z` };
}

/** A log in an array. An offset is the number of entries before it, and an event's id is the offset after it. */
class ScriptedLog implements Disposable {
  /** The arguments of each scan that had entries to read. */
  readonly scans: [after: number, end: number, hadEvents: boolean][] = [];
  /** The running tails, each with the filters that it follows. */
  readonly tails = new Map<TailListener<number>, readonly string[]>();
  /** Rejecting it ends the tails. */
  readonly failure = Promise.withResolvers<void>();
  /** A new tail and each scan wait for this. */
  gate: Promise<void> | undefined;
  load: Log<number>["load"];
  locate: ((head: number) => Promise<LogStart<number>>) | undefined;
  /** The entries of a page, and the memory that a scan reserves for it. */
  pageSize = { entries: Infinity, bytes: 1 };
  /** The fraction of a full page that each read was granted. */
  readonly grants: number[] = [];
  openScans = 0;
  endedSubscriptions = 0;
  readonly #entries: Entry<number>[] = [];
  readonly #subscriptions = new LogSubscriptions();
  readonly #tails: Tails<number>;
  #reported = 0;

  constructor({ filtersAtServer = false } = {}) {
    this.#tails = new Tails(async (listener, signal, filters) => {
      await this.gate;
      this.tails.set(listener, filters);
      signal.addEventListener("abort", () => this.tails.delete(listener));
      listener.start(this.#reported);
      await this.failure.promise;
    }, { filtersAtServer });
  }

  /** Stores events, of which the tails know nothing yet. */
  store(count: number, payload = new Uint8Array(0)): void {
    for (let i = 0; i < count; i++) this.add((key) => new RawEvent({ ...key, topic: "n", payload }));
  }

  /** Stores references to events, one for each topic. */
  storeReferences(...topics: (string | undefined)[]): void {
    for (const topic of topics) this.add((key) => ({ ...key, topic, isRemoved: false }));
  }

  add(createContent: (key: ReturnType<typeof toKey>) => Entry<number>["content"]): void {
    const offset = this.#entries.length + 1;
    this.#entries.push({ offset, content: createContent(toKey(offset)) });
  }

  /** Gives the tails the entries up to an offset. */
  report(reached = this.#entries.length): void {
    this.#append({ entries: this.#entries.slice(this.#reported, reached), reached });
  }

  /** Gives the tails a gap in place of the entries that they lack. A scan still finds these entries. */
  reportGap(): void {
    const reached = this.#entries.length;
    const content = new GapError("log", { after: undefined, until: toKey(reached) });
    this.#append({ entries: [{ offset: reached, content }], reached });
  }

  #append(page: Page<number>): void {
    this.#reported = page.reached;
    for (const tail of this.tails.keys()) tail.append(page);
  }

  publish(count: number, payload?: Uint8Array<ArrayBuffer>): void {
    this.store(count, payload);
    this.report();
  }

  subscribe(options: RawSubscribeOptions = {}, filters = [">"]): RawSubscription {
    const { from } = options;
    const after = from === "start" ? 0 : typeof from === "object" && "after" in from ? Number(from.after) : undefined;
    return this.#subscriptions.add<number>({
      filters,
      options: { ...REJECT_ON_LOSS, ...options },
      onEnd: () => this.endedSubscriptions++,
      open: (query) => ({
        name: "log",
        tails: this.#tails,
        compare: (a, b) => a - b,
        format: String,
        head: () => Promise.resolve(this.#entries.length),
        locate: this.locate ?? ((head) => Promise.resolve({ after: after ?? head })),
        scan: (...range) => this.#scan(query, ...range),
        load: this.load,
      }),
    });
  }

  /** Subscribes, and waits until the subscription takes its events from the tail. */
  async follow(options?: RawSubscribeOptions): Promise<RawSubscription> {
    const subscription = await awaitReady(this.subscribe(options));
    await setImmediate();
    return subscription;
  }

  async *#scan(query: LogQuery, after: number, end: number, hadEvents: boolean): AsyncIterable<Page<number>> {
    if (after >= end) return;
    this.scans.push([after, end, hadEvents]);
    this.openScans++;
    try {
      await this.gate;
      for (; after < end; after += this.pageSize.entries) {
        const reached = Math.min(end, after + this.pageSize.entries);
        this.grants.push(query.reservePage(this.pageSize.bytes));
        yield { entries: this.#entries.slice(after, reached), reached };
      }
    } finally {
      this.openScans--;
    }
  }

  [Symbol.dispose](): void {
    this.#subscriptions.cancelAll();
  }
}

async function takeIds(subscription: RawSubscription, count: number): Promise<number[]> {
  return (await take(subscription, count)).map(({ id }) => Number(id));
}

Deno.test("a subscription is ready only once its tail has started, and begins where the tail does", async () => {
  using log = new ScriptedLog();
  log.publish(2);
  const gate = Promise.withResolvers<void>();
  log.gate = gate.promise;
  const events = log.subscribe();
  assert.equal(await Promise.race([events.ready, setImmediate("pending")]), "pending");
  gate.resolve();
  await within(events.ready, "readiness");
  assert.equal(events.position, "2");
  log.publish(1);
  assert.deepEqual(await takeIds(events, 1), [3]);
});

Deno.test("a subscriber that keeps up never reads the log, also with an event above the queue's limit", async () => {
  using log = new ScriptedLog();
  const events = await log.follow();
  for (let id = 1; id < 10; id += 3) {
    log.publish(3, new Uint8Array(MIB));
    assert.deepEqual(await takeIds(events, 3), [id, id + 1, id + 2]);
  }
  log.publish(1, new Uint8Array(5 * MIB));
  assert.deepEqual([await takeIds(events, 1), events.position, log.scans], [[10], "10", []]);
});

Deno.test("a subscriber that falls behind reads the log from its position, then live events again", async () => {
  using log = new ScriptedLog();
  const events = await log.follow();
  log.publish(1);
  await take(events, 1);
  log.publish(5, new Uint8Array(MIB));
  assert.deepEqual([events.position, events.unreadTime], ["1", toKey(2).time]);
  assert.deepEqual(await takeIds(events, 5), [2, 3, 4, 5, 6]);
  log.publish(1);
  assert.deepEqual(await takeIds(events, 1), [7]);
  assert.deepEqual([log.scans, events.position, events.unreadTime], [[[1, 6, true]], "7", undefined]);
});

for (const [amount, bytes, rescans] of [["few", 0, []], ["too many", 2 * MIB, [[2, 5, true]]]] as const) {
  Deno.test(`a subscriber receives live events after the stored ones when ${amount} come during a read`, async () => {
    using log = new ScriptedLog();
    await log.follow();
    log.publish(2);
    const gate = Promise.withResolvers<void>();
    log.gate = gate.promise;
    const events = await log.follow({ from: "start" });
    log.publish(3, new Uint8Array(bytes));
    gate.resolve();
    for (const id of [1, 2, 3, 4, 5]) assert.deepEqual([await takeIds(events, 1), events.position], [[id], `${id}`]);
    assert.deepEqual(log.scans, [[0, 2, false], ...rescans]);
  });
}

Deno.test("a subscriber that resumes ahead of the tail gets no event from before its position", async () => {
  using log = new ScriptedLog();
  log.store(3);
  const events = await log.follow({ from: { after: "2" } });
  const next = takeIds(events, 1);
  log.report(1);
  assert.deepEqual([events.position, events.caughtUp], ["2", false]);
  log.report(2);
  assert.deepEqual([events.position, events.caughtUp], ["2", true]);
  log.report();
  assert.deepEqual([await next, events.position], [[3], "3"]);
});

Deno.test("a cancelled subscription keeps the position before its unread events", async () => {
  using log = new ScriptedLog();
  await log.follow();
  log.publish(2);
  const [replaying, live, idle] = [await log.follow({ from: "start" }), await log.follow(), await log.follow()];
  await idle.return();
  log.publish(2);
  await Promise.all([take(replaying, 1), take(live, 1)]);
  await Promise.all([replaying.return(), live.return()]);
  log.publish(1);
  assert.deepEqual([replaying.position, live.position, idle.position], ["1", "3", "2"]);
});

Deno.test("a gap of the tail reaches only the subscribers that are level with the tail", async () => {
  using log = new ScriptedLog();
  const level = await log.follow();
  log.publish(1);
  await take(level, 1);
  log.store(2);
  const ahead = await log.follow({ from: { after: "2" } });
  const gate = Promise.withResolvers<void>();
  log.gate = gate.promise;
  const replaying = await log.follow({ from: "start" });
  log.reportGap();
  gate.resolve();
  await assert.rejects(take(level, 1), { name: "GapError", until: toKey(3) });
  assert.deepEqual([level.position, await takeIds(ahead, 1), await takeIds(replaying, 3)], ["3", [3], [1, 2, 3]]);
});

Deno.test("after an interruption, only a subscriber that is ahead of the tail looks in the log again", async () => {
  using log = new ScriptedLog();
  let interruptions = 0;
  const onInterrupted = () => void interruptions++;
  log.store(3);
  const level = await log.follow({ from: { after: "1" }, onInterrupted });
  const ahead = await log.follow({ from: { after: "2" }, onInterrupted });
  log.report(1);
  for (const tail of log.tails.keys()) tail.reportInterruption();
  log.report();
  assert.deepEqual([await takeIds(level, 2), await takeIds(ahead, 1)], [[2, 3], [3]]);
  assert.deepEqual([interruptions, log.scans], [2, [[2, 3, true]]]);
});

Deno.test("a subscriber reads the events from the log that a restarted tail has skipped", async () => {
  using log = new ScriptedLog();
  const events = await log.follow();
  log.store(2);
  for (const tail of log.tails.keys()) tail.start(2);
  assert.deepEqual([await takeIds(events, 2), log.scans], [[1, 2], [[0, 2, false]]]);
});

Deno.test("a subscriber waits before it loads an event again, and skips an entry that is not an event", async () => {
  using log = new ScriptedLog();
  const results: ("later" | "none")[] = ["none", "later"];
  log.load = ({ id, time }) => results.shift() ?? new RawEvent({ id, time, topic: "n", payload: new Uint8Array(0) });
  const events = await log.follow();
  log.storeReferences("n", "n");
  log.report();
  const next = takeIds(events, 1);
  await until("the failed load", () => results.length === 0);
  assert.deepEqual([events.position, events.caughtUp], ["1", false]);
  assert.deepEqual(await next, [2]);
});

for (const [second, topics] of [["b", ["a", "b"]], [undefined, undefined]] as const) {
  Deno.test(`consecutive removed events are one gap, with ${topics ? "their" : "no"} topics`, async () => {
    using log = new ScriptedLog();
    log.load = () => "gone";
    const events = await log.follow();
    log.store(1);
    log.storeReferences("a", second, "a");
    log.publish(1);
    await take(events, 1);
    await assert.rejects(take(events, 1), { name: "GapError", after: "1", until: toKey(4), topics });
    assert.deepEqual([events.position, await takeIds(events, 1)], ["4", [5]]);
  });
}

Deno.test("a subscription's position stays before removed events until it has reported their gap", async () => {
  using log = new ScriptedLog();
  const results: ("gone" | "later")[] = ["gone", "later"];
  log.load = () => results.shift() ?? "none";
  const events = await log.follow();
  log.storeReferences("n", "n");
  log.report();
  const next = events.next();
  assert.deepEqual([results, events.position], [[], "0"]);
  await assert.rejects(within(next, "the gap"), { name: "GapError", until: toKey(1) });
  assert.equal(events.position, "2");
});

Deno.test("a live subscription fails when its tail fails, at the position before its unread events", async () => {
  using log = new ScriptedLog();
  const events = await log.follow();
  log.publish(1);
  log.failure.reject(new Error("the store is gone"));
  await until("the end of the tail", () => log.tails.size === 0);
  await assert.rejects(events.next(), /the store is gone/);
  assert.deepEqual([events.position, (await events.next()).done], ["0", true]);
});

Deno.test("a tail stops with its last subscription, and the next subscription starts a new one", async () => {
  using log = new ScriptedLog();
  const [first, second] = [await log.follow(), await log.follow()];
  await first.return();
  assert.equal(log.tails.size, 1);
  await second.return();
  assert.equal(log.tails.size, 0);
  const third = await log.follow();
  log.publish(1);
  assert.deepEqual(await takeIds(third, 1), [1]);
});

Deno.test("subscriptions share a filtered tail that covers them, and one tail for all events beyond 16", async () => {
  using log = new ScriptedLog({ filtersAtServer: true });
  const others = Array.from({ length: 15 }, (_, index) => `b.${index}`);
  const narrow = await awaitReady(log.subscribe({}, ["a.>"]));
  for (const filter of ["a.b", ...others, "c", "d"]) await log.subscribe({}, [filter]).ready;
  assert.deepEqual([...log.tails.values()].flat(), ["a.>", ...others, ">"]);
  // Such a tail cannot know whether the bus has newer events of other topics.
  assert.equal(narrow.caughtUp, undefined);
});

for (const [kind, filters] of [["*", ["*"]], ["65 filters", Array.from({ length: 65 }, (_, i) => `${i}`)]] as const) {
  Deno.test(`a subscription to ${kind} gets a tail for all events`, async () => {
    using log = new ScriptedLog({ filtersAtServer: true });
    await log.subscribe({}, [...filters]).ready;
    assert.deepEqual([...log.tails.values()], [[">"]]);
  });
}

Deno.test("a live event does not keep the larger buffer of its payload in memory", async () => {
  using log = new ScriptedLog();
  const events = await log.follow();
  log.publish(1, Uint8Array.of(1, 2, 3).subarray(1));
  const [{ payload }] = await take(events, 1);
  assert.deepEqual([...new Uint8Array(payload.buffer)], [2, 3]);
});

Deno.test("a subscription that ends during a replay closes its read of the log, and reports its end once", async () => {
  using log = new ScriptedLog();
  log.publish(10);
  const events = await log.follow({ from: "start" });
  assert.equal(log.openScans, 1);
  log.failure.reject(new Error("the store is gone"));
  await until("the end of the read", () => log.openScans === 0);
  await events.return();
  assert.equal(log.endedSubscriptions, 1);
});

Deno.test("a subscription that has ended leaves no listener on its signal", async () => {
  using log = new ScriptedLog();
  const { signal } = new AbortController();
  const events = await log.follow({ signal });
  assert.equal(getEventListeners(signal, "abort").length, 1);
  await events.return();
  assert.equal(getEventListeners(signal, "abort").length, 0);
});

Deno.test("a subscriber skips other topics and data that is not an event, whether stored or live", async () => {
  using log = new ScriptedLog();
  const live = await awaitReady(log.subscribe({}, ["n"]));
  log.add(() => undefined);
  log.add((key) => new RawEvent({ ...key, topic: "other", payload: new Uint8Array(0) }));
  log.publish(1);
  const stored = log.subscribe({ from: "start" }, ["n"]);
  assert.deepEqual([await takeIds(live, 1), await takeIds(stored, 1)], [[3], [3]]);
});

Deno.test("a subscription fails and leaves its tail when the log cannot find its start", async () => {
  using log = new ScriptedLog();
  log.locate = () => Promise.reject(new Error("the store is gone"));
  const events = log.subscribe();
  await assert.rejects(within(events.ready, "readiness"), /the store is gone/);
  assert.deepEqual([log.tails.size, log.endedSubscriptions], [0, 1]);
  await assert.rejects(take(events, 1), /the store is gone/);
});

for (const [error, nextId] of [[new UnreadableEventError("damaged"), 2], [new Error("busy"), 1]] as const) {
  Deno.test(`a subscriber continues with event ${nextId} when event 1 fails to load with ${error.name}`, async () => {
    using log = new ScriptedLog();
    log.load = (reference) => {
      if (errors.length > 0) throw errors.pop();
      return new RawEvent({ ...reference, topic: "n", payload: new Uint8Array(0) });
    };
    const errors = [error];
    log.storeReferences("n", "n");
    const events = log.subscribe({ from: "start", until: "now" });
    await assert.rejects(take(events, 1), error);
    assert.deepEqual(await takeIds(events, 1), [nextId]);
  });
}

Deno.test("a subscriber has no position within a snapshot, and then has that of the log", async () => {
  using log = new ScriptedLog();
  log.publish(5);
  const entries = [2, 4].map((id) => ({
    offset: undefined,
    content: new RawEvent({ ...toKey(id), topic: "n", payload: new Uint8Array(0) }),
  }));
  log.locate = (after) => Promise.resolve({ after, snapshot: { pages: [{ entries, reached: undefined }] } });
  const events = await log.follow();
  log.publish(1);
  assert.deepEqual([events.position, await takeIds(events, 1), events.position], [undefined, [2], undefined]);
  assert.deepEqual([await takeIds(events, 2), events.position], [[4, 6], "6"]);
});

for (const [when, isShort, reads] of [["before", false, 2], ["only when", true, 1]] as const) {
  Deno.test(`a replay reads a ${isShort ? "short" : "full"} page ${when} the subscriber asks for it`, async () => {
    using log = new ScriptedLog();
    log.pageSize = { entries: 2, bytes: isShort ? 2 * getCeiling("replayPages") : 1 };
    log.store(8);
    const events = await log.follow({ from: "start", until: "now" });
    assert.equal(log.grants.length, 1);
    await take(events, isShort ? 2 : 1);
    await setImmediate();
    assert.deepEqual([log.grants.length, events.unreadTime], [reads, toKey(2).time]);
    assert.equal((await takeIds(events, 8)).at(-1), 8);
    assert.deepEqual([events.position, events.unreadTime], ["8", undefined]);
  });
}

Deno.test("a replay gives back the memory for its pages when it ends or reaches the live events", async () => {
  using log = new ScriptedLog();
  log.pageSize.bytes = getCeiling("replayPages");
  log.publish(1);
  await (await log.follow({ from: "start" })).return();
  await take(await log.follow({ from: "start" }), 1);
  await setImmediate();
  const gate = Promise.withResolvers<void>();
  log.gate = gate.promise;
  await (await log.follow({ from: "start" })).return();
  gate.resolve();
  await until("the end of the read", () => log.openScans === 0);
  for (let i = 0; i < 2; i++) await log.follow({ from: "start" });
  assert.deepEqual(log.grants.map((fraction) => fraction === 1), [true, true, true, true, false]);
});

Deno.test("a replay with an end time reports the tombstones after it, and loads no event from then on", async () => {
  using log = new ScriptedLog();
  log.load = () => assert.fail("it loads an event");
  log.store(1);
  log.storeReferences("n");
  log.add((key) => ({ ...key, topic: "n", isRemoved: true }));
  const events = log.subscribe({ from: "start", until: { before: toKey(2).time } });
  assert.deepEqual(await takeIds(events, 1), [1]);
  await assert.rejects(take(events, 1), { name: "GapError", after: "1", until: toKey(3) });
  assert.deepEqual(await takeIds(events, 1), []);
});

Deno.test("a subscriber from the start gets a gap only for events that were stored after it began", async () => {
  using log = new ScriptedLog();
  log.load = () => "gone";
  log.storeReferences("old");
  log.report();
  const events = await log.follow({ from: "start" });
  log.storeReferences("new");
  log.report();
  await assert.rejects(take(events, 1), { name: "GapError", after: undefined, topics: ["new"] });
});

Deno.test("a subscriber that has fallen behind loses no event in an interruption", async () => {
  using log = new ScriptedLog();
  const events = await log.follow();
  log.publish(3, new Uint8Array(2 * MIB));
  for (const tail of log.tails.keys()) tail.reportInterruption();
  assert.deepEqual([events.position, await takeIds(events, 3)], ["0", [1, 2, 3]]);
});

Deno.test("a subscriber that was ahead of the tail is idle again when the tail has reached it", async () => {
  using log = new ScriptedLog();
  log.store(2);
  let isCaughtUp: boolean | undefined;
  const events = await log.follow({ from: { after: "2" }, onIdle: () => isCaughtUp = events.caughtUp });
  events.next();
  log.report(1);
  assert.equal(isCaughtUp, false);
  log.report();
  await until("the call of onIdle", () => isCaughtUp === true);
});

Deno.test("some subscribers read the log when all queues together exceed their memory", async () => {
  using log = new ScriptedLog();
  const payload = new Uint8Array(3 * MIB);
  const topics = Array.from({ length: getCeiling("liveEvents") / payload.length + 2 }, (_, index) => `t${index}`);
  const subscriptions = await Promise.all(topics.map((topic) => awaitReady(log.subscribe({}, [topic]))));
  await setImmediate();
  for (const topic of topics) log.add((key) => new RawEvent({ ...key, topic, payload }));
  log.report();
  await setImmediate();
  for (const [index, events] of subscriptions.entries()) assert.deepEqual(await takeIds(events, 1), [index + 1]);
  assert.ok(log.scans.length > 0 && log.scans.length < topics.length, `${log.scans.length} scans`);
});
