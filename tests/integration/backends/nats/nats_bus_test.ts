/** A NATS bus on a real server, and together with other NATS clients. */
import { headers, jetstreamManager } from "../../../../lib/backends/nats/library.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import type { NatsOptions } from "../../../../lib/backends/nats/options.ts";
import { OversizedEventError } from "../../../../lib/backends/mod.ts";
import { BusError, FilterError, TopicError } from "../../../../mod.ts";
import { within } from "../../../support/deadline.ts";
import { decodePayloads, REJECT_ON_LOSS, take, takeTexts } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";
import assert from "node:assert/strict";
import * as fc from "fast-check";

const STREAM = { stream: "EVENTS" } as const;

testOnNats("each subscriber receives the events that match, once, in order", STREAM, async (bus, server, options) => {
  const all = bus.subscribe(">", REJECT_ON_LOSS);
  const some = bus.subscribe(["color", "*", "c.*"], REJECT_ON_LOSS);
  const colors = bus.subscribe("color", REJECT_ON_LOSS);
  const overlapping = bus.subscribe(["c.*", "*.d", "message:*"], REJECT_ON_LOSS);
  const nothing = bus.subscribe([], REJECT_ON_LOSS);
  await Promise.all([all.ready, some.ready, colors.ready, overlapping.ready, nothing.ready]);
  await using other = new NatsBus(server.url(), options);
  const events = [["color", "red"], ["number", "one"], ["message:5", "hi"], ["color", "blue"], ["c.d", "x"]] as const;
  for (const [topic, payload] of events) await other.publish(topic, payload);
  assert.deepEqual(await takeTexts(all, 5), ["red", "one", "hi", "blue", "x"]);
  assert.deepEqual(await takeTexts(some, 5), ["red", "one", "hi", "blue", "x"]);
  assert.deepEqual(await takeTexts(colors, 2), ["red", "blue"]);
  assert.deepEqual(await takeTexts(overlapping, 2), ["hi", "x"]);
});

Deno.test("an event of another client that is longer than 10 MiB is reported, and the next one is delivered", async () => {
  await using server = await NatsServer.start({
    jetStream: true,
    config: "max_payload: 33554432\nmax_pending: 67108864",
  });
  await using bus = new NatsBus(server.url(), STREAM);
  const live = bus.subscribe(">", REJECT_ON_LOSS);
  const others = bus.subscribe("small", REJECT_ON_LOSS);
  await Promise.all([live.ready, others.ready]);
  const nats = await server.connect();
  nats.publish("ollie.large", new Uint8Array(20_000_000));
  nats.publish("ollie.small", "next");
  await nats.flush();
  const past = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  for (const events of [live, past]) {
    await assert.rejects(within(events.next(), "the report"), (error) => {
      assert(error instanceof OversizedEventError);
      assert.deepEqual([error.event.topic, error.bytes], ["large", 20_000_000]);
      assert.match(error.message, /its payload has 20000000 bytes, and 10485760 are allowed/);
      return true;
    });
    assert.deepEqual(await takeTexts(events, 1), ["next"]);
  }
  assert.deepEqual(await takeTexts(others, 1), ["next"]);
  await nats.close();
});

testOnNats(
  "all subscribers receive the same event, with the id and the time that its publisher received",
  STREAM,
  async (bus, server, options) => {
    await using other = new NatsBus(server.url(), options);
    const here = bus.subscribe(">", REJECT_ON_LOSS);
    const there = other.subscribe("a.>", REJECT_ON_LOSS);
    await Promise.all([here.ready, there.ready]);
    const payload = Uint8Array.of(0, 255, 10, 13);
    const published = await bus.publish("a.é/50%", payload);
    const [event] = await take(here, 1);
    assert.deepEqual({ ...event }, { ...published, topic: "a.é/50%", payload });
    assert.deepEqual(await take(there, 1), [event]);
    assert.match(published.time, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z$/);
    assert(Math.abs(Date.parse(published.time) - Date.now()) < 60_000);
    const again = await bus.publish("a.é/50%", payload);
    assert.notEqual(again.id, published.id);
    assert(again.time > published.time);
  },
);

testOnNats("property: every topic and every payload arrives unchanged", STREAM, async (bus) => {
  const events = bus.subscribe(">", REJECT_ON_LOSS);
  await events.ready;
  const segment = fc.oneof(
    fc.constantFrom("*a", "a>", ">>", "%", "%2A", "a:*b", "$x", "_y", "é", "名前", "a/b"),
    fc.string({ unit: "grapheme-ascii", minLength: 1, maxLength: 10 }).filter((text) => /^[^\s.]+$/.test(text)),
  ).filter((segment) => !/^[*>]$|:\*$/.test(segment));
  const topics = fc.array(segment, { minLength: 1, maxLength: 4 })
    .map((segments) => segments.join(".")).filter((topic) => !topic.startsWith("__"));
  await fc.assert(
    fc.asyncProperty(topics, fc.uint8Array({ size: "medium" }), async (topic, payload) => {
      const { id, time } = await bus.publish(topic, payload);
      const [event] = await take(events, 1);
      assert.deepEqual({ ...event }, { id, time, topic, payload });
      // The topic is a filter that matches itself.
      const exact = bus.subscribe(topic, REJECT_ON_LOSS);
      await exact.ready;
      await bus.publish(topic, "again");
      assert.deepEqual((await take(exact, 1)).map((event) => event.topic), [topic]);
      await exact.return();
      await take(events, 1);
    }),
    { numRuns: 100, endOnFailure: true },
  );
});

testOnNats("an aborted signal leaves nothing behind, even before there is a connection", STREAM, async (bus) => {
  const already = bus.subscribe(">", { ...REJECT_ON_LOSS, signal: AbortSignal.abort() });
  assert.deepEqual(await within(already.next(), "the end"), { done: true, value: undefined });
  await already.ready;
});

testOnNats("invalid input is refused with the reason", STREAM, async (bus, server) => {
  await assert.rejects(bus.publish("a..b", ""), TopicError);
  assert.throws(() => bus.subscribe(["a", "b..c"], REJECT_ON_LOSS), FilterError);
  await assert.rejects(
    bus.publish("a", new Uint8Array(1024 * 1024)),
    (error) => error instanceof BusError && /1048576 bytes: .* takes at most 1048576/.test(error.message),
  );
  await bus.publish("a", new Uint8Array(1024 * 1024 - 100));
  const lost = new NatsBus(`nats://me:hunter2@127.0.0.1:1/x`);
  for (
    const wanted of [
      lost.publish("a", ""),
      lost.subscribe(">", REJECT_ON_LOSS).ready,
      lost.subscribe(">", REJECT_ON_LOSS).next(),
    ]
  ) {
    await assert.rejects(
      wanted,
      (error) =>
        error instanceof BusError && error.message === "cannot connect to nats://127.0.0.1:1/x: connection refused",
    );
  }
  await using stranger = new NatsBus(server.url("other"));
  await stranger.publish("a", "not for us");
});

testOnNats(
  "a subscription delivers stored events in order, then live ones, from where it asks",
  STREAM,
  async (bus, server) => {
    const ids: string[] = [];
    for (const payload of ["1", "2", "3"]) ids.push((await bus.publish("n", payload)).id);
    await using other = new NatsBus(server.url(), STREAM);
    for (const reader of [bus, other]) {
      const [start, now, after] = [
        reader.subscribe(">", { ...REJECT_ON_LOSS, from: "start" }),
        reader.subscribe(">", REJECT_ON_LOSS),
        reader.subscribe(["n", "n.*"], { ...REJECT_ON_LOSS, from: { after: ids[1] } }),
      ];
      await Promise.all([start.ready, now.ready, after.ready]);
      const { id } = await bus.publish("n", "4");
      assert.deepEqual((await takeTexts(start, 4)).slice(0, 3), ["1", "2", "3"]);
      assert.deepEqual((await take(now, 1)).map((event) => event.id), [id]);
      assert.equal((await takeTexts(after, 1))[0], "3");
      for (const subscription of [start, now, after]) await subscription.return();
    }
  },
);

testOnNats("a subscription from the last N events returns N that match, however old they are", STREAM, async (bus) => {
  const all: string[] = [];
  for (let i = 0; i < 3000; i++) {
    const topic = i % 1000 === 7 ? "rare:1" : i % 3 === 0 ? "rare.not:1" : "often";
    all.push(topic);
    if (i % 100 === 99) await Promise.all(all.slice(-100).map((topic, at) => bus.publish(topic, `${i - 99 + at}`)));
  }
  for (
    const [filter, last, expected] of [
      ["rare:*", 2, ["1007", "2007"]],
      ["rare:*", 3, ["7", "1007", "2007"]],
      ["rare:*", 100, ["7", "1007", "2007"]],
      ["rare:1", 1, ["2007"]],
      [">", 2, ["2998", "2999"]],
      ["often", 1, ["2999"]],
      ["none", 5, []],
      [">", 0, []],
    ] as const
  ) {
    const events = bus.subscribe(filter, { ...REJECT_ON_LOSS, from: { last } });
    await events.ready;
    assert.deepEqual(await takeTexts(events, expected.length), expected, `the last ${last} of ${filter}`);
    await events.return();
  }
  const events = bus.subscribe("rare:*", { ...REJECT_ON_LOSS, from: { last: 1 } });
  await events.ready;
  await bus.publish("rare:2", "new");
  assert.deepEqual(await takeTexts(events, 2), ["2007", "new"]);
  const none = bus.subscribe("none", { ...REJECT_ON_LOSS, from: { last: 5 } });
  await none.ready;
  await bus.publish("none", "new");
  assert.deepEqual(await takeTexts(none, 1), ["new"]);
});

testOnNats(
  "a subscription resumes after the event that NATS stored last, even if clocks are wrong",
  STREAM,
  async (bus, server) => {
    // The first event creates the stream.
    await bus.subscribe(">", REJECT_ON_LOSS).ready;
    const nats = await server.connect();
    const times = ["10", "05", "30", "20", "40"];
    for (const second of times) {
      const marked = headers();
      marked.set("Nats-Msg-Id", `2026-05-08T12:34:${second}.000000000Z-another`);
      nats.publish("ollie.n", second, { headers: marked });
    }
    await nats.flush();
    await nats.close();
    const events = await take(bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" }), times.length);
    assert.deepEqual(events.map(({ time }) => time.slice(17, 19)), times);
    for (const [at, { id }] of events.entries()) {
      const rest = bus.subscribe(">", { ...REJECT_ON_LOSS, from: { after: id }, until: "now" });
      assert.deepEqual(await takeTexts(rest, Infinity), times.slice(at + 1));
    }
  },
);

testOnNats(
  "a subscription refuses an id that is invalid or from another stream",
  STREAM,
  async (bus) => {
    assert.throws(
      () => bus.subscribe(">", { ...REJECT_ON_LOSS, from: { after: "x" } }),
      /"x" is not the id of an event in a stream/,
    );
    const { id } = await bus.publish("a", "1");
    for (const after of ["7-abc", id.replace(/^\d+/, "4000")]) {
      const events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: { after } });
      await events.ready;
      await assert.rejects(
        events.next(),
        (error: Error) => error.message.includes(`the event "${after}" is not in the stream`),
      );
      await bus.publish("a", "next");
      // The stream was replaced or has lost events, so any stored event may be new.
      assert.equal((await takeTexts(events, 1))[0], "1");
      await events.return();
    }
  },
);

Deno.test("a bus needs a stream that exists and stores its subjects", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using plain = await NatsServer.start();
  const refusals: readonly (readonly [string, NatsOptions, RegExp])[] = [
    [
      server.url(),
      { stream: "NONE", createStream: false },
      /the stream "NONE" at \S+ it does not exist; check the address/,
    ],
    [plain.url(), { stream: "X" }, /the server has no JetStream/],
    [
      server.url("other"),
      { stream: "EVENTS" },
      /cannot use the stream "EVENTS" at \S+: it stores ollie\.>, not other\.>; name another one/,
    ],
    [server.url(), { stream: "a.b" }, /cannot use the stream "a\.b"/],
    [
      server.url("ollie.deeper"),
      { stream: "DEEPER" },
      /cannot use the stream "DEEPER" .*overlap/,
    ],
  ];
  await using bus = new NatsBus(server.url(), STREAM);
  await bus.publish("a", "");
  for (const [url, options, reason] of refusals) {
    await using refused = new NatsBus(url, options);
    await assert.rejects(
      refused.publish("a", ""),
      (error) => error instanceof BusError && reason.test(error.message),
    );
  }
  // A stream may store more subjects than those of the bus.
  await using deeper = new NatsBus(server.url("ollie.deeper"), { stream: "EVENTS" });
  const events = deeper.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  await deeper.publish("b", "deep");
  assert.deepEqual((await take(events, 1)).map(({ topic }) => topic), ["b"]);
});

testOnNats("a stream stores a long key or producer as a hash, and recognizes it", STREAM, async (bus, server) => {
  const nats = await server.connect();
  const { streams } = await jetstreamManager(nats);
  const [a, b] = ["a", "b"].map((end) => end.padStart(1000, "0"));
  const options = [a, b].flatMap((id) => [{ key: id }, { producer: { id, sequence: 0, oldest: 0 } }]);
  for (const option of [...options, ...options]) await bus.publish("n", "", option);
  const { messages, bytes } = (await streams.info("EVENTS")).state;
  await nats.close();
  assert.equal(messages, 4);
  assert(bytes < 1000, `${bytes} bytes`);
});

// Other NATS clients.

testOnNats(
  "other NATS clients receive what the bus publishes, and the bus what they publish",
  STREAM,
  async (bus, server) => {
    const nats = await server.connect();
    const events = bus.subscribe(">", REJECT_ON_LOSS);
    await events.ready;
    const marked = headers();
    marked.set("Nats-Msg-Id", "their own");
    nats.publish("ollie.color", "red");
    nats.publish("ollie.color.50%", "blue", { headers: marked });
    nats.publish("elsewhere.color", "green");
    nats.publish("ollie.message.sent:.:.5", "hi");
    const came = await take(events, 3);
    assert.deepEqual(came.map(({ topic }) => topic), ["color", "color.50%", "message.sent:5"]);
    assert.deepEqual(decodePayloads(came), ["red", "blue", "hi"]);
    assert.equal(new Set(came.map(({ id }) => id)).size, 3);
    for (const { time } of came) assert(Math.abs(Date.parse(time) - Date.now()) < 60_000, time);

    const heard = nats.subscribe("ollie.>", { ...REJECT_ON_LOSS, max: 1 });
    await nats.flush();
    const { time } = await bus.publish("number", "one");
    for await (const message of heard) {
      assert.deepEqual([message.subject, message.string()], ["ollie.number", "one"]);
      assert(message.headers?.get("Nats-Msg-Id").startsWith(time));
    }
    const manager = await jetstreamManager(nats);
    const { config } = await manager.streams.info("EVENTS");
    assert.deepEqual([config.subjects, config.storage, config.retention], [["ollie.>"], "file", "limits"]);
    await nats.close();
  },
);

testOnNats(
  "many subscriptions share few consumers at the server, and remove them when they have caught up or ended",
  STREAM,
  async (bus, server) => {
    const nats = await server.connect();
    const manager = await jetstreamManager(nats);
    const consumers = async () => (await manager.streams.info("EVENTS")).state.consumer_count;
    for (let i = 0; i < 100; i++) await bus.publish(`n.${i}`, "");
    const all = bus.subscribe(">", REJECT_ON_LOSS);
    await all.ready;
    const past = Array.from(
      { length: 300 },
      (_, i) => bus.subscribe(`n.${i % 100}`, { ...REJECT_ON_LOSS, from: "start" }),
    );
    assert.deepEqual(
      (await Promise.all(past.map((events) => take(events, 1)))).map(([{ topic }]) => topic).slice(0, 2),
      ["n.0", "n.1"],
    );
    await bus.publish("n.0", "new");
    await takeTexts(past[0], 1);
    await takeTexts(all, 1);
    const others = Array.from({ length: 100 }, (_, i) => bus.subscribe(`x.${i}`, REJECT_ON_LOSS));
    await Promise.all(others.map(({ ready }) => ready));
    assert.equal(await consumers(), 1);
    for (const subscription of [...past, ...others, all]) await subscription.return();
    const narrow = Array.from({ length: 100 }, (_, i) => bus.subscribe(`x.${i}`, REJECT_ON_LOSS));
    await Promise.all(narrow.map(({ ready }) => ready));
    assert((await consumers()) <= 17, `${await consumers()} consumers`);
    await nats.close();
  },
);
