/** How the replays of a connection take turns, and join the live events. */
import assert from "node:assert/strict";
import {
  DirectoryBus,
  HubBus,
  MemoryBus,
  RawEvent,
  type RawSubscribeOptions,
  type RawSubscription,
} from "../../../../lib/backends/mod.ts";
import type { LogQuery } from "../../../../lib/core/bus/subscription/log.ts";
import { LogSubscriptions } from "../../../../lib/core/bus/subscription/log_subscription.ts";
import { type TailListener, Tails } from "../../../../lib/core/bus/subscription/tail.ts";
import { yieldToEventLoop } from "../../../../lib/platform/async/event_loop.ts";
import { RecentEvents } from "../../../../lib/servers/hub/delivery/fan_out.ts";
import { Hub, serveHub } from "../../../../lib/servers/hub/mod.ts";
import { until } from "../../../support/deadline.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { ManualSocket } from "../manual_socket.ts";
import { RawWebSocket } from "../raw_websocket.ts";
import { ServedDirectory } from "../served_directory.ts";

Deno.test("50 resumed clients of a hub in front of a hub share its one subscription at that hub", async () => {
  await using stack = new AsyncDisposableStack();
  const upstream = stack.use(await ServedDirectory.start());
  const { id } = await upstream.bus.publish("n", "0");
  await upstream.bus.publish("n", "1");
  await upstream.bus.publish("other", "");
  const bus = stack.use(new HubBus(upstream.url.replace("http", "ws")));
  const port = Number(new URL(stack.use(await serveHub(bus, { port: 0 })).url).port);
  const peers = [];
  for (let i = 0; i < 50; i++) peers.push(stack.use(await RawWebSocket.connect(port)));
  for (const [i, peer] of peers.entries()) {
    await peer.say({ type: "__subscribe", payload: { topic: ["n", `user:${i}`], after: id } });
  }
  for (const peer of peers) assert.deepEqual((await peer.take(2)).map(({ type }) => type), ["n", "__subscribed"]);
  await until("one connection with one filter", async () => {
    const connections: { filters: string[] }[] = await (await fetch(`${upstream.url}/connections`)).json();
    return JSON.stringify(connections.map(({ filters }) => filters)) === '[[">"]]';
  });
  await upstream.bus.publish("n", "2");
  for (const peer of peers) assert.deepEqual([(await peer.hear()).payload, await peer.settled()], [2, []]);
});

/** A directory bus whose replays read only when the test lets them. */
class SteppedBus extends DirectoryBus {
  /** The filters of each replay that has begun. */
  readonly replays: (readonly string[])[] = [];
  #held = Promise.withResolvers<void>();

  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const subscription = super.subscribeTo(filters, options);
    if (options.from === undefined) return subscription;
    this.replays.push(filters);
    const next = subscription.next.bind(subscription);
    return Object.assign(subscription, { next: () => this.#held.promise.then(next) });
  }

  /** Lets the replays that wait read one event. */
  step(): void {
    this.#held.resolve();
    this.#held = Promise.withResolvers();
  }

  /** Lets all replays read on. */
  release(): void {
    this.#held.resolve();
  }
}

/** Starts a hub with one client, on a directory with an event `n` that has the payload 0. */
async function startScene(stack: AsyncDisposableStack) {
  const bus = stack.use(new SteppedBus(stack.use(temporaryDirectory()).path));
  await bus.publish("n", "0");
  const hub = stack.adopt(new Hub(bus), (hub) => hub.close());
  await hub.ready;
  const socket = new ManualSocket();
  hub.addConnection(socket);
  const heard = () =>
    socket.frames.map((frame) => JSON.parse(frame)).map(({ type, payload, ref }) =>
      type.startsWith("__") ? `${type} ${payload.ref}` : `${payload} ${ref ?? "live"}`
    );
  return {
    bus,
    heard,
    send: (type: string, payload: object, ref?: string) => hub.receive(socket, JSON.stringify({ type, payload, ref })),
    waitFor: (line: string) => until(line, () => heard().includes(line)),
    async publish(topic: string, payload: string) {
      const { position } = hub;
      await bus.publish(topic, payload);
      await until("the event at the hub", () => hub.position !== position);
    },
  };
}

Deno.test("a replay that is behind takes the rest from the hub's recent events, beside a live filter", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, heard, send, waitFor, publish } = await startScene(stack);
  send("__subscribe", { topic: "n" });
  send("__subscribe", { topic: "n", replay: "all" }, "r");
  await waitFor("__position r");
  for (const [topic, payload] of [["n", "1"], ["other", "2"], ["n", "3"]]) await publish(topic, payload);
  bus.step();
  await waitFor("__live r");
  await publish("n", "4");
  await waitFor("4 live");
  assert.deepEqual(heard().slice(1), ["1 live", "3 live", "0 r", "1 r", "3 r", "__subscribed r", "__live r", "4 live"]);
});

Deno.test("a replay reads the bus when the hub's recent events do not reach back to it", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, heard, send, waitFor, publish } = await startScene(stack);
  send("__subscribe", { topic: "n", replay: "all" }, "r");
  await waitFor("__position r");
  for (const [topic, payload] of [["n", "1"], ["other", "x".repeat(1_000_000)], ["n", "2"]]) {
    await publish(topic, payload);
  }
  bus.release();
  await waitFor("__live r");
  assert.deepEqual(heard().slice(1), ["0 r", "1 r", "2 r", "__subscribed r", "__live r"]);
});

Deno.test("eight replays run at once, and the next one begins without the filters that were cancelled meanwhile", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, send, waitFor } = await startScene(stack);
  const running = Array.from({ length: 8 }, (_, index) => ["n", `m${index}`]);
  for (const topic of [...running, ["a", "b"], ["b"], ["b", "c"]]) {
    send("__subscribe", { topic, replay: "all" }, `${topic}`);
  }
  await waitFor("__position n,m7");
  send("__unsubscribe", { topic: ["b", "unknown"] });
  assert.deepEqual(bus.replays, running);
  bus.release();
  await waitFor("__live b,c");
  assert.deepEqual(bus.replays, [...running, ["a"], ["c"]]);
});

Deno.test("a client that cancels one request keeps its other subscriptions to the same filter", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, heard, send, waitFor, publish } = await startScene(stack);
  send("__subscribe", { topic: "n" });
  for (const ref of ["first", "second"]) send("__subscribe", { topic: "n", replay: "all" }, ref);
  await waitFor("__position first");
  send("__unsubscribe", { topic: "n", request: "first" });
  await publish("n", "1");
  bus.release();
  await waitFor("__live second");
  assert.deepEqual(heard().filter((line) => !line.startsWith("__")), ["1 live", "0 second", "1 second"]);
});

/** A directory bus whose replays report that they wait, and return an event a moment after their position has passed it. */
class RacingBus extends DirectoryBus {
  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const subscription = super.subscribeTo(filters, options);
    if (options.from === undefined) return subscription;
    const next = subscription.next.bind(subscription);
    return Object.assign(subscription, {
      async next() {
        await yieldToEventLoop();
        options.onIdle?.();
        const result = await next();
        await yieldToEventLoop();
        return result;
      },
    });
  }
}

Deno.test("a replay does not join at the position of an event that it has yet to send", async () => {
  await using stack = new AsyncDisposableStack();
  const bus = stack.use(new RacingBus(stack.use(temporaryDirectory()).path));
  await bus.publish("n", "0");
  const port = Number(new URL(stack.use(await serveHub(bus, { port: 0 })).url).port);
  const peer = stack.use(await RawWebSocket.connect(port));
  await peer.say({ type: "__subscribe", payload: { topic: "n", replay: "all" } });
  assert.equal((await peer.hear()).payload, 0);
});

/** A directory bus whose hub, too, reads only when the test lets it. */
class HeldHubBus extends SteppedBus {
  readonly held = Promise.withResolvers<void>();

  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const subscription = super.subscribeTo(filters, options);
    if (options.from !== undefined) return subscription;
    const next = subscription.next.bind(subscription);
    return Object.assign(subscription, { next: () => this.held.promise.then(next) });
  }
}

Deno.test("a replay that has overtaken the hub joins when the hub catches up, and repeats no event", async () => {
  await using stack = new AsyncDisposableStack();
  const bus = stack.use(new HeldHubBus(stack.use(temporaryDirectory()).path));
  const hub = stack.adopt(new Hub(bus), (hub) => hub.close());
  await hub.ready;
  await bus.publish("n", "0");
  bus.release();
  const socket = new ManualSocket();
  hub.addConnection(socket);
  const listTypes = () => socket.frames.map((frame) => JSON.parse(frame).type);
  hub.receive(socket, '{"type":"__subscribe","payload":{"topic":"n","replay":"all"},"ref":1}');
  await until("the stored event", () => listTypes().includes("n") && listTypes().includes("__subscribed"));
  bus.held.resolve();
  await until("the join", () => listTypes().includes("__live"));
  assert.deepEqual(listTypes().filter((type) => type === "n"), ["n"]);
});

Deno.test("a replay does not join across an event that was removed before the hub read it", async () => {
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(temporaryDirectory());
  const bus = stack.use(new HeldHubBus(path));
  await bus.publish("stored", "");
  const hub = stack.adopt(new Hub(bus, { log() {} }), (hub) => hub.close());
  await hub.ready;
  const [live, replay] = [new ManualSocket(), new ManualSocket()];
  const listTypes = ({ frames }: ManualSocket) => frames.map((frame) => JSON.parse(frame).type);
  for (const socket of [live, replay]) hub.addConnection(socket);
  hub.receive(live, '{"type":"__subscribe","payload":{"topic":"kept"}}');
  hub.receive(replay, '{"type":"__subscribe","payload":{"topic":">","replay":"all"},"ref":1}');
  await until("the replay", () => listTypes(replay).includes("__position"));
  // The hub's bus would still have its own events in memory.
  const publisher = stack.use(new DirectoryBus(path));
  for (const topic of ["removed", "kept"]) await publisher.publish(topic, "");
  await pruneDirectory(path, { filter: "removed", keep: 0 });
  // The hub passes the gap, and only then does the replay reach the hub's position before it.
  bus.held.resolve();
  await until("the event after the gap", () => listTypes(live).includes("kept"));
  bus.release();
  await until("the join", () => listTypes(replay).includes("__live"));
  assert.deepEqual(listTypes(replay), ["__position", "stored", "__gap", "kept", "__subscribed", "__live"]);
});

Deno.test("a hub forgets its recent events when the log moves backwards", () => {
  const recent = new RecentEvents(100_000);
  const event = new RawEvent({ id: "1", time: new Date().toISOString(), topic: "n", payload: new Uint8Array() });
  const listPositions = (after: string) => recent.listAfter(after, 0)?.map(({ position }) => position);
  recent.reset("p0");
  for (const position of ["p1", "p2", "p3"]) recent.add(event, position);
  assert.deepEqual(listPositions("p1"), ["p2", "p3"]);
  recent.add(event, "p2");
  assert.deepEqual(["p1", "p2", "p3"].map(listPositions), [undefined, [], undefined]);
});

/** A log with one event, of another topic. Its tail learns of that event only when the test lets it. */
class LateTailBus extends MemoryBus {
  #listener: TailListener<number> | undefined;
  readonly #tails = new Tails<number>((listener) => {
    this.#listener = listener;
    listener.start(0);
    return new Promise(() => {});
  });

  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const open = ({ from }: LogQuery) => ({
      name: "late",
      tails: this.#tails,
      compare: (a: number, b: number) => a - b,
      format: String,
      head: () => Promise.resolve(1),
      locate: (head: number) => Promise.resolve({ after: from === "now" ? head : 1 }),
      async *scan() {},
    });
    return new LogSubscriptions().add({ filters, options, open });
  }

  advanceTail(content: RawEvent | undefined): void {
    this.#listener?.append({ entries: [{ offset: 1, content }], reached: 1 });
  }
}

for (const topic of ["other", undefined]) {
  Deno.test(`a client that resumes ahead of the hub joins once the hub has read ${topic ? "an" : "no"} event`, async () => {
    await using bus = new LateTailBus();
    const hub = new Hub(bus);
    await using _closing = { [Symbol.asyncDispose]: () => hub.close() };
    await hub.ready;
    const socket = new ManualSocket();
    hub.addConnection(socket);
    const listTypes = () => socket.frames.map((frame) => JSON.parse(frame).type);
    hub.receive(socket, '{"type":"__subscribe","payload":{"topic":"n","after":"1"},"ref":1}');
    await until("the replay", () => socket.frames.length > 0);
    assert.deepEqual(listTypes(), ["__position"]);
    const parts = { id: "1", time: new Date().toISOString(), payload: new Uint8Array() };
    bus.advanceTail(topic === undefined ? undefined : new RawEvent({ ...parts, topic }));
    await until("the join", () => listTypes().includes("__live"));
    assert.deepEqual(listTypes(), ["__position", "__subscribed", "__live"]);
  });
}

Deno.test("an EventSource gets the retained events anew when it reconnects to a hub in front of a hub", async () => {
  await using upstream = await ServedDirectory.start();
  // The client stops after the first of two. The last retained event may have a position to resume from.
  for (const topic of ["lamp.1", "lamp.2"]) await upstream.bus.publish(topic, "on", { headers: { retain: "true" } });
  await using bus = new HubBus(upstream.url.replace("http", "ws"));
  await using front = await serveHub(bus, { port: 0, dashboard: false });
  const read = async (headers = {}) =>
    await (await fetch(`${front.url}/sub/lamp.*?replay=retained&limit=1`, { headers })).text();
  const [, id] = /^id: (.*)$/m.exec(await read()) ?? [];
  assert.match(await read({ "last-event-id": id }), /events may have been missed[^]*"payload":"on"/);
});

Deno.test("a hub lists only the recent events that fit its memory, and that came late enough", () => {
  const recent = new RecentEvents(250_000);
  const event = new RawEvent({ id: "", time: "", topic: "n", payload: new Uint8Array(100_000) });
  const list = (after: string, first = 0) => recent.listAfter(after, first)?.map(({ position }) => position);
  recent.add(event, "forgotten");
  recent.reset("p0");
  for (const position of ["p1", "p2", "p3", "p4"]) recent.add(event, position);
  assert.deepEqual([list("p1"), list("p2"), list("p4")], [undefined, ["p3", "p4"], []]);
  const { count } = recent;
  assert.deepEqual([list("p2", count - 1), list("p3", count - 1)], [undefined, ["p4"]]);
  assert.deepEqual([list("p4", count), list("p4", count + 1)], [[], undefined]);
  recent.add(event, "p4");
  assert.deepEqual([list("p3"), list("p4")], [undefined, []]);
});
