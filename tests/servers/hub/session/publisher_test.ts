/** The order and the speed in which a hub publishes the events of one client. */
import assert from "node:assert/strict";
import {
  DirectoryBus,
  HubBus,
  MemoryBus,
  type RawPublishOptions,
  type RawSubscription,
} from "../../../../lib/backends/mod.ts";
import { publishInOrder } from "../../../../lib/core/bus/publish/batch.ts";
import { yieldToEventLoop } from "../../../../lib/platform/async/event_loop.ts";
import { Hub, serveHub } from "../../../../lib/servers/hub/mod.ts";
import type { Published } from "../../../../mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { storedTexts, take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { steppedClock } from "../../../support/turns.ts";
import { ManualSocket } from "../manual_socket.ts";
import { OPCODE, RawWebSocket } from "../raw_websocket.ts";
import { ServedDirectory } from "../served_directory.ts";
import { transportOption } from "../transport.ts";

const COUNT = 20;

/** A bus that answers only after {@linkcode COUNT} events, as a bus in another process can. */
class LateBus extends MemoryBus {
  readonly #complete = Promise.withResolvers<void>();
  #given = 0;

  override async publish(topic: string, payload: Uint8Array | string, options?: RawPublishOptions): Promise<Published> {
    const published = await super.publish(topic, payload, options);
    if (++this.#given === COUNT) this.#complete.resolve();
    await this.#complete.promise;
    return published;
  }
}

for (const kind of ["memory", "directory"]) {
  Deno.test(`a hub publishes no pipelined event after one that it refuses: ${kind}`, async () => {
    await using directory = await temporaryDirectory();
    await using bus = kind === "memory" ? new MemoryBus() : new DirectoryBus(directory.path);
    await using hub = await serveHub(bus, { port: 0, dashboard: false });
    await using client = new HubBus(hub.url.replace("http", "ws"));
    await using events = bus.subscribe("n");
    await events.ready;
    await client.ping();
    const series = ["a", "b", "bad", "c"].map((payload) => ({
      topic: "n",
      payload,
      via: payload === "bad" ? [""] : undefined,
    }));
    await assert.rejects(Array.fromAsync(publishInOrder(client, series)), /"via" takes/);
    await client.enqueue("n", "end", {}, {});
    assert.deepEqual((await take(events, 3)).map((event) => event.text()), ["a", "b", "end"]);
  });
}

Deno.test("a hub publishes a client's next event before its bus has answered the last one", async () => {
  await using bus = new LateBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using client = new HubBus(hub.url.replace("http", "ws"));
  await using events = bus.subscribe("n");
  const publishing = Promise.all(Array.from({ length: COUNT }, (_, i) => client.publish("n", `${i}`)));
  assert.equal((await within(publishing, "the answers")).length, COUNT);
  const texts = (await take(events, COUNT)).map((event) => event.text());
  assert.deepEqual(texts, Array.from({ length: COUNT }, (_, i) => `${i}`));
});

Deno.test("a client's events with and without idempotency keys keep their order in a directory", async () => {
  await using served = await ServedDirectory.start();
  await using client = new HubBus(served.url.replace("http", "ws"));
  const published = await Promise.all(
    Array.from({ length: COUNT }, (_, i) => {
      return client.publish("n", `${i}`, i % 3 === 0 ? { key: `${i}` } : {});
    }),
  );
  const ids = published.map(({ id }) => id);
  assert.deepEqual(ids, ids.toSorted());
});

/** A bus that answers a moment later, and remembers the topics of its events. */
class SlowBus extends MemoryBus {
  readonly topics: string[] = [];

  override async publish(topic: string, payload: Uint8Array | string, options?: RawPublishOptions): Promise<Published> {
    this.topics.push(topic);
    await new Promise((resolve) => setTimeout(resolve));
    return await super.publish(topic, payload, options);
  }
}

Deno.test("a client that publishes faster than the bus takes events does not hold up another one", async () => {
  await using bus = new SlowBus();
  const hub = new Hub(bus);
  await hub.ready;
  const [busy, other] = [new ManualSocket(), new ManualSocket()];
  for (const socket of [busy, other]) hub.addConnection(socket);
  const payload = "x".repeat(50_000);
  for (let i = 0; i < 300; i++) hub.receive(busy, JSON.stringify({ type: "busy", payload }));
  hub.receive(other, '{"type":"other","payload":1}');
  await within(hub.close(), "the last event");
  assert.equal(bus.topics.length, 301);
  assert(bus.topics.indexOf("other") < 60, `it was event ${bus.topics.indexOf("other")}`);
});

/** A bus whose subscriptions catch up only when the test lets them. */
class BusyBus extends MemoryBus {
  #isBusy = true;
  #onIdle: (() => void) | undefined;

  override subscribe(...args: Parameters<MemoryBus["subscribe"]>): RawSubscription {
    this.#onIdle = args[1]?.onIdle;
    return Object.defineProperty(super.subscribe(...args), "caughtUp", { get: () => !this.#isBusy });
  }

  catchUp(): void {
    this.#isBusy = false;
    this.#onIdle?.();
  }
}

Deno.test("publishers that wait for the hub go on when it catches up, even if no event follows", async () => {
  await using bus = new BusyBus();
  const hub = new Hub(bus, { maxQueueBytes: 100_000_000 });
  await hub.ready;
  const socket = new ManualSocket();
  hub.addConnection(socket);
  hub.receive(socket, '{"type":"__subscribe","payload":{"topic":"n"}}');
  const ids: string[] = [];
  const publish = async () => void ids.push((await hub.publish("n", "x".repeat(100_000))).id);
  const publishing = Promise.all(Array.from({ length: 50 }, publish));
  await until("the events before the limit", () => ids.length > 40 && hub.stats.delivered === ids.length);
  assert(ids.length < 50);
  bus.catchUp();
  await within(publishing, "the other events");
  await hub.close();
  await yieldToEventLoop();
});

Deno.test("no event overtakes a chain that has a schedule", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const hub = new Hub(bus);
  await using events = bus.subscribe("door");
  await Promise.all([hub.ready, events.ready]);
  const socket = new ManualSocket();
  hub.addConnection(socket);
  const messages = [
    // The others gather while this one is stored.
    { type: "first", payload: "", follows: null, ref: 0 },
    { type: "door", payload: "reminder", due: "2999-01-01T00:00:00Z", follows: 0, ref: 1 },
    { type: "door", payload: "open", follows: 1, ref: 2 },
    { type: "door", payload: "closed", ref: 3 },
  ];
  for (const message of messages) hub.receive(socket, JSON.stringify(message));
  assert.deepEqual((await take(events, 2)).map((event) => event.text()), ["open", "closed"]);
  await hub.close();
});

/** Five events of a client. Most of them have to wait for their turn. */
const LONG = Array(5).fill(JSON.stringify({ type: "n", payload: Array(200_000).fill(1) }));

/** Starts a hub that is receiving these events. */
async function receivingLong(bus: MemoryBus): Promise<{ readonly hub: Hub; readonly socket: ManualSocket }> {
  const hub = new Hub(bus);
  await hub.ready;
  const socket = new ManualSocket();
  hub.addConnection(socket);
  for (const event of LONG) hub.receive(socket, event);
  return { hub, socket };
}

Deno.test("before a hub closes, it publishes all events of a client that has disconnected", async () => {
  using _clock = steppedClock(2);
  await using bus = new MemoryBus();
  const { hub, socket } = await receivingLong(bus);
  hub.removeConnection(socket);
  await hub.close();
  assert.equal(hub.stats.published, LONG.length);
});

Deno.test("a hub drops the events that wait when the token of their client is revoked", async () => {
  using _clock = steppedClock(2);
  await using bus = new MemoryBus();
  const { hub, socket } = await receivingLong(bus);
  await hub.changeAccess(socket, undefined);
  await hub.close();
  assert(hub.stats.published < LONG.length);
});

for (const leaves of [true, false]) {
  const kind = leaves ? "has disconnected" : "is connected";
  Deno.test(`a hub that closes before it is ready publishes the events of a client that ${kind}`, async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    const hub = new Hub(bus);
    const socket = new ManualSocket();
    hub.addConnection(socket);
    for (const payload of [1, 2, 3]) hub.receive(socket, JSON.stringify({ type: "n", payload, ref: payload }));
    if (leaves) hub.removeConnection(socket);
    await hub.close();
    assert.equal(hub.stats.published, 3);
    assert.deepEqual(await storedTexts(bus), ["1", "2", "3"]);
    const answered = socket.frames.flatMap((frame) => JSON.parse(frame).payload.receipts).map(([ref]) => ref);
    assert.deepEqual(answered, leaves ? [] : [1, 2, 3]);
  });
}

Deno.test("a hub that closes publishes all events of a client, also if it cannot catch up with its bus", async () => {
  await using bus = new BusyBus();
  const hub = new Hub(bus);
  await hub.ready;
  const socket = new ManualSocket();
  hub.addConnection(socket);
  const payload = "x".repeat(100_000);
  for (let i = 0; i < 100; i++) hub.receive(socket, JSON.stringify({ type: "n", payload }));
  await within(hub.close(), "the end of the hub");
  assert.equal(hub.stats.published, 100);
});

/** A bus that takes events, but answers only when the test lets it. */
class HeldBus extends MemoryBus {
  readonly answer = Promise.withResolvers<void>();
  taken = 0;

  override async publish(...args: Parameters<MemoryBus["publish"]>): Promise<Published> {
    const published = await super.publish(...args);
    this.taken++;
    await this.answer.promise;
    return published;
  }
}

Deno.test("a hub that closes publishes the last event of a client that leaves meanwhile", async () => {
  await using bus = new HeldBus();
  await using served = await serveHub(bus, { port: 0, ...transportOption() });
  const port = Number(new URL(served.url).port);
  using busy = await RawWebSocket.connect(port);
  using leaving = await RawWebSocket.connect(port);
  await busy.say({ type: "n", payload: 1 });
  await until("the first event", () => bus.taken === 1);
  const closing = served.hub.close();
  await leaving.say({ type: "n", payload: 2 });
  await leaving.send({ opcode: OPCODE.close, payload: Uint8Array.of(1000 >> 8, 1000 & 255) });
  // When the hub answers these requests, it has also received the messages before them.
  for (let i = 0; i < 10; i++) await (await fetch(`${served.url}/healthz`)).text();
  bus.answer.resolve();
  await closing;
  assert.equal(bus.taken, 2);
});
