/** The requests that a client sends for its subscriptions, and which of the hub's messages each subscriber receives. */
import assert from "node:assert/strict";
import { HubBus, type RawSubscription } from "../../../lib/backends/mod.ts";
import { createEvent, getTime, type Peer, ScriptedHub } from "../../servers/hub/scripted_hub.ts";
import { within } from "../../support/deadline.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../support/reading.ts";
import { Recorder } from "./recorder.ts";
import { readTexts, testBothViews } from "./views.ts";

/** Returns the payload of the next `__subscribe`, without the field that only a `HubBus` sends. */
async function acceptRequest(peer: Peer, position?: string): Promise<unknown> {
  const { via: _, ...payload } = Object(await peer.accept(position));
  return payload;
}

/** Accepts the first request of a client, and waits until its subscriptions are ready. */
async function acceptAll(hub: ScriptedHub, ...subscriptions: Pick<RawSubscription, "ready">[]): Promise<Peer> {
  const peer = await hub.next();
  await peer.accept("p0");
  await within(Promise.all(subscriptions.map(({ ready }) => ready)), "readiness");
  return peer;
}

testBothViews("shares a request only among subscriptions from now, or after one position", async (connect) => {
  await using hub = new ScriptedHub();
  await using view = connect(hub.url);
  const after = { after: "p1" };
  for (const filter of ["a", "b"]) {
    view.subscribe(filter);
    view.subscribe(filter, { from: after });
    view.subscribe(filter, { from: { last: 1 } });
    view.subscribe(filter, { from: after, until: "now" });
  }
  const peer = await hub.next();
  for (
    const expected of [
      { topic: ["a", "b"], replay: 0 },
      { topic: ["a", "b"], ...after },
      ...["a", "b"].flatMap((filter) => [{ topic: [filter], replay: 1 }, { topic: [filter], ...after, until: "now" }]),
    ]
  ) assert.deepEqual(await acceptRequest(peer, "p1"), expected);
});

Deno.test("a client does not request a subscription that is cancelled in the same tick", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  recorder.subscribe("kept");
  const peer = await acceptAll(hub);
  await recorder.waitUntilSubscribed();
  recorder.subscribe("brief");
  recorder.unsubscribe("brief");
  recorder.subscribe("new");
  assert.deepEqual((await peer.next()).payload, { topic: ["new"], replay: 0 });
});

Deno.test("a client cancels a filter at the hub with its last subscription, also after a reconnect", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  recorder.subscribe("n");
  (await acceptAll(hub)).close();
  const second = await acceptAll(hub);
  recorder.unsubscribe("n");
  assert.deepEqual((await second.expect("__unsubscribe")).payload, { topic: ["n"] });
});

for (const [cancelled, endsReplay] of [["live", false], ["replaying", true]] as const) {
  testBothViews(`keeps a shared filter at the hub when its ${cancelled} subscription ends`, async (connect) => {
    await using hub = new ScriptedHub();
    await using view = connect(hub.url);
    const live = view.subscribe("n");
    const peer = await acceptAll(hub, live);
    const replaying = view.subscribe("n", { from: "start" });
    const { ref } = await peer.expect("__subscribe");
    await { live, replaying }[cancelled].return?.();
    view.subscribe("next");
    if (endsReplay) assert.deepEqual((await peer.expect("__unsubscribe")).payload, { topic: ["n"], request: ref });
    assert.equal((await peer.next()).type, "__subscribe");
  });
}

Deno.test("a client keeps a filter at the hub that it asks for again after a refusal of its request", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  for (const filter of ["a", "b"]) recorder.subscribe(filter);
  const peer = await hub.next();
  await peer.refuse("too many filters");
  for (let half = 0; half < 2; half++) peer.subscribed(await peer.next(), "p0");
  await within(recorder.waitUntilSubscribed(), "both filters");
  recorder.subscribe("next");
  assert.deepEqual((await peer.next()).payload, { topic: ["next"], replay: 0 });
});

Deno.test("a client that is closed cancels its filters, since the other end of a port may not notice", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  recorder.subscribe("n");
  const peer = await acceptAll(hub);
  await recorder.waitUntilSubscribed();
  await recorder.client.close();
  assert.deepEqual((await peer.expect("__unsubscribe")).payload, { topic: ["n"] });
});

testBothViews("skips the retained events that it has received when a reconnect repeats them", async (connect) => {
  await using hub = new ScriptedHub();
  await using view = connect(hub.url);
  const events = view.subscribe("n", { from: "retained" });
  const sendRetained = async (...numbers: number[]) => {
    const peer = await hub.next();
    const { payload, ref } = await peer.expect("__subscribe");
    peer.send({ type: "__position", payload: { ref, end: "p9" } });
    peer.send(...numbers.map((n) => ({ ...createEvent("n", n), position: undefined, ref })));
    return { peer, payload };
  };
  const { peer } = await sendRetained(1);
  assert.deepEqual(await readTexts(events, 1), ["1"]);
  peer.close();
  assert.partialDeepStrictEqual((await sendRetained(1, 2)).payload, { replay: "retained", end: "p9" });
  assert.deepEqual(await readTexts(events, 1), ["2"]);
});

testBothViews("drops an event whose time to live has run out on its way", async (connect) => {
  await using hub = new ScriptedHub();
  await using view = connect(hub.url);
  const events = view.subscribe("n");
  const peer = await acceptAll(hub, events);
  peer.send({ ...createEvent("n", 1), expires_in_ms: 0 }, { ...createEvent("n", 2), expires_in_ms: 3_600_000 });
  assert.deepEqual(await readTexts(events, 1), ["2"]);
});

Deno.test("a client passes on no expired event, unless the subscriber asks for those", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  await using bus = new HubBus(hub.url);
  recorder.subscribe("n");
  const peers = [await acceptAll(hub)];
  const events = bus.subscribe("n", { includeExpired: true });
  peers.push(await acceptAll(hub, events));
  for (const peer of peers) peer.send({ ...createEvent("n", 1), expires_in_ms: 0 }, createEvent("n", 2));
  await recorder.until("n 2");
  assert.deepEqual([recorder.events, await takeTexts(events, 2)], [["n 2"], ["1", "2"]]);
});

testBothViews("asks again for no events, when the connection closes between now and now", async (connect) => {
  await using hub = new ScriptedHub();
  await using view = connect(hub.url);
  const events = view.subscribe("n", { until: "now", onGap: REJECT_ON_LOSS.onGap });
  const first = await hub.next();
  first.send({ type: "__position", payload: { ref: (await first.expect("__subscribe")).ref } });
  await within(events.ready, "readiness");
  first.close();
  const second = await hub.next();
  const { payload, ref } = await second.expect("__subscribe");
  assert.partialDeepStrictEqual(payload, { replay: 0, until: "now" });
  second.send({ type: "__ended", payload: { ref } });
  assert.equal((await within(events.next(), "the end")).done, true);
});

for (const code of ["unavailable", "closed"]) {
  testBothViews(`resumes a replay that has begun, and then failed with the code ${code}`, async (connect) => {
    await using hub = new ScriptedHub();
    await using view = connect(hub.url);
    const events = view.subscribe("n", { from: "start" });
    const peer = await hub.next();
    const request = await peer.expect("__subscribe");
    peer.replay(request, 1);
    peer.send({ type: "__error", payload: { code, reason: "the bus is away", topic: ["n"], ref: request.ref } });
    assert.deepEqual(await acceptRequest(peer, "p1"), { topic: ["n"], after: "p1" });
    peer.events(2);
    assert.deepEqual(await readTexts(events, 2), ["1", "2"]);
  });
}

Deno.test("a client finds the subscription that the hub refuses, if the hub does not name it", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  for (const filter of ["a", "b", "c"]) recorder.subscribe(filter);
  const peer = await hub.next();
  await peer.refuse("too many filters");
  assert.deepEqual(await peer.accept("p0"), { topic: ["a"], replay: 0 });
  assert.deepEqual(await peer.refuse("too many filters"), { topic: ["b", "c"], replay: 0 });
  assert.deepEqual(await peer.accept("p0"), { topic: ["b"], replay: 0 });
  await peer.refuse("too many filters");
  await recorder.until("refused");
  assert.deepEqual(recorder.told, ["opened", "refused c: refused"]);
});

Deno.test("a client reports one gap for one lost connection to a bus that stores no events", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  recorder.subscribe("n");
  const first = await hub.next();
  await first.accept();
  first.close();
  const second = await hub.next();
  await second.accept();
  second.send({ type: "__position", payload: {} });
  second.events(1);
  await recorder.until("n 1");
  assert.equal(recorder.told.filter((line) => line.startsWith("missed")).length, 1);
});

Deno.test("a HubBus reports an interruption at a reconnect, and none at its first connection", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  let interruptions = 0;
  const first = await acceptAll(hub, bus.subscribe("n", { onInterrupted: () => void interruptions++ }));
  assert.equal(interruptions, 0);
  first.close();
  await acceptAll(hub);
  assert.equal(interruptions, 1);
});

testBothViews("gives a gap and a revocation only to the filters they concern", async (connect) => {
  await using hub = new ScriptedHub();
  await using view = connect(hub.url);
  const [concerned, other] = ["a", "n"].map((filter) => view.subscribe(filter, { onGap: REJECT_ON_LOSS.onGap }));
  const peer = await acceptAll(hub, concerned, other);
  peer.send(
    { type: "__gap", payload: { at: "1", time: getTime(1), topics: ["a", "b"], position: "p1", reason: "removed" } },
    { type: "__revoked", payload: { topic: "a", code: "forbidden", reason: "the token has changed" } },
  );
  peer.events(2);
  assert.deepEqual(await readTexts(other, 1), ["2"]);
  await assert.rejects(concerned.next(), { name: "GapError", topics: ["a"] });
  await assert.rejects(concerned.next(), { code: "forbidden", message: /the token has changed/ });
});

testBothViews("reports the time of its oldest unread event, and then that it has none", async (connect) => {
  await using hub = new ScriptedHub();
  await using view = connect(hub.url);
  const events = view.subscribe("n");
  const peer = await acceptAll(hub, events);
  peer.events(1, 2);
  assert.deepEqual((await peer.expect("__unread")).payload, { topic: [], time: getTime(1) });
  await readTexts(events, 2);
  // A report may have been on its way.
  while (Object((await peer.expect("__unread")).payload).time !== undefined);
});

Deno.test("a subscription that is added to a closed client fails", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  await recorder.client.close();
  recorder.subscribe("n");
  await assert.rejects(within(recorder.waitUntilSubscribed(), "the error"), { code: "closed" });
});

for (const [position, start, gaps] of [["p9", { after: "p9" }, 0], [undefined, { replay: 0 }, 1]] as const) {
  Deno.test(`a client does not repeat a finished replay when it reconnects ${gaps ? "without" : "with"} a position`, async () => {
    await using hub = new ScriptedHub();
    await using recorder = new Recorder(hub.url);
    recorder.subscribe("n", "retained");
    const first = await hub.next();
    const request = await first.expect("__subscribe");
    first.send({ type: "__position", payload: { ref: request.ref, end: "p8" } });
    first.subscribed(request, position);
    await within(recorder.waitUntilSubscribed(), "readiness");
    first.close();
    const second = await hub.next();
    assert.deepEqual(await second.accept(position), { topic: ["n"], ...start });
    second.events(10);
    await recorder.until("n 10");
    assert.equal(recorder.told.filter((line) => line.startsWith("missed")).length, gaps);
  });
}

for (
  const [code, fields] of [
    ["gap", { refused: true }],
    ["forbidden", { refused: true, code: "forbidden" }],
    ["unreadable", { code: "unreadable" }],
  ] as const
) {
  Deno.test(`a subscription's ready rejects with the code ${code} when it cannot resume`, async () => {
    await using hub = new ScriptedHub();
    await using recorder = new Recorder(hub.url);
    recorder.subscribe("n");
    (await acceptAll(hub, { ready: recorder.waitUntilSubscribed() })).close();
    const second = await hub.next();
    const { ref } = await second.expect("__subscribe");
    const ready = recorder.waitUntilSubscribed();
    second.send({ type: "__error", payload: { ...fields, reason: "no", topic: ["n"], ref } });
    await assert.rejects(within(ready, "the error"), { code });
  });
}

for (
  const [cause, code, filters, isConfirmed] of [
    ["its replay is forbidden before it is live", "forbidden", ["n"], true],
    ["the bus is unavailable before it has begun", "unavailable", ["n"], false],
    ["the request that it shares is unsupported", "unsupported", ["m", "n"], false],
  ] as const
) {
  Deno.test(`a subscription fails without a second request when ${cause}`, async () => {
    await using hub = new ScriptedHub();
    await using recorder = new Recorder(hub.url);
    for (const filter of filters) recorder.subscribe(filter, { after: "p1" });
    const peer = await hub.next();
    const { ref } = await peer.expect("__subscribe");
    if (isConfirmed) peer.send({ type: "__subscribed", payload: { topic: filters, ref } });
    peer.send({ type: "__error", payload: { code, reason: "no", topic: filters, ref } });
    await recorder.until("refused n");
    assert.deepEqual(recorder.told.slice(1), filters.map((filter) => `refused ${filter}: ${code}`));
  });
}

Deno.test("a client resumes after the last reported position when a cancelled replay becomes live late", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  recorder.subscribe("n");
  const first = await acceptAll(hub);
  recorder.subscribe("cancelled", "start");
  const request = await first.expect("__subscribe");
  recorder.unsubscribe("cancelled");
  first.send({ type: "__position", payload: { position: "p5" } });
  first.subscribed(request, "p9");
  first.send({ ...createEvent("n", 6), position: undefined });
  await recorder.until("n 6");
  first.close();
  assert.deepEqual(await (await hub.next()).accept("p9"), { topic: ["n"], after: "p5" });
});

Deno.test("a new subscription fails without a gap when the hub refuses the position at which another resumes", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  recorder.subscribe("old");
  const first = await acceptAll(hub, { ready: recorder.waitUntilSubscribed() });
  const observer = { onDisconnect: () => recorder.subscribe("new", { after: "p0" }) };
  recorder.client.observers.add(observer);
  first.close();
  const second = await hub.next();
  recorder.client.observers.delete(observer);
  for (let i = 0; i < 2; i++) await second.refuse("no such position");
  for (const line of ["refused old: gap", "refused new: refused"]) await recorder.until(line);
});
