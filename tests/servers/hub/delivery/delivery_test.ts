/** Which events a client of a hub receives, live or stored: each once and in order. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { LocalHub } from "../local_hub.ts";
import { type Heard, RawWebSocket } from "../raw_websocket.ts";

/** The type and payload of an event, which most tests compare. */
const brief = ({ type, payload }: Heard) => [type, payload];

Deno.test("a subscriber receives an event once, however many filters match, also if it published the event", async () => {
  await using hub = await LocalHub.start();
  using sender = await RawWebSocket.connect(hub.port);
  using receiver = await RawWebSocket.connect(hub.port);
  using other = await RawWebSocket.connect(hub.port);
  await sender.subscribe("session.*.state", "session.a.state", "session.>", ">", "*", "session.a.>");
  await receiver.subscribe("session.*.state", "*.a.*", "message.sent:*");
  await other.subscribe("session.*", "session.b.state", "session.a", "message.sent", "message.*:conv-1");
  await sender.say(
    { type: "session.a.state", payload: { up: true } },
    { type: "message.sent", id: "conv-1", payload: ["hello"] },
    // The type can also end with the id. The topic is then the same as with a separate id.
    { type: "message.sent:conv-2", payload: null },
    { type: "number", payload: 5 },
  );
  const all = [
    { type: "session.a.state", id: "", payload: { up: true } },
    { type: "message.sent", id: "conv-1", payload: ["hello"] },
    { type: "message.sent", id: "conv-2", payload: null },
    { type: "number", id: "", payload: 5 },
  ];
  assert.deepEqual(await sender.take(4), all);
  assert.deepEqual(await receiver.take(3), all.slice(0, 3));
  for (const peer of [sender, receiver, other]) assert.deepEqual(await peer.settled(), []);
  assert.equal(await hub.metric("events_delivered_total"), 7);
});

Deno.test("a cancelled filter brings no events, unless another filter of the client matches them", async () => {
  await using hub = await LocalHub.start();
  using peer = await RawWebSocket.connect(hub.port);
  await peer.subscribe("a", ">", "b:*", "b:1", "last");
  const events = ["a", "b:1", "c"].map((type) => ({ type, payload: 1 }));
  const heardAfter = async (...topics: unknown[]) => {
    const requests = topics.map((topic) => ({ type: "__unsubscribe", payload: { topic } }));
    await peer.say(...requests, ...events, { type: "last", payload: null });
    const heard = [];
    for (let envelope; (envelope = await peer.hear()).type !== "last";) heard.push(envelope);
    return heard.map(({ type, id }) => `${type}:${id}`);
  };
  assert.deepEqual(await heardAfter("a"), ["a:", "b:1", "c:"]);
  assert.deepEqual(await heardAfter(">"), ["b:1"]);
  assert.deepEqual(await heardAfter("b:2", "b"), ["b:1"]);
  assert.deepEqual(await heardAfter(["b:*"]), ["b:1"]);
  assert.deepEqual(await heardAfter(["b:1", "a"]), []);
  await peer.subscribe("c");
  assert.deepEqual(await heardAfter(), ["c:"]);
  assert.equal(await hub.metric("subscriptions"), 2);
});

Deno.test("a publisher that sends a ref gets the event's id, or the error", async () => {
  using directory = temporaryDirectory();
  await using hub = await LocalHub.start(directory.path);
  using peer = await RawWebSocket.connect(hub.port);
  const refs = [1, "two", null, { a: [1] }, 12345678901234567890n, false, ""];
  for (const ref of refs) {
    // The answer repeats the digits of the number, also if JavaScript cannot represent it.
    const written = typeof ref === "bigint" ? String(ref) : JSON.stringify(ref);
    await peer.send({ opcode: 1, payload: `{"type":"color","payload":"red","ref":${written}}` });
    const text = await peer.text();
    const { type, payload: { receipts: [[, at, time]] } } = JSON.parse(text);
    assert(text.includes(`"receipts":[[${written},`), text);
    assert.deepEqual([type, Deno.readTextFileSync(`${directory.path}/events/${at}`)], ["__published", "red"]);
    assert.match(at, /_color$/);
    assert.match(time, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z$/);
    assert.equal(at.slice(0, 29), time.slice(0, 29).replace(".", ","));
  }
  await peer.say({ type: "color", payload: "red" }, { type: "a b", payload: 1, ref: "x" });
  const [refused, ...more] = await peer.settled();
  assert.deepEqual([refused.type, refused.payload.ref, more], ["__error", "x", []]);
  await until("the last event", () => [...Deno.readDirSync(`${directory.path}/events`)].length === refs.length + 1);
});

Deno.test("a replay has all stored events, the last few, none, or those after an event", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const ids: string[] = [];
  for (let i = 0; i < 10; i++) ids.push((await bus.publish(i % 2 === 0 ? "even" : "odd", String(i))).id);
  await using hub = await LocalHub.start(directory.path);
  for (
    const [asked, expected] of [
      [{ topic: ">", replay: "all" }, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]],
      [{ topic: ["even", "nothing"], replay: "all" }, [0, 2, 4, 6, 8]],
      [{ topic: ">", replay: 3 }, [7, 8, 9]],
      [{ topic: ["odd", ">"], replay: 3 }, [7, 8, 9]],
      [{ topic: "odd", replay: 3 }, [5, 7, 9]],
      [{ topic: "odd", replay: 1e6 }, [1, 3, 5, 7, 9]],
      [{ topic: "odd", replay: 0 }, []],
      [{ topic: ">", after: ids[7] }, [8, 9]],
      [{ topic: "even", after: ids[7] }, [8]],
      [{ topic: ">", after: ids[9] }, []],
      // An id between two events is a position as well.
      [{ topic: ">", after: ids[7].replace(/_.*/, "_zebra") }, [8, 9]],
    ] as const
  ) {
    using peer = await RawWebSocket.connect(hub.port);
    await peer.say({ type: "__subscribe", payload: asked, ref: 7 });
    const said = JSON.stringify(asked);
    const heard = await peer.take(expected.length + 1);
    const { type, payload } = heard.pop() ?? {};
    assert.deepEqual(heard.map(brief), expected.map((i) => [i % 2 === 0 ? "even" : "odd", i]), said);
    assert.deepEqual([type, payload.topic, payload.ref], ["__subscribed", asked.topic, 7], said);
    for (const { at, time, ref, payload: i } of heard) {
      assert.deepEqual([at, ref], [ids[i], 7], said);
      assert.equal(time, `${ids[i].slice(0, 29).replace(",", ".")}Z`, said);
    }
    assert.deepEqual(await peer.settled(), [], said);
    await peer.say({ type: "__subscribe", payload: { topic: asked.topic, after: peer.position } });
    assert.equal((await peer.hear()).type, "__subscribed", said);
  }
});

Deno.test("live events follow a replay, with their ids, and cancelled filters bring none", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "1");
  await using hub = await LocalHub.start(directory.path);
  using peer = await RawWebSocket.connect(hub.port);
  await peer.say({ type: "__subscribe", payload: { topic: ["color", "number"], replay: "all" } });
  assert.deepEqual((await peer.take(2)).map(({ type }) => type), ["color", "__subscribed"]);
  const { id, time } = await bus.publish("color", "2");
  assert.deepEqual(await peer.hear(), { type: "color", id: "", payload: 2, at: id, time, position: peer.position });
  // The client has asked for positions before. So it also receives them for its new filters.
  await peer.subscribe("session.>");
  const other = await bus.publish("session.a", "3");
  assert.deepEqual(await peer.hear(), {
    type: "session.a",
    id: "",
    payload: 3,
    at: other.id,
    time: other.time,
    position: peer.position,
  });
  await peer.say({ type: "__unsubscribe", payload: { topic: "color" } });
  await peer.settled();
  await bus.publish("color", "4");
  await bus.publish("number", "5");
  assert.deepEqual(brief(await peer.hear()), ["number", 5]);

  // Cancelled before any event has come.
  using quick = await RawWebSocket.connect(hub.port);
  await quick.say(
    { type: "__subscribe", payload: { topic: ["color", "number"], replay: "all" } },
    { type: "__unsubscribe", payload: { topic: "color" } },
  );
  assert.deepEqual(brief(await quick.hear()), ["number", 5]);
  assert.equal((await quick.hear()).type, "__subscribed");
  // The client cancels this filter before its replay begins, so it receives no event.
  await quick.say(
    { type: "__subscribe", payload: { topic: "color", replay: "all" } },
    { type: "__unsubscribe", payload: { topic: "color" } },
  );
  assert.deepEqual(await quick.settled(), []);
  assert.equal(await hub.metric("subscriptions"), 3);
  // Subscribed again.
  await quick.say({ type: "__subscribe", payload: { topic: "color", replay: 1 } });
  assert.deepEqual(brief(await quick.hear()), ["color", 4]);
});

Deno.test("a client of an empty bus gets a position from which it can resume", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using hub = await LocalHub.start(directory.path);
  const positions = [];
  for (const replay of [0, "all"]) {
    using first = await RawWebSocket.connect(hub.port);
    await first.say({ type: "__subscribe", payload: { topic: `color.${replay}`, replay } });
    assert.equal((await first.hear()).type, "__subscribed");
    positions.push(first.position);
  }
  const { id, time } = await bus.publish("color", "red");
  for (const after of positions) {
    using peer = await RawWebSocket.connect(hub.port);
    await peer.say({ type: "__subscribe", payload: { topic: "color", after } });
    const first = await peer.hear();
    // The event is live if the hub had not seen it yet.
    const received = first.type === "__subscribed" ? await peer.hear() : first;
    assert.deepEqual(received, { type: "color", id: "", payload: "red", at: id, time, position: peer.position });
  }
});

Deno.test("a bus that stores nothing reports ids, but no positions, and refuses a replay", async () => {
  await using hub = await LocalHub.start();
  using peer = await RawWebSocket.connect(hub.port);
  await peer.say({ type: "__subscribe", payload: { topic: "color", replay: 0 } });
  assert.deepEqual(await peer.hear(), { type: "__subscribed", id: "", payload: { topic: "color" } });
  await peer.say({ type: "color", payload: "red" });
  const { at, time, ...event } = await peer.hear();
  assert.deepEqual([event, typeof at], [{ type: "color", id: "", payload: "red" }, "string"]);
  assert.match(time, /Z$/);
  await peer.say({ type: "__subscribe", payload: { topic: "number", after: at } });
  assert.match((await peer.hear()).payload.reason, /a mem: bus keeps no events/);
  assert.equal(await hub.metric("subscriptions"), 1);
});

Deno.test("an event of a script, with spaces in its topic, is delivered with `%20`", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  const name = "2026-05-08T12:34:56,000000001+00:00_two words:x";
  Deno.writeTextFileSync(`${directory.path}/events/${name}`, "red");
  await using hub = await LocalHub.start(directory.path);
  using peer = await RawWebSocket.connect(hub.port);
  await peer.say({ type: "__subscribe", payload: { topic: ">", replay: "all" } });
  const { at, ...event } = await peer.hear();
  assert.deepEqual(event, {
    type: "two%20words",
    id: "x",
    payload: "red",
    time: "2026-05-08T12:34:56.000000001Z",
    position: peer.position,
  });
  assert.equal(at, name);
});

Deno.test("a basic client receives each byte of a quoted number with white space or an escape", async () => {
  await using hub = await LocalHub.start();
  using peer = await RawWebSocket.connect(hub.port);
  await peer.subscribe("a");
  for (const payload_base64 of ['"4"\n', '"\\u0034"'].map(btoa)) {
    await peer.say({ type: "a", payload_base64 });
    assert.deepEqual(await peer.hear(), { type: "a", id: "", payload: "4", payload_base64 });
  }
});
