/** The gaps that clients of a hub receive for events that were removed from its directory. */
import assert from "node:assert/strict";
import {
  DirectoryBus,
  HubBus,
  NinepBus,
  type RawSubscribeOptions,
  type RawSubscription,
} from "../../../../lib/backends/mod.ts";
import { markPublic } from "../../../../lib/platform/errors/bus_error.ts";
import { REJECT_ON_LOSS } from "../../../../lib/core/bus/subscription/subscription.ts";
import { Access, Hub, serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { serveNinep } from "../../../../lib/servers/ninep/mod.ts";
import { getTraffic } from "../../../../lib/servers/shared/clients.ts";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { GapError, UnreadableEventError } from "../../../../mod.ts";
import { make, nameAt, toEventKey } from "../../../backends/directory/bus_files.ts";
import { until, within } from "../../../support/deadline.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { event } from "../../ninep/scripted.ts";
import { EventStream } from "../event_stream.ts";
import { GivenBus } from "../given_bus.ts";
import { LocalClient, openHub } from "../local_client.ts";
import { LocalHub } from "../local_hub.ts";
import { type Heard, RawWebSocket } from "../raw_websocket.ts";
import { ScriptedHub } from "../scripted_hub.ts";

const names = Array.from({ length: 6 }, (_, i) => nameAt(i));
const last = toEventKey(names[3]);

/** Creates a directory whose first four events have been removed. */
async function pruned(path: string): Promise<void> {
  make(path, names, "x");
  await pruneDirectory(path, { keep: 2 });
}

Deno.test("a client that resumes before removed events gets a gap before the next event", async () => {
  using directory = temporaryDirectory();
  await pruned(directory.path);
  await using hub = await LocalHub.start(directory.path);
  using peer = await RawWebSocket.connect(hub.port);
  await peer.say({ type: "__subscribe", payload: { topic: "n", after: names[1] }, ref: 7 });
  const { type, id, payload: { reason, position, ...payload } } = await peer.hear();
  assert.deepEqual({ type, id, ...payload }, {
    type: "__gap",
    id: "",
    after: names[1],
    at: last.id,
    time: last.time,
    topics: ["n"],
    topic: "n",
    ref: 7,
  });
  assert.match(reason, /up to ".*" were removed before they were read$/);
  assert.deepEqual((await peer.take(3)).map(({ type }) => type), ["n", "n", "__subscribed"]);
  for (
    const asked of [{ after: position }, { after: names[3] }, { after: null }, { replay: "all" }, {
      topic: "other",
      after: names[1],
    }]
  ) {
    using peer = await RawWebSocket.connect(hub.port);
    await peer.say({ type: "__subscribe", payload: { topic: "n", ...asked } });
    assert.notEqual((await peer.hear()).type, "__gap", JSON.stringify(asked));
  }
});

Deno.test("an event stream has an event for the gap, whose id is the position after it", async () => {
  using directory = temporaryDirectory();
  await pruned(directory.path);
  await using hub = await LocalHub.start(directory.path);
  await using stream = await EventStream.open(`${hub.url}/sub/n`, { "last-event-id": names[1] });
  const { event, data, id = "" } = await stream.event();
  const { reason, ...gap } = JSON.parse(data);
  assert.deepEqual({ event, ...gap }, { event: "__gap", after: names[1], at: last.id, time: last.time });
  assert.equal(typeof reason, "string");
  assert.equal((await stream.event()).eventId, names[4]);
  await using again = await EventStream.open(`${hub.url}/sub/n`, { "last-event-id": id });
  assert.equal((await again.event()).eventId, names[4]);
});

Deno.test("a HubBus reports the same gaps as the directory, and none for events that it has received", async () => {
  using directory = temporaryDirectory();
  await pruned(directory.path);
  await using hub = await LocalHub.start(directory.path);
  const url = `ws://127.0.0.1:${hub.port}/`;
  await using bus = new HubBus(url);
  const cases: [from: RawSubscribeOptions["from"], after: string | null][] = [
    [{ after: names[1] }, names[1]],
    [{ after: names[3] }, null],
    ["start", null],
  ];
  for (const [from, after] of cases) {
    await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from });
    if (after !== null) {
      await assert.rejects(
        within(events.next(), "the gap"),
        (error) =>
          error instanceof GapError && error.after === after && error.until.id === last.id &&
          error.until.time === last.time,
        JSON.stringify(from),
      );
    }
    assert.deepEqual(await takeTexts(events, 2), ["x", "x"], JSON.stringify(from));
  }
});

/** A directory bus that can keep the hub from reading on. */
class HeldBus extends DirectoryBus {
  #held: Promise<void> | undefined;
  #onHeld = () => {};

  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const subscription = super.subscribeTo(filters, options);
    const next = subscription.next.bind(subscription);
    subscription.next = () => {
      if (this.#held === undefined) return next();
      this.#onHeld();
      return this.#held.then(next);
    };
    return subscription;
  }

  /** Stops the hub after one more event, of the topic `held`. Returns a function that lets it continue. */
  async hold(): Promise<() => void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#held = promise;
    const stopped = new Promise<void>((resolve) => this.#onHeld = resolve);
    await this.publish("held", "held");
    await within(stopped, "the hub to stop");
    return () => {
      this.#held = undefined;
      resolve();
    };
  }
}

Deno.test("all subscribers of a hub get a gap in place of an event that the hub could not read in time", async () => {
  const bus = new GivenBus();
  const log: string[] = [];
  const hub = new Hub(bus, { log: (message) => log.push(message) });
  await hub.ready;
  const { port1, port2 } = new MessageChannel();
  const other = new MessageChannel();
  hub.addConnection(port1);
  hub.addConnection(other.port1);
  other.port2.onmessage = ({ data }) => assert.match(data, /__closed/, "a client without a subscription got a gap");
  const heard: Heard[] = [];
  const whole = new Promise<void>((resolve) => {
    port2.onmessage = ({ data }) => heard.push(JSON.parse(data)) === 4 && resolve();
  });
  port2.postMessage('{"type":"__subscribe","payload":{"topic":"n"}}');
  port2.postMessage('{"type":"__ping","payload":1}');
  await until("the subscription", () => heard.length === 1);
  const gap = new GapError("bus", { after: names[0], until: toEventKey(names[1]) });
  bus.given[0].give(event(names[0], "1"), gap, event(names[2], "3"));
  await within(whole, "all of it");
  assert.deepEqual(heard.map(({ type }) => type), ["__pong", "n", "__gap", "n"]);
  assert.deepEqual(heard[2].payload, {
    reason: `events after "${names[0]}" and up to "${names[1]}" were removed before they were read`,
    after: names[0],
    at: names[1],
    time: toEventKey(names[1]).time,
  });
  assert.deepEqual(log, [gap.message]);
  await hub.close();
  for (const port of [port2, other.port2]) port.close();
});

Deno.test("a hub delivers the events before a gap first, also to a client that gets no report", async () => {
  await using bus = new GivenBus();
  await using hub = await openHub(bus);
  const client = new LocalClient(hub, Access.full());
  client.say("__subscribe", { topic: "n" });
  // The hub has buffered the event by the time it reads the gap.
  await bus.given[0].give(event(names[0]), new GapError("bus", { after: names[0], until: last, topics: ["other"] }));
  assert.equal(getTraffic(bus, "websocket").delivered, 1);
});

Deno.test("a live gap has the position after it", async () => {
  await using bus = new GivenBus();
  await using hub = await openHub(bus);
  const client = new LocalClient(hub, Access.full());
  client.say("__subscribe", { topic: "n" });
  Object.defineProperty(bus.given[0], "position", { value: last.id });
  await bus.given[0].give(new GapError("bus", { after: names[0], until: last }));
  assert.equal((await client.hear("__gap")).position, last.id);
});

Deno.test("a live gap names only the topics that a client subscribed to, on the same connection", async () => {
  await using bus = new GivenBus();
  await using hub = await serveHub(bus, { port: 0, log() {} });
  using peer = await RawWebSocket.connect(Number(new URL(hub.url).port));
  await peer.subscribe("a.*", "n");
  const createGap = (...topics: string[]) => new GapError("bus", { after: undefined, until: last, topics });
  bus.given[0].give(createGap("other"), createGap("a.1", "other", "a.2"), event(names[4], "1"));
  assert.deepEqual((await peer.take(2)).map(({ type, payload }) => [type, payload.topics]), [
    ["__gap", ["a.1", "a.2"]],
    ["n", undefined],
  ]);
});

Deno.test("a hub that was behind reports a gap only to the clients that would have received a removed event", async () => {
  using directory = temporaryDirectory();
  await using bus = new HeldBus(directory.path);
  const tokens = await Tokens.parse("all alice all\n");
  await using hub = await serveHub(bus, { port: 0, tokens });
  const url = hub.url.replace("http", "ws");
  await using open = new HubBus(url, { token: "all" });
  const told = new Map<string, unknown[]>();
  const subscriptions = ["a", "b", ">"].map((filter) => {
    const items: unknown[] = [];
    told.set(filter, items);
    return open.subscribe([filter, "end"], { onGap: ({ topics }) => items.push(topics) });
  });
  await using spoke = new Spoke(url, { token: "all" });
  const [missed, whole] = ["a", "b"].map((topic) => spoke.subscribe(topic, { onGap: REJECT_ON_LOSS.onGap }));
  await Promise.all([...subscriptions, missed, whole].map(({ ready }) => ready));

  const release = await bus.hold();
  // The hub's bus would still have its own events in memory.
  await using publisher = new DirectoryBus(directory.path);
  for (const topic of ["a", "direct:bob", "b"]) await publisher.publish(topic, topic);
  await pruneDirectory(directory.path, { keep: 1 });
  await bus.publish("end", "end");
  release();
  for (const [index, items] of [...told.values()].entries()) {
    while (items.at(-1) !== "end") items.push(...await takeTexts(subscriptions[index], 1));
  }
  assert.deepEqual(Object.fromEntries(told), {
    "a": [["a"], "end"],
    "b": ["b", "end"],
    ">": ["held", ["a"], "b", "end"],
  });
  await assert.rejects(missed.next(), /were removed before they were read/);
  assert.equal((await whole.next()).value?.detail, "b");
});

for (const hasLiveFilter of [false, true]) {
  const client = hasLiveFilter ? "with a replay and a live filter gets the" : "with only a replay gets no";
  Deno.test(`a client ${client} reports of events that the hub itself has missed`, async () => {
    const bus = new GivenBus();
    const log: string[] = [];
    const hub = new Hub(bus, { log: (message) => log.push(message) });
    await hub.ready;
    // The hub stays behind, so the replay does not become live.
    Object.defineProperty(bus.given[0], "caughtUp", { value: false });
    const { port1, port2 } = new MessageChannel();
    hub.addConnection(port1);
    const types: string[] = [];
    port2.onmessage = ({ data }) => types.push(JSON.parse(data).type);
    try {
      if (hasLiveFilter) port2.postMessage('{"type":"__subscribe","payload":{"topic":"other"}}');
      port2.postMessage('{"type":"__subscribe","payload":{"topic":"n","replay":"all"}}');
      await until("the replay", () => types.length === 2);
      const [live, replay] = bus.given;
      replay.give(event(names[0], "1"));
      await until("the first event", () => types.length === 3);
      live.give(
        new GapError("bus", { after: undefined, until: toEventKey(names[0]) }),
        new UnreadableEventError(markPublic("damaged")),
      );
      await until("the reports", () => log.length === 2);
      replay.give(event(names[1], "2"));
      await until("the second event", () => types.lastIndexOf("n") > 2);
      assert.deepEqual(types, ["__position", "__subscribed", "n", ...hasLiveFilter ? ["__gap", "__error"] : [], "n"]);
    } finally {
      await hub.close();
      port2.close();
    }
  });
}

Deno.test("a client accepts a gap from a hub, and rejects a malformed one", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: { after: "0" } });
  const peer = await hub.next();
  await peer.accept("0");
  for (const payload of [null, {}, { at: 5 }, { at: null }, "x"]) peer.send({ type: "__gap", payload });
  peer.send({ type: "__gap", payload: { at: "1", time: "2026", reason: "removed" } });
  await assert.rejects(
    within(events.next(), "the gap"),
    (error) => error instanceof GapError && error.until.id === "1",
  );
  peer.events(2);
  assert.deepEqual(await takeTexts(events, 1), ["2"]);
});

Deno.test("a cursor whose first run found no event gets no gap for events that had been removed before", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await pruned(path);
  await using hub = await LocalHub.start(path);
  await using served = new DirectoryBus(path);
  await using server = await serveNinep(served, { listen: `unix:${directory.path}/s` });
  const buses = { hub: new HubBus(hub.url.replace("http", "ws")), ninep: new NinepBus(server.addresses[0]) };
  for (const [name, bus] of Object.entries(buses)) {
    const gaps: string[] = [];
    const run = async () => {
      const events = bus.subscribe(name, {
        cursor: `${directory.path}/${name}`,
        onGap: ({ until }) => gaps.push(until.id),
      });
      await events.ready;
      return events;
    };
    // The events of this topic have all been removed.
    make(path, [nameAt(0, name)]);
    await pruneDirectory(path, { keep: 1 });
    await (await run()).return();
    await bus.publish(name, "first");
    const second = await run();
    assert.deepEqual(await takeTexts(second, 1), ["first"]);
    assert.deepEqual(gaps, []);
    await second.return();
    // Events that are removed between two runs are a gap.
    const { id } = await bus.publish(name, "second");
    await bus.publish(name, "third");
    await pruneDirectory(path, { keep: 1 });
    await using third = await run();
    assert.deepEqual(await takeTexts(third, 1), ["third"]);
    assert.deepEqual(gaps, [id]);
    await bus.close();
  }
});
