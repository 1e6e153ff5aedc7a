/** How a client selects stored events, and where its subscription ends. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { steppedClock } from "../../../support/turns.ts";
import { LocalHub } from "../local_hub.ts";
import { type Heard, RawWebSocket } from "../raw_websocket.ts";
import { ServedDirectory } from "../served_directory.ts";

/** Creates a hub on a directory with some events, and a client. */
async function sceneWith(...events: readonly (readonly [topic: string, payload: string])[]) {
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(temporaryDirectory());
  const bus = stack.use(new DirectoryBus(path, { sync: false }));
  const times = [];
  for (const [topic, payload] of events) times.push((await bus.publish(topic, payload)).time);
  const hub = stack.use(await LocalHub.start(path));
  const peer = stack.use(await RawWebSocket.connect(hub.port));
  const resources = stack.move();
  return { bus, hub, peer, times, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}

function subscribe(topic: unknown, more: object): object {
  return { type: "__subscribe", payload: { topic, ...more }, ref: "r" };
}

/** Without a `ref`, the client cannot tell its subscriptions apart, so it receives a new event once for all. */
function subscribeWithoutRef(topic: unknown, more: object): object {
  return { type: "__subscribe", payload: { topic, ...more } };
}

/** Returns events as their payloads, and control messages as their types. */
function summary(heard: readonly Heard[]): unknown[] {
  return heard.map(({ type, payload }) => type.startsWith("__") ? type : payload);
}

/** Receives envelopes up to one of a given type. */
async function upTo(peer: RawWebSocket, type: string): Promise<Heard[]> {
  const heard = [];
  do heard.push(await peer.hear()); while (heard[heard.length - 1].type !== type);
  return heard;
}

Deno.test("`latest` replays the last event of each topic, then the subscription is live", async () => {
  await using scene = await sceneWith(["a", "1"], ["b", "2"], ["a", "3"], ["c", "4"]);
  const { peer, bus } = scene;
  await peer.say(subscribe(["a", "b"], { replay: "latest" }));
  assert.deepEqual(summary(await upTo(peer, "__subscribed")), [2, 3, "__subscribed"]);
  await bus.publish("a", "5");
  assert.equal((await peer.hear()).payload, 5);
});

Deno.test("`since` replays the events dated from a time on", async () => {
  await using scene = await sceneWith(["a", "1"], ["a", "2"], ["a", "3"]);
  const { peer, times } = scene;
  await peer.say(subscribe("a", { since: times[1] }));
  assert.deepEqual(summary(await upTo(peer, "__subscribed")), [2, 3, "__subscribed"]);
  await peer.say(subscribe("a", { since: "10m", replay: "all" }));
  assert.deepEqual(summary(await upTo(peer, "__subscribed")), [1, 2, 3, "__subscribed"]);
});

Deno.test("a subscription until now ends after the stored events", async () => {
  await using scene = await sceneWith(["a", "1"], ["b", "2"], ["a", "3"]);
  const { peer, bus } = scene;
  await peer.say(subscribe("a", { replay: "all", until: "now" }));
  const heard = await upTo(peer, "__ended");
  assert.deepEqual(summary(heard), [1, 3, "__subscribed", "__ended"]);
  assert.deepEqual(heard[2].payload, { topic: "a", ref: "r", until: "now" });
  assert.deepEqual(heard[3].payload, { topic: "a", ref: "r" });
  await bus.publish("a", "4");
  await peer.subscribe("b");
  await bus.publish("b", "5");
  assert.equal((await peer.hear()).payload, 5);
});

Deno.test("a subscription until now ends also if no event matches", async () => {
  await using scene = await sceneWith(["a", "1"]);
  await scene.peer.say(subscribe("b", { replay: "latest", until: "now" }), subscribe("b", { until: "now" }));
  assert.deepEqual(
    summary([...await upTo(scene.peer, "__ended"), ...await upTo(scene.peer, "__ended")]),
    ["__subscribed", "__ended", "__subscribed", "__ended"],
  );
});

Deno.test("a subscription until a time is live until then", async () => {
  await using scene = await sceneWith(["a", "1"]);
  const { peer, bus } = scene;
  const until = new Date(Date.now() + 3000).toISOString();
  await peer.say(subscribe("a", { until }));
  const [{ payload }] = await upTo(peer, "__subscribed");
  assert.equal(payload.until, until.replace("Z", "000000Z"));
  assert.equal(typeof peer.position, "string");
  await bus.publish("a", "2");
  assert.deepEqual(summary(await upTo(peer, "__ended")), [2, "__ended"]);
  assert(new Date().toISOString() >= until);
});

Deno.test("a subscription with an end does not change the client's other filters", async () => {
  await using scene = await sceneWith(["a", "1"]);
  const { peer, bus } = scene;
  await peer.subscribe("a");
  await peer.say(subscribe("a", { replay: "all", until: "now" }));
  assert.deepEqual(summary(await upTo(peer, "__ended")), [1, "__subscribed", "__ended"]);
  await bus.publish("a", "2");
  assert.equal((await peer.hear()).payload, 2);
});

Deno.test("a subscription until a time does not delay the next replay, and no live event is repeated", async () => {
  await using scene = await sceneWith(["a", "1"], ["b", "2"]);
  const { peer, bus } = scene;
  await peer.say(
    subscribeWithoutRef("a", { replay: "all", until: "2100-01-01" }),
    subscribeWithoutRef(">", { replay: "all" }),
  );
  assert.deepEqual(summary(await upTo(peer, "__subscribed")), [1, "__subscribed"]);
  assert.deepEqual(summary(await upTo(peer, "__subscribed")), [1, 2, "__subscribed"]);
  for (let i = 3; i < 100; i++) await bus.publish("a", `${i}`);
  assert.deepEqual(summary(await peer.take(97)), Array.from({ length: 97 }, (_, i) => i + 3));
  assert.deepEqual(await peer.settled(), []);
});

Deno.test("a client that repeats a request receives the events again, while another subscription lasts", async () => {
  await using scene = await sceneWith(["a", "1"]);
  const { peer, bus } = scene;
  await peer.subscribe("a");
  await peer.say(subscribeWithoutRef(">", { until: "2100-01-01" }));
  await upTo(peer, "__subscribed");
  await bus.publish("a", "2");
  assert.equal((await peer.hear()).payload, 2);
  for (const until of ["now", undefined]) {
    await peer.say(subscribeWithoutRef("a", { replay: "all", until }));
    assert.deepEqual(summary(await upTo(peer, "__subscribed")), [1, 2, "__subscribed"]);
    if (until !== undefined) await upTo(peer, "__ended");
  }
});

Deno.test("a subscription with an end can have only the events that contain some texts", async () => {
  await using scene = await sceneWith(
    ["wall.red", "1"],
    ["a", '"a [RED] wall"'],
    ["a", '{"colors":["red",2]}'],
    ["a", "blue wall"],
    ["a", "re d"],
  );
  const { peer, times } = scene;
  const found = async (text: unknown) => {
    await peer.say(subscribe(">", { replay: "all", until: "now", text }));
    const heard = await upTo(peer, "__ended");
    assert.deepEqual(heard[0], { type: "__searched", id: "", payload: { topic: ">", ref: "r", time: times[0] } });
    return summary(heard.slice(1, -2));
  };
  assert.deepEqual(await found("Red"), [1, "a [RED] wall", { colors: ["red", 2] }]);
  assert.deepEqual(await found(["wall", "red"]), [1, "a [RED] wall"]);
  assert.deepEqual(await found("[red]"), ["a [RED] wall"]);
  assert.deepEqual(await found("payload"), []);
});

Deno.test("the hub refuses `text` without `until`, and a text that it cannot search for", async () => {
  await using scene = await sceneWith();
  const { peer } = scene;
  await peer.say(subscribe("a", { replay: "all", text: "red" }));
  assert.equal((await peer.hear()).payload.reason, '"text" needs an "until"');
  for (const text of [5, "", "x".repeat(101), Array(11).fill("x"), [["x"]]]) {
    await peer.say(subscribe("a", { until: "now", replay: "all", text }));
    assert.match((await peer.hear()).payload.reason, /^"text" takes a text of 1 to 100 characters, or a list of 10/);
  }
});

Deno.test("the hub answers while it searches a long payload", async () => {
  await using hub = await ServedDirectory.start();
  await hub.bus.publish("a", `${"x".repeat(10_000_000)}y`);
  using peer = await RawWebSocket.connect(Number(new URL(hub.url).port));
  using _clock = steppedClock(0.5);
  // All but the last are at the end of the payload.
  const text = [...Array.from({ length: 4 }, (_, i) => `${"x".repeat(90 + i)}y`), `${"x".repeat(99)}z`];
  await peer.say(subscribe("a", { replay: "all", until: "now", text }));
  await upTo(peer, "__searched");
  let answers = -1;
  for (let type = "__pong"; type === "__pong"; answers++) {
    await peer.say({ type: "__ping", payload: null });
    ({ type } = await peer.hear());
  }
  // The hub could also answer between two texts.
  assert(answers > 2 * text.length, `${answers}`);
});

Deno.test("a client can cancel a subscription with an end", async () => {
  await using scene = await sceneWith(["a", "1"]);
  const { peer, bus } = scene;
  await peer.say(subscribe(["a", "b"], { until: "2100-01-01" }));
  await upTo(peer, "__subscribed");
  await peer.say({ type: "__unsubscribe", payload: { topic: "a" } });
  assert.deepEqual(await peer.settled(), []);
  await bus.publish("a", "2");
  await bus.publish("b", "3");
  assert.equal((await peer.hear()).payload, 3);
  await peer.say({ type: "__unsubscribe", payload: { topic: "b" } });
  assert.deepEqual(await peer.settled(), []);
  // The cancelled subscription does not count towards the limit of 100.
  for (let i = 0; i < 100; i++) {
    await peer.say(subscribe("a", { until: "2100-01-01" }));
    await upTo(peer, "__subscribed");
  }
  await peer.say(subscribe("a", { until: "2100-01-01" }));
  assert.match((await peer.hear()).payload.reason, /100 subscriptions with "until" at once, and no more$/);
});

Deno.test("a client that unsubscribes also cancels the pending replays", async () => {
  // More than the hub sends to a client that does not read.
  await using scene = await sceneWith(...Array(100).fill(["a", "x".repeat(100_000)]));
  const { peer, bus } = scene;
  const all = subscribe("a", { replay: "all" });
  await peer.say(all, all, subscribe("a", { replay: "all", until: "now" }), {
    type: "__unsubscribe",
    payload: { topic: "a" },
  });
  await peer.settled();
  await bus.publish("a", "2");
  await peer.subscribe("b");
  await bus.publish("b", "3");
  assert.equal((await peer.hear()).payload, 3);
});

Deno.test("a client learns nothing about last events that it may not read", async () => {
  using directory = temporaryDirectory();
  const tokens = await Tokens.parse("one alice sub=a sub=direct:*\n");
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  for (const topic of ["a", "direct:alice", "direct:bob", "b"]) await bus.publish(topic, JSON.stringify(topic));
  await using hub = await LocalHub.start(`${directory.path}/bus`, { tokens });
  using peer = await RawWebSocket.connect(hub.port, { headers: { authorization: "Bearer one" } });
  await peer.say(subscribe(["a", "direct:*"], { replay: "latest" }));
  const heard = await upTo(peer, "__subscribed");
  assert.deepEqual(summary(heard), ["a", "direct:alice", "__subscribed"]);
  assert.doesNotMatch(JSON.stringify(heard), /bob/);
  await peer.say(subscribe(["a", "direct:*"], { replay: "latest", until: "now" }));
  assert.deepEqual(summary(await upTo(peer, "__ended")).slice(-2), ["__subscribed", "__ended"]);
  await peer.say(subscribe("b", { replay: "latest", until: "now" }));
  assert.equal((await peer.hear()).payload.reason, 'alice may not subscribe to "b", only to "a", "direct:*"');
});

Deno.test("a bus that keeps no events serves subscriptions until a time, and refuses to replay", async () => {
  await using hub = await LocalHub.start();
  using peer = await RawWebSocket.connect(hub.port);
  for (const stored of [{ replay: "latest" }, { since: "1m" }]) {
    await peer.say(subscribe("a", { ...stored, until: "now" }));
    const { type, payload } = await peer.hear();
    assert.deepEqual([type, payload.ref, payload.refused], ["__error", "r", true]);
    assert.match(payload.reason, /keeps no events/);
  }
  await peer.say(subscribe("a", { until: new Date(Date.now() + 3000).toISOString() }));
  await upTo(peer, "__subscribed");
  await peer.say({ type: "a", payload: "red" });
  assert.deepEqual(summary(await upTo(peer, "__ended")), ["red", "__ended"]);
});

Deno.test("a subscription to a bus that closes does not end as if it were complete", async () => {
  const bus = new MemoryBus();
  const hub = await serveHub(bus, { port: 0 });
  using peer = await RawWebSocket.connect(Number(new URL(hub.url).port));
  await peer.say(subscribe("a", { until: "2100-01-01" }));
  await upTo(peer, "__subscribed");
  await bus.close();
  assert.equal((await peer.ending())?.code, 1013);
  await hub[Symbol.asyncDispose]();
});

Deno.test("a hub sends and receives headers", async () => {
  await using hub = await LocalHub.start();
  using peer = await RawWebSocket.connect(hub.port);
  await peer.subscribe("a");
  const headers = { "content-type": "text/plain", "ce-source": "é" };
  await peer.say({ type: "a", payload: "red", headers }, { type: "a", payload: "blue", headers: {} });
  assert.deepEqual(await peer.take(2), [
    { type: "a", id: "", payload: "red", headers },
    { type: "a", id: "", payload: "blue" },
  ]);
  for (const wrong of [[], "x", null, { "a b": "c" }, { a: 1 }, { a: "\n" }, { a: "x".repeat(9000) }]) {
    await peer.say({ type: "a", payload: "red", headers: wrong });
    assert.match(
      (await peer.hear()).payload.reason,
      /^"headers" (takes an object with a text for each name|are invalid: )/,
    );
  }
});
