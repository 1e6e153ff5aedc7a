/** Subscriptions with a cursor, and events that a subscription cannot return. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import {
  DirectoryBus,
  MemoryBus,
  RawEvent,
  type RawSubscribeOptions,
  type RawSubscription,
} from "../../../../lib/backends/mod.ts";
import { type DurableOptions, DurableSubscription } from "../../../../lib/core/bus/subscription/durable.ts";
import { PullSubscription } from "../../../../lib/core/bus/subscription/subscription.ts";
import { BusError, type CursorStore, UnreadableEventError } from "../../../../mod.ts";
import { make, nameAt } from "../../../backends/directory/bus_files.ts";
import { within } from "../../../support/deadline.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { take, takeTexts } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

/** A store in memory. */
class TextStore implements CursorStore {
  text: string | undefined;
  load = () => this.text;
  save = (text: string) => void (this.text = text);
}

/** Creates a directory with some events, and cursors of both kinds for it. */
async function scene(...payloads: readonly string[]) {
  const directory = temporaryDirectory();
  const bus = new DirectoryBus(`${directory.path}/bus`);
  for (const payload of payloads) await bus.publish("n", payload);
  return {
    path: `${directory.path}/bus`,
    bus,
    cursors: { file: `${directory.path}/cursor`, store: new TextStore() },
    async [Symbol.asyncDispose]() {
      await bus.close();
      directory[Symbol.dispose]();
    },
  };
}

for (const kind of ["file", "store"] as const) {
  /** Creates a bus with orders and refunds, and a function that reads its stored topics with a cursor. */
  const createShop = async () => {
    const shop = await scene();
    const publish = async (...topics: string[]) => {
      for (const topic of topics) await shop.bus.publish(topic, "");
    };
    const read = (filters: string[], widenCursor = false) => {
      const events = shop.bus.subscribe(filters, { cursor: shop.cursors[kind], widenCursor, until: "now" });
      return Array.fromAsync(events, ({ topic }) => topic);
    };
    await publish("order:1", "refund:1", "order:2");
    return { ...shop, publish, read };
  };

  Deno.test(`a cursor in a ${kind} refuses a filter whose events it has passed, and stays as it is`, async () => {
    await using shop = await createShop();
    assert.deepEqual(await shop.read(["order:*"]), ["order:1", "order:2"]);
    await shop.publish("order:3");
    for (const filters of [["refund:*"], ["order:*", "refund:1"], [">"]]) {
      await assert.rejects(shop.read(filters), { code: "conflict", message: /read only "order:\*".*widenCursor/ });
    }
    assert.deepEqual(await shop.read(["order:*"]), ["order:3"]);
  });

  Deno.test(`a narrower run narrows the filters of a cursor in a ${kind}`, async () => {
    await using shop = await createShop();
    await shop.read([">"]);
    await shop.publish("refund:2", "order:3");
    assert.deepEqual(await shop.read(["order:*", "other"]), ["order:3"]);
    assert.deepEqual(await shop.read(["other", "order:*"]), []);
    await assert.rejects(shop.read([">"]), { code: "conflict" });
  });

  Deno.test(`with widenCursor, a cursor in a ${kind} takes other filters from its position on`, async () => {
    await using shop = await createShop();
    await shop.read(["order:*"]);
    await shop.publish("refund:2", "order:3");
    assert.deepEqual(await shop.read([">"], true), ["refund:2", "order:3"]);
    await shop.publish("refund:3");
    assert.deepEqual(await shop.read([">"]), ["refund:3"]);
  });

  Deno.test(`a subscription with a cursor in a ${kind} resumes after the event that was handled last`, async () => {
    await using scene_ = await scene("1", "2", "3");
    const { bus, cursors: { [kind]: cursor } } = scene_;
    const handled: string[] = [];
    for await (const event of bus.subscribe("n", { cursor })) {
      // The loop ends before the second event counts as handled.
      if (event.text() === "2") break;
      handled.push(event.text());
    }
    for await (const event of bus.subscribe("n", { cursor })) {
      handled.push(event.text());
      await event.ack();
      if (event.text() === "3") break;
    }
    await bus.publish("n", "4");
    await using last = bus.subscribe("n", { cursor });
    assert.deepEqual([...handled, ...await takeTexts(last, 1)], ["1", "2", "3", "4"]);
  });

  Deno.test(`a cursor in a ${kind} delivers an unacknowledged event again, even if a later one was acknowledged`, async () => {
    await using scene_ = await scene("1", "2", "3", "4");
    const { bus, cursors: { [kind]: cursor } } = scene_;
    const acknowledge = async (subscription: RawSubscription, payloads: string) => {
      const events = await take(subscription, 4);
      const wanted = (event: RawEvent) => payloads.includes(event.text());
      await Promise.all(events.filter(wanted).reverse().map((event) => event.ack()));
      await subscription.return();
    };
    await acknowledge(bus.subscribe("n", { cursor, ack: "manual" }), "24");
    await bus.publish("n", "5");
    await bus.publish("n", "6");
    await acknowledge(bus.subscribe("n", { cursor, ack: "manual" }), "36");
    await using last = bus.subscribe("n", { cursor });
    assert.deepEqual(await takeTexts(last, 2), ["1", "5"]);
  });
}

Deno.test("a cursor that is in use or cannot be read fails the subscription", async () => {
  await using scene_ = await scene("1");
  const { bus, cursors: { file, store } } = scene_;
  await using first = bus.subscribe("n", { cursor: file });
  await first.ready;
  await using second = bus.subscribe("n", { cursor: file });
  await assert.rejects(second.ready, /another process is using it/);
  await assert.rejects(second.next(), /another process is using it/);
  store.text = "{";
  await using third = bus.subscribe("n", { cursor: store });
  await assert.rejects(third.next(), /^BusError: cannot read the cursor from its store: /);
  store.text = '[{"after":null,"time":""}]';
  await using fourth = bus.subscribe("n", { cursor: store });
  await assert.rejects(fourth.next(), /another program wrote it; delete the saved cursor to start again$/);
});

Deno.test("a subscription refuses a new cursor that begins with the last events, and names the remedy", async () => {
  using directory = temporaryDirectory();
  const cursor = `${directory.path}/cursor`;
  await using bus = new MemoryBus();
  const remedy =
    'the cursor would mark the skipped events as handled; leave the cursor out, or begin with "start", "now" or a time';
  for (
    const [from, what] of [["latest", "the latest event of each topic"], [{ last: 3 }, "the last 3 events"]] as const
  ) {
    const message = `cannot begin a cursor with ${what}: ${remedy}`;
    await assert.rejects(
      within(bus.subscribe("a", { from, cursor }).next(), "the error"),
      new BusError("invalid", message),
    );
  }
  assert(!exists(cursor));
});

Deno.test("a loop over events continues after a gap, which reaches a callback once", async () => {
  await using scene_ = await scene("1", "2", "3", "4");
  const { bus, path, cursors: { file } } = scene_;
  for await (const event of bus.subscribe("n", { cursor: file })) {
    await event.ack();
    break;
  }
  await pruneDirectory(path, { keep: 1 });
  const seen: string[] = [];
  for (let run = 0; run < 2; run++) {
    await using subscription = bus.subscribe("n", { cursor: file, onGap: ({ name }) => seen.push(name) });
    seen.push(...(await takeTexts(subscription, 1)).map(String));
  }
  assert.deepEqual(seen, ["GapError", "4", "4"]);
});

Deno.test("a callback receives an error in place of an event that cannot be read", async () => {
  await using scene_ = await scene("1");
  const { bus, path } = scene_;
  Deno.symlinkSync("/etc/passwd", `${path}/events/2026-05-08T12:34:56,123456789+00:00_n`);
  const seen: string[] = [];
  await using subscription = bus.subscribe("n", {
    from: "start",
    onUnreadable: ({ event }) => seen.push(`${event?.id}`),
  });
  seen.push(...(await takeTexts(subscription, 1)).map(String));
  assert.deepEqual(seen, ["2026-05-08T12:34:56,123456789+00:00_n", "1"]);
});

Deno.test("several calls of next() with a cursor return the events in order and acknowledge one each", async () => {
  await using scene_ = await scene("1", "2", "3");
  const { bus, cursors: { store } } = scene_;
  const subscription = bus.subscribe("n", { cursor: store });
  const ahead = [subscription.next(), subscription.next()];
  assert.deepEqual((await Promise.all(ahead)).map(({ value }) => value?.text()), ["1", "2"]);
  assert.equal((await subscription.next()).value?.text(), "3");
  await subscription.return();
  await using next = bus.subscribe("n", { cursor: store });
  assert.deepEqual(await takeTexts(next, 2), ["2", "3"]);
});

/** A subscription to a list of events, whose ids are rising numbers. A position is such an id. */
class ListSubscription extends PullSubscription {
  readonly #rest: RawEvent[];
  #position: string;

  constructor(events: readonly RawEvent[], options: RawSubscribeOptions) {
    super(options);
    const { from } = options;
    this.#position = typeof from === "object" && "after" in from ? from.after : "0";
    this.#rest = events.filter(({ id }) => Number(id) > Number(this.#position)).reverse();
    this.markReady();
  }

  override get position(): string {
    return this.#position;
  }

  protected override take(): RawEvent | undefined {
    const event = this.#rest.pop();
    this.#position = event?.id ?? this.#position;
    if (event?.topic === "unreadable") throw new UnreadableEventError(event.id, { event });
    return event;
  }

  protected override release() {}
}

/** Returns an event for a {@linkcode ListSubscription}. */
function numbered(number: number, topic = "n"): RawEvent {
  return new RawEvent({ id: `${number}`, time: "2026-05-08T12:34:56.000000000Z", topic, payload: new Uint8Array() });
}

/** Reads a list with a cursor, and acknowledges the events except some. Returns their ids, and the reported errors. */
async function readList(cursor: string | CursorStore, events: readonly RawEvent[], left: readonly string[] = []) {
  const found: string[] = [];
  const onUnreadable = ({ message }: Error) => found.push(`unreadable ${message}`);
  const options = { cursor, ack: "manual", until: "now", onUnreadable } as const;
  for await (const event of new DurableSubscription([">"], options, (from) => new ListSubscription(events, from))) {
    found.push(event.id);
    if (!left.includes(event.id)) await event.ack();
  }
  return found;
}

Deno.test("a cursor can be opened again after a signal or an error has ended a loop", async () => {
  await using scene_ = await scene("1", "2");
  const { bus, cursors: { file } } = scene_;
  const stop = new AbortController();
  for await (const _ of bus.subscribe("n", { cursor: file, signal: stop.signal })) stop.abort();
  const broken = new DurableSubscription(["n"], { cursor: file }, (options) => {
    const subscription = new AwaySubscription(options);
    subscription.begin();
    subscription.fail(new BusError("failed", "broken"));
    return subscription;
  });
  await assert.rejects(async () => {
    for await (const _ of broken);
  }, new BusError("failed", "broken"));
  await using last = bus.subscribe("n", { cursor: file });
  assert.deepEqual(await takeTexts(last, 1), ["2"]);
});

/** A subscription to a bus that cannot be reached: it does not begin by itself. */
class AwaySubscription extends PullSubscription {
  begin = () => this.markReady();
  protected override take = () => undefined;
  protected override release() {}
}

Deno.test("a subscription with a cursor can be cancelled while its bus cannot be reached", async () => {
  const subscription = new DurableSubscription(
    [">"],
    { cursor: new TextStore() },
    (options) => new AwaySubscription(options),
  );
  const next = subscription.next();
  // The store is read first.
  await new Promise((resolve) => setTimeout(resolve));
  await within(subscription.return(), "the end");
  await subscription.return();
  assert.deepEqual(await next, { done: true, value: undefined });
});

Deno.test("a subscription that cannot begin its cursor is cancelled", async () => {
  await using bus = new MemoryBus();
  let inner: RawSubscription | undefined;
  const subscription = new DurableSubscription([">"], { cursor: new TextStore(), from: "now" }, (options) => {
    return inner = bus.subscribe("n", options);
  });
  await assert.rejects(subscription.next(), /^BusError: cannot save the first position of a cursor/);
  await bus.publish("n", "1");
  assert.deepEqual(await inner?.next(), { done: true, value: undefined });
});

Deno.test("an event is recorded once, and not after its subscription has been cancelled", async () => {
  await using scene_ = await scene("1", "2", "3");
  const { bus, cursors: { store } } = scene_;
  let saves = 0;
  const save = (text: string) => {
    saves++;
    store.save(text);
  };
  const subscription = bus.subscribe("n", { cursor: { load: store.load, save } });
  const [first] = await take(subscription, 1);
  saves = 0;
  await first.ack();
  await first.ack();
  const [second] = await take(subscription, 1);
  assert.equal(saves, 1);
  await subscription.return();
  assert((await subscription.next()).done);
  await assert.rejects(second.ack(), /^BusError: cannot acknowledge the event ".*": its subscription has ended/);
});

Deno.test("a cancelled subscription has saved its cursor", async () => {
  await using scene_ = await scene("1", "2");
  const { bus, cursors: { store } } = scene_;
  const save = async (text: string) => {
    await new Promise((resolve) => setTimeout(resolve));
    store.save(text);
  };
  const subscription = bus.subscribe("n", { cursor: { load: store.load, save }, ack: "manual" });
  const [event] = await take(subscription, 1);
  const acknowledged = event.ack();
  await subscription.return();
  await using next = bus.subscribe("n", { cursor: store });
  assert.deepEqual(await takeTexts(next, 1), ["2"]);
  await acknowledged;
});

/** Subscribes to a list of numbered events, which the test acknowledges. */
function subscribeToList(count: number, options: DurableOptions): DurableSubscription {
  const events = Array.from({ length: count }, (_, at) => numbered(at + 1));
  return new DurableSubscription([">"], { ack: "manual", ...options }, (from) => new ListSubscription(events, from));
}

Deno.test("a new cursor is ready only when its first position is saved", async () => {
  const save = () => Promise.reject(new Error("the disk is full"));
  await assert.rejects(subscribeToList(0, { cursor: { load: () => undefined, save } }).ready, /the disk is full/);
});

Deno.test("a store gets its next text only when it has saved the last one", async () => {
  const steps: string[] = [];
  const save = async () => {
    steps.push("begin");
    for (let turn = 0; turn < 3; turn++) await setImmediate();
    steps.push("end");
  };
  await using subscription = subscribeToList(2, { cursor: { load: () => undefined, save } });
  const [first, second] = await take(subscription, 2);
  await Promise.all([first.ack(), setImmediate().then(() => second.ack())]);
  assert.match(steps.join(""), /^(beginend)+$/);
});

Deno.test("a second acknowledgement saves the cursor when the first has failed to", async () => {
  const cursor = new TextStore();
  await using subscription = subscribeToList(1, { cursor });
  const [event] = await take(subscription, 1);
  {
    using _ = replaceMethod(cursor, "save", () => assert.fail("the disk is full"));
    await assert.rejects(event.ack(), /the disk is full/);
  }
  await event.ack();
  assert.deepEqual(await readList(cursor, [numbered(1)]), []);
});

Deno.test("an event can be acknowledged after the end of its subscription, until that has drained", async () => {
  const cursor = new TextStore();
  const subscription = subscribeToList(1, { cursor, until: "now", drain: () => event.ack() });
  const [event]: RawEvent[] = await Array.fromAsync(subscription);
  await subscription.return();
  assert.deepEqual(await readList(cursor, [numbered(1)]), []);
});

Deno.test("a cursor leaves an event after its end time to the next run, also if an older one follows", async () => {
  const cursor = new TextStore();
  const events = [new RawEvent({ ...numbered(1), time: "2999-01-01T00:00:00.000000000Z" }), numbered(2)];
  const options = { cursor, until: { before: "2026-06-01T00:00:00.000000000Z" } };
  await Array.fromAsync(new DurableSubscription([">"], options, (from) => new ListSubscription(events, from)));
  assert.deepEqual(await readList(cursor, events), ["1"]);
});

Deno.test("a cursor moves its position past an event that an earlier run has acknowledged", async () => {
  const cursor = new TextStore();
  const events = [numbered(1), numbered(2)];
  await readList(cursor, events, ["1"]);
  await readList(cursor, events);
  assert.deepEqual(JSON.parse(cursor.text ?? ""), [{ position: "2", number: 2 }, { filters: [">"] }]);
});

Deno.test("a cursor forgets acknowledged events that were removed before they came again", async () => {
  const cursor = new TextStore();
  assert.deepEqual(await readList(cursor, [1, 2, 3].map((id) => numbered(id)), ["1"]), ["1", "2", "3"]);
  assert.deepEqual(await readList(cursor, [4, 5, 6].map((id) => numbered(id))), ["4", "5", "6"]);
  assert.deepEqual(JSON.parse(cursor.text ?? ""), [{ position: "6", number: 3 }, { filters: [">"] }]);
});

Deno.test("a cursor skips an acknowledged event in each run until the events before it are acknowledged", async () => {
  const cursor = new TextStore();
  const events = [1, 2, 3, 4, 5].map((id) => numbered(id));
  await readList(cursor, events, ["1", "2", "4"]);
  assert.deepEqual(await readList(cursor, events.slice(1), ["4"]), ["2", "4"]);
  assert.deepEqual(await readList(cursor, events), ["4"]);
  assert.deepEqual(await readList(cursor, events), []);
});

Deno.test("a cursor tries an unreadable event again in the next run", async () => {
  using directory = temporaryDirectory();
  const cursor = `${directory.path}/cursor`;
  assert.deepEqual(await readList(cursor, [numbered(1, "unreadable"), numbered(2)]), ["unreadable 1", "2"]);
  assert.deepEqual(await readList(cursor, [numbered(1), numbered(2)]), ["1"]);
  assert.deepEqual(await readList(cursor, [numbered(1), numbered(2)]), []);
});

Deno.test("a cursor passes an unreadable event after 10,000 later ones", async () => {
  using directory = temporaryDirectory();
  const cursor = `${directory.path}/cursor`;
  const events = Array.from({ length: 10_001 }, (_, i) => numbered(i + 1, i === 0 ? "unreadable" : "n"));
  await readList(cursor, events.slice(0, -1));
  assert.deepEqual(await readList(cursor, events), ["unreadable 1", "10001"]);
  assert.deepEqual(await readList(cursor, events), []);
  assert(Deno.statSync(cursor).size < 100);
});

Deno.test("a bus that closes cancels a subscription that is opening its cursor", async () => {
  await using scene_ = await scene("1");
  const { bus, cursors: { file } } = scene_;
  const subscription = bus.subscribe("n", { cursor: file });
  await bus.close();
  assert.deepEqual(await within(subscription.next(), "the end"), { done: true, value: undefined });
});

Deno.test("a loop that cannot acknowledge an event ends, and cancels its subscription", async () => {
  await using scene_ = await scene("1", "2");
  const { bus, cursors: { store } } = scene_;
  let isFull = false;
  const save = (text: string) => {
    if (isFull) throw new Error("the disk is full");
    store.save(text);
  };
  const subscription = bus.subscribe("n", { cursor: { load: store.load, save } });
  await assert.rejects(async () => {
    for await (const _ of subscription) isFull = true;
  }, new BusError("failed", "cannot save the cursor in its store: the disk is full"));
  assert.deepEqual(await within(subscription.next(), "the end"), { done: true, value: undefined });
});

Deno.test("a cursor stays short while its subscriber reads thousands of stored events", async () => {
  using directory = temporaryDirectory();
  make(directory.path, Array.from({ length: 2500 }, (_, i) => nameAt(i)));
  await using bus = new DirectoryBus(directory.path);
  const cursor = new TextStore();
  const counts = [];
  let longest = 0;
  for (let run = 0; run < 2; run++) {
    let count = 0;
    for await (const _ of bus.subscribe("n", { cursor, until: "now" })) {
      longest = Math.max(longest, cursor.text?.length ?? 0);
      count++;
    }
    counts.push(count);
  }
  assert.deepEqual(counts, [2500, 0]);
  assert(longest < 200, `it has had ${longest} characters`);
});

Deno.test("a cursor without filters adopts those of its next run", async () => {
  await using scene_ = await scene("1");
  const { bus, cursors: { store: cursor } } = scene_;
  const read = (filter: string) =>
    Array.fromAsync(bus.subscribe(filter, { cursor, until: "now" }), (event) => event.text());
  await read("n");
  cursor.text = JSON.stringify(JSON.parse(cursor.text ?? "").slice(0, 1));
  await bus.publish("m", "2");
  assert.deepEqual(await read("m"), ["2"]);
  await assert.rejects(read("n"), { code: "conflict" });
});
