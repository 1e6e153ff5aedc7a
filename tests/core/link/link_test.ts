/** Links within one process: which events they copy to which bus. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus, openRawBus, type RawBus, type RawEvent } from "../../../lib/backends/mod.ts";
import { generateIdentity, MAX_HOPS } from "../../../lib/core/bus/identity.ts";
import { realTime } from "../../../lib/platform/time/clock.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { BusError, link, RefusedEventError } from "../../../mod.ts";
import { until, within } from "../../support/deadline.ts";
import { take, takeTexts } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { startTcpProxy } from "../../support/tcp_proxy.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Links two buses until the end of the block. */
async function linked(from: RawBus, to: RawBus): Promise<AsyncDisposable & { readonly log: readonly string[] }> {
  const log: string[] = [];
  const running = await link({ bus: from, name: "from" }, { bus: to, name: "to" }, {
    log: (message) => log.push(message),
  });
  return { log, [Symbol.asyncDispose]: () => within(running.close(), "the end of the link") };
}

Deno.test("links copy an event to each bus of a chain once, in both directions", async () => {
  const buses = [new MemoryBus(), new MemoryBus(), new MemoryBus()];
  const [a, b, c] = buses;
  const identities = await Promise.all(buses.map((bus) => bus.identity()));
  await using links = new AsyncDisposableStack();
  for (const [from, to] of [[a, b], [b, a], [b, c], [c, b]]) links.use(await linked(from, to));
  const subscriptions = buses.map((bus) => bus.subscribe(">"));
  await b.publish("n", "b");
  await a.publish("n", "a");
  await c.publish("n", "c");
  const ways: Record<string, readonly (readonly number[])[]> = {
    a: [[], [0], [0, 1]],
    b: [[1], [], [1]],
    c: [[2, 1], [2], []],
  };
  for (const [at, subscription] of subscriptions.entries()) {
    for (const event of await take(subscription, 3)) {
      const payload = new TextDecoder().decode(event.payload);
      assert.deepEqual(event.via ?? [], ways[payload][at].map((bus) => identities[bus]), `${payload} on ${at}`);
    }
  }
  // If a link had copied an event back, that event would have arrived before this one.
  await a.publish("n", "last");
  for (const subscription of subscriptions) {
    assert.equal(new TextDecoder().decode((await take(subscription, 1))[0].payload), "last");
  }
});

Deno.test("a link copies no event that has been on its target, and logs one that has been on 64 buses", async () => {
  const [a, b] = [new MemoryBus(), new MemoryBus()];
  await using running = await linked(a, b);
  await using events = b.subscribe(">");
  const other = generateIdentity();
  await a.publish("n", "to b", { via: [other, await b.identity()] });
  await a.publish("n", "back", { via: [await a.identity(), other] });
  await a.publish("n", "far", { via: Array.from({ length: MAX_HOPS }, generateIdentity) });
  await a.publish("n", "new", { via: [other] });
  const [event] = await take(events, 1);
  assert.equal(new TextDecoder().decode(event.payload), "new");
  assert.deepEqual(event.via, [other, await a.identity()]);
  assert.deepEqual(running.log, [
    'the event "3" is not copied: it has passed through 64 buses, the hop limit of links',
  ]);
});

Deno.test("a link reports an event whose topic is a filter, and copies the next one", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  await using a = new DirectoryBus(directory.path);
  await using b = new MemoryBus();
  await using running = await linked(a, b);
  await using here = a.subscribe(">");
  await using there = b.subscribe(">");
  await here.ready;
  const id = "2026-05-03T03:09:37,123456789+00:00_a.*";
  Deno.writeTextFileSync(`${directory.path}/events/${id}`, "from a script");
  assert.equal((await take(here, 1))[0].topic, "a.*");
  await a.publish("n", "next");
  assert.equal((await take(there, 1))[0].topic, "n");
  assert.deepEqual(running.log, [
    `the event "${id}" is not copied: the topic "a.*" is a filter, not a topic: no segment may be * or >, or end with :*`,
  ]);
});

Deno.test("a link retries a failed source, and logs that events may be lost", async () => {
  const [a, b] = [new MemoryBus({ maxQueueBytes: 2000 }), new MemoryBus()];
  await using running = await linked(a, b);
  await using events = b.subscribe(">");
  // More events at once than the queue holds.
  for (let i = 0; i < 20; i++) a.publish("n", `${i}`);
  await until("the line", () => running.log.length === 2);
  assert.match(
    running.log[0],
    /^this subscriber read too slowly: .*; events published until it is back are not copied$/,
  );
  assert.equal(running.log[1], "from is back");
  await a.publish("n", "last");
  const isLast = ({ payload }: RawEvent) => new TextDecoder().decode(payload) === "last";
  while (!isLast((await take(events, 1))[0]));
});

Deno.test("a link from a bus to itself fails", async () => {
  const bus = new MemoryBus();
  await assert.rejects(
    linked(bus, bus),
    new BusError("invalid", "cannot link from to to: they are the same bus; name another bus"),
  );
});

Deno.test("a link copies only events that match its filter", async () => {
  await using a = new MemoryBus();
  await using b = new MemoryBus();
  await using events = b.subscribe(">");
  await using _link = await link(a, b, { filter: ["color", "session.>"] });
  for (const topic of ["color", "number", "session.abc123.state"]) await a.publish(topic, "");
  assert.deepEqual((await take(events, 2)).map(({ topic }) => topic), ["color", "session.abc123.state"]);
});

Deno.test("a link resumes after the last event that it copied when it has a cursor", async () => {
  using directory = temporaryDirectory();
  await using a = new DirectoryBus(`${directory.path}/bus`);
  await using b = new MemoryBus();
  await using events = b.subscribe(">");
  const cursor = `${directory.path}/cursor`;
  for (const round of ["1", "2"]) {
    await a.publish("n", round);
    await using _link = await link(a, b, { cursor });
    assert.deepEqual(await takeTexts(events, 1), [round]);
  }
});

Deno.test("links store each event in a directory once, with its time and headers, also with a new cursor", async () => {
  using directory = temporaryDirectory();
  await using a = new DirectoryBus(`${directory.path}/a`);
  await using b = new DirectoryBus(`${directory.path}/b`);
  {
    await using _one = await linked(a, b);
    await using _other = await linked(a, new DirectoryBus(`${directory.path}/b`));
    await using events = b.subscribe(">");
    await events.ready;
    for (let i = 0; i < 100; i++) await a.publish(`n.${i % 3}`, `${i}`, i % 2 === 0 ? {} : { headers: { i: `${i}` } });
    await take(events, 100);
  }
  {
    await using events = b.subscribe(">");
    await events.ready;
    await using _again = await link(a, b, { cursor: `${directory.path}/cursor` });
    await a.publish("n", "last");
    assert.deepEqual(await takeTexts(events, 1), ["last"]);
  }
  const storedOn = async (bus: RawBus) => {
    await using events = bus.subscribe(">", { from: "start", until: "now" });
    return (await take(events, Infinity)).map(({ time, topic, payload, headers }) => ({
      time,
      topic,
      payload,
      headers,
    }));
  };
  const original = await storedOn(a);
  assert.equal(original.length, 101);
  assert.deepEqual(await storedOn(b), original);
});

Deno.test("a link acknowledges the events in flight when its source is closed", async () => {
  using directory = temporaryDirectory();
  const a = new DirectoryBus(`${directory.path}/bus`);
  await using b = new DirectoryBus(`${directory.path}/copy`);
  await using events = b.subscribe(">");
  await events.ready;
  const cursor = `${directory.path}/cursor`;
  await a.publish("n", "1");
  const answer = Promise.withResolvers<void>();
  const enqueue = b.enqueue.bind(b);
  b.enqueue = (...event) => enqueue(...event).finally(() => answer.promise);
  const running = await link(a, b, { cursor });
  await take(events, 1);
  // The target answers only after the source has cancelled the subscription.
  setTimeout(answer.resolve);
  await a.close();
  await within(running.finished, "the end of the link");
  await using again = new DirectoryBus(`${directory.path}/bus`);
  await again.publish("n", "2");
  await using rest = again.subscribe("n", { cursor });
  assert.deepEqual(await takeTexts(rest, 1), ["2"]);
});

Deno.test("a link retries an event that the target refuses for lack of a capability", async () => {
  await using a = new MemoryBus();
  await using b = new MemoryBus();
  await using copies = b.subscribe("n");
  const publish = b.publish;
  b.publish = () => {
    b.publish = publish;
    return Promise.reject(new RefusedEventError("the bus has no deduplication", { code: "unsupported" }));
  };
  await using running = await linked(a, b);
  await a.publish("n", "1");
  assert.deepEqual(await takeTexts(copies, 1), ["1"]);
  assert.equal(running.log[0], "the bus has no deduplication; retrying until it works");
});

Deno.test("a link finishes when its signal is aborted, also before it has begun", async () => {
  await using a = new MemoryBus();
  await using b = new MemoryBus();
  const stop = new AbortController();
  const running = await link(a, b, { signal: stop.signal });
  stop.abort();
  await within(running.finished, "the end of the link");
  await within((await link(a, b, { signal: stop.signal })).finished, "the end of the second link");
});

Deno.test("a link fails and copies no more when it cannot acknowledge an event", async () => {
  using directory = temporaryDirectory();
  await using a = new DirectoryBus(directory.path);
  await using b = new MemoryBus();
  let isFull = false;
  const save = () => {
    if (isFull) throw new Error("the disk is full");
  };
  const running = await link(a, b, { cursor: { load: () => undefined, save } });
  const full = new BusError("failed", "cannot save the cursor in its store: the disk is full");
  const failed = assert.rejects(running.finished, full);
  isFull = true;
  await a.publish("n", "1");
  await using copies = b.subscribe("n");
  await within(failed, "the failure");
  await assert.rejects(running.close(), full);
  await using events = a.subscribe("n");
  await events.ready;
  await a.publish("n", "2");
  await take(events, 1);
  await new Promise((resolve) => setTimeout(resolve));
  await b.publish("n", "last");
  assert.deepEqual(await takeTexts(copies, 2), ["1", "last"]);
});

/** Holds back the answers of a bus to its publishers, until the result is called. */
function holdAnswers(bus: MemoryBus): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  const publish = bus.publish.bind(bus);
  bus.publish = (...event) => publish(...event).finally(() => promise);
  return resolve;
}

Deno.test("a link moves its cursor only when the target has answered", async () => {
  using directory = temporaryDirectory();
  await using a = new DirectoryBus(directory.path);
  await using b = new MemoryBus();
  await using copies = b.subscribe("n");
  const answer = holdAnswers(b);
  for (const payload of ["1", "2"]) await a.publish("n", payload);
  const saved: string[] = [];
  const running = await link(a, b, { cursor: { load: () => undefined, save: (text) => void saved.push(text) } });
  await take(copies, 2);
  assert.equal(saved.length, 1);
  answer();
  await running.close();
  assert.equal(JSON.parse(saved.at(-1) ?? "")[0].number, 2);
});

/** Lets each timeout of a link expire at once. */
function skipTimeouts(): Disposable {
  const { setTimeout } = realTime;
  return replaceMethod(realTime, "setTimeout", (callback) => setTimeout(callback, 0));
}

Deno.test("a link without a cursor fails when it ends before the target has answered", async () => {
  await using a = new MemoryBus();
  await using b = new MemoryBus();
  await using copies = b.subscribe("n");
  holdAnswers(b);
  const running = await link(a, b, { log() {} });
  await a.publish("n", "1");
  await take(copies, 1);
  using _ = skipTimeouts();
  await Promise.all([a.close(), assert.rejects(running.finished, /may have lost 1 unacknowledged event;/)]);
});

Deno.test("a link keeps its cursor open for the events in flight when its source fails", async () => {
  using directory = temporaryDirectory();
  await using a = new DirectoryBus(directory.path);
  await using b = new MemoryBus();
  await using copies = b.subscribe("n");
  const answer = holdAnswers(b);
  await a.publish("n", "1");
  const { subscribe } = a;
  a.subscribe = (...request) => {
    a.subscribe = subscribe;
    const subscription = a.subscribe(...request);
    const { next } = subscription;
    subscription.next = () => {
      subscription.next = () => Promise.reject(new BusError("unavailable", "it is away"));
      return next.call(subscription);
    };
    return subscription;
  };
  using _ = skipTimeouts();
  await using _running = await link(a, b, { cursor: `${directory.path}/cursor`, log() {} });
  await take(copies, 1);
  // Enough turns for the backoff and the drain to time out.
  for (let turn = 0; turn < 10; turn++) await new Promise((resolve) => setTimeout(resolve));
  answer();
  await a.publish("n", "2");
  assert.deepEqual(await takeTexts(copies, 1), ["2"]);
});

Deno.test("two links copy an event once to a bus that dates its copies anew", async () => {
  await using a = new MemoryBus();
  await using b = new MemoryBus();
  await using copies = b.subscribe("n");
  {
    await using _one = await linked(a, b);
    await using _other = await linked(a, b);
    await a.publish("n", "1");
  }
  await b.publish("n", "last");
  assert.deepEqual(await takeTexts(copies, 2), ["1", "last"]);
});

Deno.test("a link publishes no event after an earlier one has failed while it asked for an identity", async () => {
  await using a = new MemoryBus();
  await using b = new MemoryBus();
  await using copies = b.subscribe("n");
  await using running = await linked(a, b);
  const identity = await b.identity();
  let calls = 0;
  b.identity = async () => {
    const call = ++calls;
    await until("the turn of the call", () => call === 1 ? calls > 1 : running.log.length > 0);
    if (call === 1) throw new BusError("unavailable", "it is away");
    return identity;
  };
  for (const payload of ["1", "2"]) await a.publish("n", payload);
  assert.deepEqual(await takeTexts(copies, 2), ["1", "2"]);
});

Deno.test("a link without a cursor copies its backlog when it closes", async () => {
  await using a = new MemoryBus();
  await using b = new MemoryBus();
  await using copies = b.subscribe("n");
  const answer = holdAnswers(b);
  const running = await link(a, b);
  const payloads = Array.from({ length: 1500 }, (_, i) => `${i}`);
  for (const payload of payloads) await a.publish("n", payload);
  const closed = running.close();
  setTimeout(answer);
  await closed;
  await b.publish("n", "last");
  assert.deepEqual(await takeTexts(copies, 1501), [...payloads, "last"]);
});

Deno.test("a link that closes copies the backlog behind an event that is dated in the future", async () => {
  using directory = temporaryDirectory();
  await using a = new DirectoryBus(directory.path, { sync: false });
  await using b = new MemoryBus();
  await using copies = b.subscribe("n");
  const answer = holdAnswers(b);
  const running = await link(a, b);
  // These fill the link's window.
  await a.publishBatch([0, 1].map(() => ({ topic: "large", payload: new Uint8Array(3_000_000) })));
  await a.publish("n", "ahead", { time: "2999-01-01T00:00:00Z" });
  // A directory numbers the files that it finds together by their dates. A read gives this one its number first.
  await Array.fromAsync(a.subscribe("n", { from: "start", until: "now" }));
  await a.publish("n", "behind");
  const closed = running.close();
  setTimeout(answer);
  await closed;
  await b.publish("n", "last");
  assert.deepEqual(await takeTexts(copies, 2), ["ahead", "behind"]);
});

for (const store of ["mem:", "sqlite:"]) {
  Deno.test(`a link that closes copies the events that are on their way from a distant hub on ${store}`, async () => {
    using directory = temporaryDirectory();
    await using a = await openRawBus(store === "mem:" ? store : `${store}${directory.path}/bus.db`);
    await using hub = await serveHub(a, { port: 0 });
    let latencyMs = 0;
    using timers = new DisposableStack();
    using proxy = await startTcpProxy(Number(new URL(hub.url).port), (client, server) => {
      client.pipe(server);
      server.on("data", (chunk) => timers.adopt(setTimeout(() => client.write(chunk), latencyMs), clearTimeout));
    });
    await using distant = await openRawBus(`ws://127.0.0.1:${proxy.port}`);
    await using b = new MemoryBus();
    await using copies = b.subscribe("n");
    const running = await link(distant, b);
    latencyMs = 200;
    await a.publish("n", "late");
    await running.close();
    await b.publish("n", "last");
    assert.deepEqual(await takeTexts(copies, 1), ["late"]);
  });
}

Deno.test("a link closes without an error while its source publishes on", async () => {
  await using a = new MemoryBus();
  await using b = new MemoryBus();
  const running = await link(a, b);
  const timer = setInterval(() => a.publish("n", ""));
  await running.close().finally(() => clearInterval(timer));
});

Deno.test("a link with a cursor logs that it stops while its target is behind", async () => {
  using directory = temporaryDirectory();
  await using a = new DirectoryBus(directory.path);
  await using b = new MemoryBus();
  await using copies = b.subscribe("n");
  const answer = holdAnswers(b);
  await a.publishBatch([0, 1].map(() => ({ topic: "n", payload: new Uint8Array(3_000_000) })));
  const log: string[] = [];
  const running = await link(a, b, { cursor: { load: () => undefined, save() {} }, log: (line) => log.push(line) });
  await take(copies, 1);
  const closed = running.close();
  setTimeout(answer);
  await closed;
  assert.deepEqual(log, ["stopped before the target bus had all events; the next run resumes at the cursor"]);
});
