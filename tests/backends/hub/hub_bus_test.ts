/** HubBus, which uses a hub as a bus. */
import assert from "node:assert/strict";
import { HubBus, MemoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { Access, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { BusError, FilterError, link, TopicError, UnreadableEventError } from "../../../mod.ts";
import { LocalHub } from "../../servers/hub/local_hub.ts";
import { createEvent, getTime, ScriptedHub } from "../../servers/hub/scripted_hub.ts";
import { Switchboard } from "../../servers/hub/switchboard.ts";
import { within } from "../../support/deadline.ts";
import { ollie } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { decodePayloads, REJECT_ON_LOSS, take, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** The header by which a client tells the errors of a hub from those of a proxy. */
const HUB_ERROR = { "ollie-error-code": "forbidden" };

Deno.test("a HubBus rejects invalid addresses, topics and filters with a reason", async () => {
  await using bus = new HubBus("ws://127.0.0.1:1");
  await assert.rejects(bus.publish("a..b", ""), TopicError);
  assert.throws(() => bus.subscribe("a.>.b", REJECT_ON_LOSS), FilterError);
  await assert.rejects(openRawBus("ws://"), BusError);
  await assert.rejects(openRawBus("wss://a#b"), BusError);
  assert(await openRawBus("WS://127.0.0.1") instanceof HubBus);
});

Deno.test("a HubBus that cannot connect the first time rejects with the reason", async () => {
  async function reasons(bus: HubBus): Promise<void> {
    await using subscription = bus.subscribe("n", REJECT_ON_LOSS);
    const errors = await Promise.all(
      [subscription.ready, subscription.next(), bus.publish("n", "x"), bus.publish("n", "y")].map((promise) =>
        (promise as Promise<unknown>).then(() => assert.fail("it worked"), (error) => error)
      ),
    );
    for (const error of errors) assert(error instanceof BusError);
    const messages = new Set(errors.map(({ message }) => message));
    assert.equal(messages.size, 1);
    for (const message of messages) throw new Error(message);
  }
  const refusing = (status: number) => ({ refuse: () => new Response("no", { status, headers: HUB_ERROR }) });
  {
    await using lost = new HubBus("ws://127.0.0.1:1");
    await assert.rejects(reasons(lost), /^Error: cannot connect to ws:\/\/127\.0\.0\.1:1\/: no hub answers there/);
  }
  for (
    const [status, token, reason] of [
      [401, undefined, /: the hub requires a token, and none was given \(401\); in the address, write :TOKEN@/],
      [401, "wrong", /: the hub does not accept the token \(401\)$/],
      [403, undefined, /its operator can allow it with --allow-origin or --trust-proxy \(403\)$/],
      [431, "t".repeat(9000), /the token is too long/],
      [503, undefined, /\(503\)$/],
      [200, undefined, /accepts no WebSocket \(status 200\)/],
    ] as const
  ) {
    await using hub = new ScriptedHub(refusing(status));
    await using bus = new HubBus(hub.url, { token });
    await assert.rejects(reasons(bus), reason);
  }
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  await using subscription = bus.subscribe("n", REJECT_ON_LOSS);
  (await hub.next()).close(1008, "not you");
  await assert.rejects(subscription.ready, /^BusError: cannot connect to ws:.*: not you$/);
});

Deno.test("a publisher that could not connect tries again with the next event", async () => {
  const port = await freePort();
  await using bus = new HubBus(`ws://127.0.0.1:${port}`);
  await assert.rejects(bus.publish("n", "x"), /cannot connect/);
  await using hub = new ScriptedHub({ port });
  const published = bus.publish("n", "y");
  assert.equal(await (await hub.next()).publish("7"), "y");
  assert.deepEqual(await published, { id: "7", time: getTime(0) });
});

Deno.test("a subscription fails when the hub no longer accepts its token", async () => {
  let forbidden = false;
  await using hub = new ScriptedHub({
    refuse: () => forbidden ? new Response("", { status: 401, headers: HUB_ERROR }) : undefined,
  });
  await using bus = new HubBus(hub.url, { token: "old" });
  await using subscription = bus.subscribe("n", REJECT_ON_LOSS);
  const peer = await hub.next();
  await peer.accept("p1");
  await subscription.ready;
  const published = bus.publish("n", "x").catch((error) => error);
  await peer.next();
  forbidden = true;
  peer.close();
  await assert.rejects(subscription.next(), /does not accept the token/);
  assert.match((await published).message, /does not accept the token/);
});

Deno.test("a subscription asks the hub for its start position", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  for (
    const [from, beginning] of [
      [undefined, { replay: 0 }],
      ["now", { replay: 0 }],
      ["start", { replay: "all" }],
      [{ last: 3 }, { replay: 3 }],
      [{ after: "7" }, { after: "7" }],
    ] as const
  ) {
    await using subscription = bus.subscribe(["n", "m"], { ...REJECT_ON_LOSS, from });
    const peer = await hub.next();
    assert.deepEqual(await peer.accept("p9"), { topic: ["n", "m"], ...beginning, via: true });
    await subscription.ready;
    assert.equal(subscription.position, "p9");
    peer.events(10);
    const [event] = await take(subscription, 1);
    assert.deepEqual({ ...event }, {
      id: "10",
      time: getTime(10),
      topic: "n",
      payload: new TextEncoder().encode("10"),
    });
    assert.equal(subscription.position, "p10");
  }
  // A subscription without a filter asks the hub for nothing. It is ready once it has connected.
  await using nothing = bus.subscribe([], REJECT_ON_LOSS);
  await hub.next();
  await within(nothing.ready, "a subscription to nothing");
});

Deno.test("a subscription is ready when its replay begins, even if no event has been read", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  await using subscription = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
  const peer = await hub.next();
  const { ref } = await peer.expect("__subscribe");
  peer.send({ type: "__position", payload: { ref, position: "p0", time: getTime(9) } });
  await within(subscription.ready, "readiness");
  assert.equal(subscription.position, "p0");
  peer.close();
  const again = await hub.next();
  const asked = await again.expect("__subscribe");
  assert.deepEqual(asked.payload, { topic: ["n"], after: "p0", via: true });
  again.replay(asked, 1, 2);
  assert.deepEqual(await takeTexts(subscription, 2), ["1", "2"]);
});

Deno.test("a subscription fails with the reason for which the hub refuses it", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  await using subscription = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
  const peer = await hub.next();
  await peer.refuse("a mem: bus keeps no events");
  await assert.rejects(subscription.ready, /^BusError: ws:.*: a mem: bus keeps no events$/);
  await within(peer.closed, "the end of its connection");
  await assert.rejects(subscription.next(), BusError);
});

Deno.test("a HubBus sends and receives payloads to the byte", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  await using subscription = bus.subscribe("n", REJECT_ON_LOSS);
  const peer = await hub.next();
  await peer.accept("p0");
  const text = new TextEncoder();
  const payloads = [
    "",
    "red",
    "red\n",
    '"red"',
    "1.0",
    "12345678901234567890",
    '{"a": [1.50, "b"],\n "c": null}',
    "null",
    " 5",
    "\ufeff1",
    '"\\ud800"',
  ].map((payload) => text.encode(payload));
  payloads.push(Uint8Array.from({ length: 256 }, (_, i) => i));
  const published = payloads.map((payload) => bus.publish("n", payload));
  for (const [i] of payloads.entries()) {
    const { ref, ...frame } = await peer.next();
    peer.raw(JSON.stringify({ ...frame, at: `${i}`, time: getTime(i) }));
    peer.send({ type: "__published", payload: { receipts: [[ref, `${i}`, getTime(i)]] } });
  }
  await Promise.all(published);
  const events = await take(subscription, payloads.length);
  // This loop skips two numbers, since `JSON.parse` has changed them in the frames. The second loop tests them.
  for (const [i, event] of events.entries()) {
    if (["1.0", "12345678901234567890"].includes(new TextDecoder().decode(payloads[i]))) continue;
    assert.deepEqual(event.payload, payloads[i]);
  }
  for (const payload of ["1.0", "12345678901234567890", '{"a":[1e1,-0]}']) {
    peer.raw(`{"type":"n","id":"","payload":${payload},"at":"${payload.length + 100}","time":"${getTime(20)}"}`);
    assert.deepEqual(await takeTexts(subscription, 1), [payload]);
  }
});

Deno.test("a subscription resumes after the hub was restarted, and returns each event once", async () => {
  const first = new ScriptedHub();
  // Another program could take the port of the first hub.
  await using line = new Switchboard(first.port);
  await using bus = new HubBus(`ws://127.0.0.1:${line.port}/`);
  await using subscription = bus.subscribe("n", REJECT_ON_LOSS);
  const peer = await first.next();
  await peer.accept("p0");
  peer.events(1, 2);
  assert.deepEqual(await takeTexts(subscription, 2), ["1", "2"]);
  await first[Symbol.asyncDispose]();
  await using second = new ScriptedHub();
  line.target = second.port;
  const again = await second.next();
  const asked = await again.expect("__subscribe");
  assert.deepEqual(asked.payload, { topic: ["n"], after: "p2", via: true });
  again.replay(asked, 3);
  again.subscribed(asked, "p3");
  assert.deepEqual(await takeTexts(subscription, 1), ["3"]);
});

Deno.test("a subscription that may have missed events fails and reports it", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  await using subscription = bus.subscribe("n", REJECT_ON_LOSS);
  const peer = await hub.next();
  await peer.accept();
  peer.events(1);
  assert.deepEqual(await takeTexts(subscription, 1), ["1"]);
  peer.close();
  const again = await hub.next();
  await again.refuse("a mem: bus keeps no events");
  await assert.rejects(
    subscription.next(),
    /cannot resume a subscription at ws:.*: a mem: bus keeps no events; events may have been missed$/,
  );
  assert.deepEqual(await subscription.next(), { done: true, value: undefined });
});

Deno.test("a subscription reports an unreadable event in its place and continues", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  await using subscription = bus.subscribe("n", REJECT_ON_LOSS);
  const peer = await hub.next();
  await peer.accept("p0");
  peer.send(
    createEvent("n", 1),
    { type: "__error", payload: { code: "unreadable", reason: "cannot read 2" } },
    createEvent("n", 3),
  );
  assert.deepEqual(await takeTexts(subscription, 1), ["1"]);
  await assert.rejects(
    subscription.next(),
    (error) => error instanceof UnreadableEventError && /cannot read 2/.test(error.message),
  );
  assert.deepEqual(await takeTexts(subscription, 1), ["3"]);
});

Deno.test("a subscription to a server that is not a hub fails and says so", async () => {
  for (
    const [envelope, reason] of [
      [{ type: "n", payload: 1, at: "1" }, /without "at" and "time", so it is not a hub/],
      [{ type: "n", payload: null, payload_base64: "?", at: "1", time: "x" }, /is not base64, so it is not a hub/],
    ] as const
  ) {
    await using hub = new ScriptedHub();
    await using bus = new HubBus(hub.url);
    await using subscription = bus.subscribe("n", REJECT_ON_LOSS);
    const peer = await hub.next();
    await peer.accept("p0");
    peer.send(envelope);
    await assert.rejects(subscription.next(), reason);
  }
});

Deno.test("a HubBus that only subscribes closes its connection with the last subscription, however they end", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  const stop = new AbortController();
  const subscriptions = [
    bus.subscribe("a", REJECT_ON_LOSS),
    bus.subscribe("b", REJECT_ON_LOSS),
    bus.subscribe("c", { ...REJECT_ON_LOSS, signal: stop.signal }),
  ];
  const peer = await hub.next();
  await peer.accept("p0");
  peer.send(createEvent("a", 1), createEvent("b", 2));
  assert.deepEqual(decodePayloads(await take(subscriptions[0], 1)), ["1"]);
  await subscriptions[0].return();
  for await (const _ of subscriptions[1]) break;
  stop.abort();
  await within(peer.closed, "the end of a connection");
  const aborted = bus.subscribe("d", { ...REJECT_ON_LOSS, signal: stop.signal });
  assert.deepEqual(await aborted.next(), { done: true, value: undefined });
});

Deno.test("a closed HubBus rejects every call", async () => {
  await using hub = new ScriptedHub();
  const bus = new HubBus(hub.url);
  const subscription = bus.subscribe("n", REJECT_ON_LOSS);
  const first = bus.publish("n", "1");
  const peer = await hub.next();
  await peer.expect("__subscribe");
  const [, id] = await Promise.all([
    within(bus[Symbol.asyncDispose](), "the end of the bus"),
    peer.publish("7"),
  ]);
  assert.equal(id, 1);
  assert.equal((await first).id, "7");
  assert.deepEqual(await subscription.next(), { done: true, value: undefined });
  await assert.rejects(bus.publish("n", "2"), /was closed/);
  await assert.rejects(bus.subscribe("n", REJECT_ON_LOSS).ready, /was closed/);
  assert.equal(hub.size, 0);
});

// From here on, the tests use a real hub.

Deno.test("an event published through a hub is on its bus with the same bytes and id", async () => {
  using directory = temporaryDirectory();
  await using hub = await LocalHub.start(directory.path);
  await using there = await openRawBus(directory.path);
  await using bus = await openRawBus(hub.wsUrl);
  await using live = bus.subscribe(">", REJECT_ON_LOSS);
  await live.ready;
  const text = new TextEncoder();
  const payloads = [
    new Uint8Array(0),
    ...["red\n", "a\nb\n\n", '"5"', " 5 \r\n", "1.0", "12345678901234567890", '{"a": [1.50, "b"],\n "c": null}'].map((
      payload,
    ) => text.encode(payload)),
    Uint8Array.from({ length: 256 }, (_, i) => i),
    new Uint8Array(700_000).fill(200),
  ];
  const published = [];
  for (const payload of payloads) published.push(await bus.publish("message.sent:c", payload));
  const events = await take(there.subscribe(">", { ...REJECT_ON_LOSS, from: "start" }), payloads.length);
  assert.deepEqual(events.map(({ payload }) => payload), payloads);
  assert.deepEqual(events.map(({ id, time }) => ({ id, time })), published);
  assert.deepEqual(await take(live, payloads.length), events);
  assert.deepEqual(await take(bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" }), payloads.length), events);
  assert.deepEqual(await take(bus.subscribe(">", { ...REJECT_ON_LOSS, from: { last: 2 } }), 2), events.slice(-2));
  assert.deepEqual(
    await take(bus.subscribe("*.*", { ...REJECT_ON_LOSS, from: { after: published[3].id } }), 1),
    events.slice(4, 5),
  );
  await assert.rejects(bus.publish("n", new Uint8Array(2_000_000)), /this message is too large: 1048576 bytes/);
});

Deno.test("events that a client publishes without waiting for answers arrive in their order", async () => {
  await using hub = await LocalHub.start();
  await using bus = await openRawBus(hub.wsUrl);
  await using events = bus.subscribe("n.*", REJECT_ON_LOSS);
  await events.ready;
  const sent = Array.from({ length: 2000 }, (_, i) => `${i} ${"x".repeat(i)}`);
  await Promise.all(sent.map((payload, i) => bus.publish(`n.${i}`, payload)));
  assert.deepEqual(await takeTexts(events, sent.length), sent);
});

Deno.test("a hub accepts clients with a valid token and refuses others with a reason", async () => {
  await using hub = await LocalHub.start("mem:", { tokens: await Tokens.parse("s3cret alice sub=n pub=n\n") });
  await using lost = new HubBus(hub.wsUrl);
  await assert.rejects(lost.publish("n", "x"), /none was given \(401\)/);
  await using wrong = new HubBus(hub.wsUrl, { token: "wrong" });
  await assert.rejects(wrong.subscribe("n", REJECT_ON_LOSS).next(), /does not accept the token \(401\)/);
  await using alice = await openRawBus(hub.wsUrl.replace("//", "//:s3cret@"));
  await using events = alice.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  await alice.publish("n", "x");
  assert.deepEqual(await takeTexts(events, 1), ["x"]);
  await assert.rejects(alice.publish("m", "x"), /alice may not publish "m"/);
  await assert.rejects(alice.subscribe(["n", "m"], REJECT_ON_LOSS).ready, /alice may not subscribe to "m"/);
});

Deno.test("a HubBus asks for its inbox again when it has reconnected", async () => {
  await using first = await LocalHub.start("mem:", { tokens: await Tokens.parse("s3cret ann all") });
  await using second = await LocalHub.start("mem:", { tokens: await Tokens.parse("s3cret bob all") });
  await using line = new Switchboard(first.port);
  await using bus = new HubBus(`ws://127.0.0.1:${line.port}/`, { token: "s3cret" });
  assert.equal(await bus.inbox(), new Access({ name: "ann" }).inbox);
  line.target = second.port;
  line.disconnect();
  await bus.publish("n", "");
  assert.equal(await bus.inbox(), new Access({ name: "bob" }).inbox);
});

Deno.test("ollie pub sends no request to a server without TLS at a wss: address", async () => {
  let requests = 0;
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => Response.json(++requests));
  const where = `127.0.0.1:${server.addr.port}`;
  const { code, stderr } = await ollie(["pub", "-d", "x", `wss://:secret@${where}`]);
  assert.deepEqual([code, stderr, requests], [
    1,
    `ollie pub: cannot connect to wss://${where}/: the server there does not speak TLS; ` +
    `if that is intended, use ws://${where}/\n`,
    0,
  ]);
});

Deno.test("a HubBus has more subscriptions than a hub allows on one connection", async () => {
  await using hub = await LocalHub.start();
  await using bus = new HubBus(hub.wsUrl);
  const subscriptions = [
    ...Array.from({ length: 150 }, () => bus.subscribe("n", { until: { before: "2099-01-01T00:00Z" } })),
    bus.subscribe(["n", ...Array.from({ length: 9999 }, (_, index) => `n.${index}`)]),
  ];
  await Promise.all(subscriptions.map(({ ready }) => ready));
  await bus.publish("n", "x");
  for (const events of subscriptions) assert.deepEqual(await takeTexts(events, 1), ["x"]);
});

Deno.test("a link to a hub keeps its order when the hub's bus fails once", async () => {
  await using source = new MemoryBus();
  await using memory = new MemoryBus();
  const publish = memory.publish.bind(memory);
  let calls = 0;
  memory.publish = (...event) => ++calls === 3 ? Promise.reject(new BusError("failed", "a fault")) : publish(...event);
  await using hub = await serveHub(memory, { port: 0 });
  await using target = new HubBus(hub.url);
  await using _link = await link(source, target, { log() {} });
  const copies = memory.subscribe("n");
  for (const text of "012345") source.publish("n", text);
  assert.deepEqual(await takeTexts(copies, 6), [..."012345"]);
});

Deno.test("a new subscription fails while the hub is unreachable, and a running one waits", async () => {
  let isDown = false;
  await using hub = new ScriptedHub({ refuse: () => isDown ? new Response("", { status: 502 }) : undefined });
  await using bus = new HubBus(hub.url);
  const running = bus.subscribe("n");
  const peer = await hub.next();
  await peer.accept("p0");
  await running.ready;
  isDown = true;
  peer.close();
  await assert.rejects(within(bus.subscribe("m").ready, "the error"), { code: "unavailable" });
  isDown = false;
  assert.deepEqual(await (await hub.next()).accept("p0"), { topic: ["n"], after: "p0", via: true });
});
