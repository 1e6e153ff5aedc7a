/** A NATS bus with failures: servers that are killed and restarted, streams that lose events, and slow readers. */
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import type { RawEvent, RawSubscription } from "../../../../lib/backends/mod.ts";
import { BusError, GapError } from "../../../../mod.ts";
import { Switchboard } from "../../../servers/hub/switchboard.ts";
import { within } from "../../../support/deadline.ts";
import { REJECT_ON_LOSS, take, takeTexts } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";
import assert from "node:assert/strict";

const STREAM = { stream: "EVENTS" } as const;

function testOnNats(name: string, run: (server: NatsServer) => Promise<void>): void {
  Deno.test({
    name,
    fn: async () => {
      await using server = await NatsServer.start({ jetStream: true });
      await run(server);
    },
  });
}

/** Returns the payloads and errors that a subscription delivers, up to a certain payload. */
async function readUntil(last: string, subscription: RawSubscription): Promise<(string | Error)[]> {
  const got: (string | Error)[] = [];
  while (got.at(-1) !== last) {
    try {
      got.push(...await takeTexts(subscription, 1) as string[]);
    } catch (error) {
      if (!(error instanceof GapError)) throw error;
      got.push(error);
    }
  }
  return got;
}

testOnNats(
  "each of 20,000 events arrives once when the server is killed and restarted under load",
  async (server) => {
    await using publisher = new NatsBus(server.url(), STREAM);
    const count = 20_000;
    await publisher.publish("n", "first");
    await using steady = new NatsBus(server.url(), STREAM);
    const live = steady.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });

    const reached = new Map<number, () => void>();
    let received = 0;
    function progress(share: number): Promise<void> {
      return received >= share * count
        ? Promise.resolve()
        : new Promise((resolve) => reached.set(share * count, resolve));
    }
    const publishing = (async () => {
      const waiting = new Set<Promise<unknown>>();
      for (let i = 0; i < count; i++) {
        const published: Promise<unknown> = publisher.publish("n", `${i}`).then(() => waiting.delete(published));
        waiting.add(published);
        if (waiting.size >= 200) await Promise.race(waiting);
      }
      await Promise.all(waiting);
    })();
    const killing = (async () => {
      for (const share of [0.1, 0.3, 0.6]) {
        await progress(share);
        await server.kill();
        await server.restart();
      }
    })();
    /** Reads some events, disconnects, and resumes on another connection after the last event. */
    const comingAndGoing = (async () => {
      const got: RawEvent[] = [];
      while (got.length <= count) {
        await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
        const after = got.at(-1)?.id;
        try {
          await using events = bus.subscribe(">", {
            ...REJECT_ON_LOSS,
            from: after === undefined ? "start" : { after },
          });
          got.push(...await take(events, Math.min(3000, count + 1 - got.length)));
        } catch (error) {
          // The subscription began while the server was down.
          if (!(error instanceof BusError) || !/cannot connect|cannot use/.test(error.message)) throw error;
          await new Promise((resolve) => setTimeout(resolve, 50));
        }
      }
      return got;
    })();

    const expected = ["first", ...Array.from({ length: count }, (_, i) => `${i}`)];
    const got: RawEvent[] = [];
    while (got.length <= count) {
      got.push(...await take(live, 1));
      received++;
      reached.get(received)?.();
    }
    await within(Promise.all([publishing, killing]), "the end of publishing");
    const text = new TextDecoder();
    // The server may store events in another order if they were in flight when it was restarted.
    const sorted = (events: readonly RawEvent[]) => events.map(({ payload }) => text.decode(payload)).sort();
    assert.deepEqual(sorted(got), [...expected].sort());
    assert.deepEqual((await comingAndGoing).map(({ id }) => id), got.map(({ id }) => id));
  },
);

testOnNats(
  "a subscriber receives the events of an outage, each at most once",
  async (server) => {
    await using bus = new NatsBus(server.url(), STREAM);
    await using other = new NatsBus(server.url(), STREAM);
    const subscriptions = [
      bus.subscribe(">", REJECT_ON_LOSS),
      bus.subscribe("a.*", REJECT_ON_LOSS),
      other.subscribe(["a.1", "b"], REJECT_ON_LOSS),
    ];
    await Promise.all(subscriptions.map(({ ready }) => ready));
    for (let round = 0; round < 3; round++) {
      await server.kill();
      const published = other.publish("a.1", `${round}`);
      await server.restart();
      await within(published, "the end of publishing");
      for (const subscription of subscriptions) assert.deepEqual(await takeTexts(subscription, 1), [`${round}`]);
    }
  },
);

testOnNats("the publish queue is bounded while the server is down", async (server) => {
  const bus = new NatsBus(server.url(), { ...STREAM, maxQueueBytes: 10_000 });
  await bus.publish("a", "");
  await server.kill();
  const waiting: Promise<unknown>[] = [];
  for (let i = 0; i < 7; i++) waiting.push(bus.publish("a", new Uint8Array(1000)));
  await assert.rejects(
    bus.publish("a", new Uint8Array(2000)),
    /cannot publish to \S+: the queue is full \(7 events, 8792 bytes unacknowledged\)/,
  );
  await server.restart();
  await within(Promise.all(waiting), "the end of publishing");
  await server.kill();
  const lost = bus.publish("a", "");
  const closing = bus[Symbol.asyncDispose]();
  await assert.rejects(lost, /was closed before it had acknowledged/);
  await closing;
});

testOnNats(
  "publishing fails with an unknown result when the stream no longer recognizes a repeated event",
  async (server) => {
    await server.administer(({ streams }) =>
      streams.add({ name: "EVENTS", subjects: ["ollie.>"], duplicate_window: 500 * 1e6 })
    );
    await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
    await bus.publish("a", "");
    await server.stop();
    await assert.rejects(
      within(bus.publish("a", "1"), "word of it"),
      (error) =>
        error instanceof BusError &&
        /has not acknowledged the event in 1 seconds: the server may or may not/.test(error.message),
    );
    server.goOn();
    await bus.publish("a", "2");
  },
);

testOnNats("an event that the stream refuses fails at once", async (server) => {
  await server.administer(({ streams }) =>
    streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_msgs: 1, discard: "new" as never })
  );
  await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
  await bus.publish("a", "1");
  await assert.rejects(
    bus.publish("a", "2"),
    (error) => error instanceof BusError && /maximum messages/.test(error.message),
  );
});

testOnNats(
  "a subscription reports a gap once, in place of events that the stream has removed",
  async (server) => {
    await server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_msgs: 100 }));
    await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
    const ids: string[] = [];
    for (let i = 0; i < 1000; i++) ids.push((await bus.publish("n", `${i}`)).id);
    const kept = Array.from({ length: 100 }, (_, i) => `${900 + i}`);
    // Another bus object has no events in memory.
    await using reader = new NatsBus(server.url(), { stream: "EVENTS" });
    const told = await readUntil("999", reader.subscribe(">", { ...REJECT_ON_LOSS, from: { after: ids[9] } }));
    assert.deepEqual(told.slice(1), kept);
    assert(told[0] instanceof GapError);
    assert.match(
      told[0].message,
      new RegExp(`events after "${ids[9]}" and up to "${ids[899]}" were removed before they were read`),
    );
    // A subscriber that has received all removed events, or asks for stored events only, gets no gap error.
    assert.deepEqual(
      await readUntil("999", reader.subscribe("n", { ...REJECT_ON_LOSS, from: { after: ids[899] } })),
      kept,
    );
    assert.deepEqual(await readUntil("999", reader.subscribe("n", { ...REJECT_ON_LOSS, from: "start" })), kept);
    assert.deepEqual(await readUntil("999", reader.subscribe("n", { ...REJECT_ON_LOSS, from: { last: 500 } })), kept);
  },
);

testOnNats(
  "a subscriber that is too slow for the stream gets one gap error, and does not slow down others",
  async (server) => {
    await server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_msgs: 2000 }));
    await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
    const slow = bus.subscribe(">", REJECT_ON_LOSS);
    const fast = bus.subscribe(">", REJECT_ON_LOSS);
    await Promise.all([slow.ready, fast.ready]);
    const payload = new Uint8Array(10_000);
    const count = 10_000;
    for (let sent = 0; sent < count; sent += 100) {
      await Promise.all(Array.from({ length: 100 }, () => bus.publish("n", payload)));
      assert.equal((await take(fast, 100)).length, 100);
    }
    await bus.publish("n", "end");
    const got = await readUntil("end", slow);
    const gaps = got.filter((what) => what instanceof Error);
    assert.equal(gaps.length, 1);
    assert(got.length > 1500 && got.length < 4000, `${got.length} events`);
  },
);

testOnNats(
  "a slow subscriber gets a gap if the stream has removed all events that it has yet to read",
  async (server) => {
    await using bus = new NatsBus(server.url(), STREAM);
    const publishAll = async () => {
      for (let i = 0; i < 12; i++) await bus.publish("n", `${i}`.padEnd(900_000));
    };
    const purge = () => server.administer(({ streams }) => streams.purge("EVENTS"));
    await using live = bus.subscribe("n", REJECT_ON_LOSS);
    await live.ready;
    await publishAll();
    await purge();
    await assert.rejects(within(live.next(), "the gap"), GapError);
    await publishAll();
    const gaps: GapError[] = [];
    await using stored = bus.subscribe("n", { from: "start", until: "now", onGap: (gap) => gaps.push(gap) });
    assert.deepEqual((await takeTexts(stored, 1)).map(Number), [0]);
    await purge();
    assert((await take(stored, 12)).length < 11);
    assert.equal(gaps.length, 1);
  },
);

testOnNats("a slow subscriber loses nothing that the stream stores", async (server) => {
  await using bus = new NatsBus(server.url(), STREAM);
  const slow = [bus.subscribe(">", REJECT_ON_LOSS), bus.subscribe("n.*", { ...REJECT_ON_LOSS, from: "start" })];
  await Promise.all(slow.map(({ ready }) => ready));
  const count = 6000;
  for (let sent = 0; sent < count; sent += 100) {
    await Promise.all(Array.from({ length: 100 }, (_, i) => bus.publish(`n.${i % 2}`, `${sent + i}`.padEnd(5000))));
  }
  for (const subscription of slow) {
    const got = (await takeTexts(subscription, count)).map(Number);
    assert.deepEqual(got, Array.from({ length: count }, (_, i) => i));
  }
});

testOnNats("events of the server's maximum length are delivered live and from the stream", async (server) => {
  await using bus = new NatsBus(server.url(), STREAM);
  const payload = new Uint8Array(1024 * 1024 - 100);
  for (let i = 0; i < 20; i++) {
    payload.fill(i);
    await bus.publish("n", payload);
  }
  await using reader = new NatsBus(server.url(), STREAM);
  const events = reader.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  for (let i = 0; i < 20; i++) {
    const [event] = await take(events, 1);
    assert.deepEqual([event.payload.length, event.payload[0], event.payload.at(-1)], [payload.length, i, i]);
  }
});

testOnNats("subscriptions fail when their stream is removed or replaced", async (server) => {
  await using bus = new NatsBus(server.url(), STREAM);
  const { id } = await bus.publish("n", "1");
  const events = bus.subscribe(">", REJECT_ON_LOSS);
  await events.ready;
  await server.administer(async ({ streams }) => {
    await streams.delete("EVENTS");
    await streams.add({ name: "EVENTS", subjects: ["ollie.>"] });
  });
  await assert.rejects(
    within(events.next(), "the end"),
    (error) => error instanceof BusError && /has been removed|created again/.test(error.message),
  );
  const published = await bus.publish("n", "2");
  assert.notEqual(published.id, id);
  const again = bus.subscribe(">", { ...REJECT_ON_LOSS, from: { after: id } });
  await assert.rejects(
    again.next(),
    (error) => error instanceof GapError && /created again/.test(error.message),
  );
  const [event] = await take(again, 1);
  assert.deepEqual([event.id, event.time], [published.id, published.time]);
});

testOnNats("a new subscription misses no event after its stream was created again", async (server) => {
  const create = () => server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"] }));
  await create();
  await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
  for (const text of ["1", "2", "3"]) await bus.publish("n", text);
  await server.administer(({ streams }) => streams.delete("EVENTS"));
  await create();
  await using events = bus.subscribe("n");
  await events.ready;
  await using publisher = new NatsBus(server.url(), { stream: "EVENTS" });
  for (const text of ["4", "5"]) await publisher.publish("n", text);
  assert.deepEqual(await takeTexts(events, 2), ["4", "5"]);
});

testOnNats("a publish returns the id of its event after its stream was created again", async (server) => {
  await using bus = new NatsBus(server.url(), STREAM);
  await bus.publish("n", "1");
  await server.administer(async ({ streams }) => {
    await streams.delete("EVENTS");
    await streams.add({ name: "EVENTS", subjects: ["ollie.>"] });
  });
  const { id } = await bus.publish("n", "2");
  await using events = bus.subscribe("n", { from: "start" });
  assert.equal((await take(events, 1))[0].id, id);
});

testOnNats("events keep their order while their stream does not take them for a moment", async (server) => {
  await using bus = new NatsBus(server.url(), STREAM);
  await bus.identity();
  const publish = (from: number) => Array.from({ length: 10 }, (_, at) => bus.publish("n", `${from + at}`));
  const published: Promise<unknown>[] = [];
  await server.administer(async ({ streams }) => {
    const { config } = await streams.info("EVENTS");
    await streams.delete("EVENTS");
    published.push(...publish(0));
    // The server has refused the events when it answers these requests.
    for (let i = 0; i < 3; i++) await assert.rejects(streams.info("EVENTS"));
    await streams.add(config);
    published.push(...publish(10));
  });
  await within(Promise.all(published), "the acknowledgements");
  const texts = await takeTexts(bus.subscribe("n", { from: "start", until: "now" }), 20);
  assert.deepEqual(texts, Array.from({ length: 20 }, (_, number) => `${number}`));
});

testOnNats("a subscriber that is cut off for a while gets a gap for the events that were removed", async (server) => {
  await server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_msgs: 50 }));
  let isCutOff = true;
  // If the server gets no answer to its flow control, it sends 2 MB and then waits.
  await using line = new Switchboard(server.port, (sent) => !isCutOff || !sent.includes("$JS.FC."));
  await using bus = new NatsBus(`nats://127.0.0.1:${line.port}/ollie`, { stream: "EVENTS" });
  await using publisher = new NatsBus(server.url(), { stream: "EVENTS" });
  const events = bus.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  // One by one, so that the server has no further event whenever it sends one.
  for (let i = 0; i < 200; i++) await publisher.publish("n", `${i}`.padEnd(30_000));
  isCutOff = false;
  const numbers: number[] = [];
  let gaps = 0;
  while (numbers.at(-1) !== 199 || gaps === 0) {
    try {
      numbers.push(...(await takeTexts(events, 1)).map(Number));
    } catch (error) {
      if (!(error instanceof GapError)) throw error;
      gaps++;
    }
  }
  assert.equal(gaps, 1);
  assert(numbers.length < 200);
});

testOnNats("a subscriber gets no gap for removed events of other topics when the server restarts", async (server) => {
  await server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_msgs: 10 }));
  await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
  const events = bus.subscribe("rare", REJECT_ON_LOSS);
  await events.ready;
  await bus.publish("rare", "1");
  assert.deepEqual(await takeTexts(events, 1), ["1"]);
  for (let i = 0; i < 100; i++) await bus.publish("other", "");
  // The server regularly reports how far it has searched. Another client can read this, too.
  const other = await server.connect();
  const { promise: reported, resolve } = Promise.withResolvers<void>();
  other.subscribe("_INBOX.*", {
    callback(_, { headers }) {
      if (Number(headers?.get("Nats-Last-Stream")) >= 101) resolve();
    },
  });
  await within(reported, "the report");
  await other.close();
  await bus.publish("other", "");
  await server.kill();
  await server.restart();
  await bus.publish("rare", "2");
  assert.deepEqual(await takeTexts(events, 1), ["2"]);
  for (let i = 0; i < 20; i++) await bus.publish("other", "");
  await bus.publish("rare", "3");
  assert.deepEqual(await takeTexts(events, 1), ["3"]);
});

testOnNats("a subscriber gets no gap when the stream soon removes events of other topics", async (server) => {
  await server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_msgs: 10 }));
  await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
  await using events = bus.subscribe("rare", REJECT_ON_LOSS);
  await events.ready;
  for (let round = 0; round < 3; round++) {
    for (let i = 0; i < 100; i++) await bus.publish("other", "");
    const texts = Array.from({ length: 5 }, (_, i) => `${round} ${i}`);
    await Promise.all(texts.map((text) => bus.publish("rare", text)));
    assert.deepEqual(await takeTexts(events, 5), texts);
  }
});
