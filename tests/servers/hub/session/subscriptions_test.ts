/** The subscriptions of a client on the bus, when the client leaves during a replay. */
import assert from "node:assert/strict";
import {
  DirectoryBus,
  MemoryBus,
  type RawSubscribeOptions,
  type RawSubscription,
} from "../../../../lib/backends/mod.ts";
import { yieldToEventLoop } from "../../../../lib/platform/async/event_loop.ts";
import { Access, Hub } from "../../../../lib/servers/hub/mod.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { event } from "../../ninep/scripted.ts";
import { FewFiltersLimiter, USER_FILTERS } from "../../shared/few_filters.ts";
import { GivenBus } from "../given_bus.ts";
import { LocalClient, openHub } from "../local_client.ts";
import { ManualSocket } from "../manual_socket.ts";

/** A directory bus that records which subscriptions have not been cancelled. */
class WatchedBus extends DirectoryBus {
  readonly open = new Set<RawSubscription>();

  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const subscription = super.subscribeTo(filters, options);
    const cancel = subscription.return.bind(subscription);
    this.open.add(subscription);
    subscription.return = () => {
      this.open.delete(subscription);
      return cancel();
    };
    return subscription;
  }
}

Deno.test("a client that leaves during a replay leaves no subscription behind", async () => {
  using directory = temporaryDirectory();
  await using bus = new WatchedBus(directory.path, { sync: false });
  for (let i = 0; i < 500; i++) await bus.publish("n", "x".repeat(1000));
  const { open } = bus;
  const hub = new Hub(bus);
  await hub.ready;
  assert.equal(open.size, 1);

  // The socket holds all its frames.
  let taken = 0;
  let hears: (event: { data: unknown }) => void = () => {};
  const socket = {
    get bufferedAmount() {
      return taken;
    },
    send: (text: string) => void (taken += text.length),
    close() {},
    addEventListener(type: string, listener: (event: { data: unknown }) => void) {
      if (type === "message") hears = listener;
    },
  };
  hub.addConnection(socket);
  hears({ data: '{"type":"__subscribe","payload":{"topic":["n","m"],"replay":"all"}}' });
  await until("the first stored events", () => taken > 0);
  assert.equal(open.size, 2);
  // The hub sends this event as part of the replay.
  const { position } = hub;
  await hub.publish("m", "");
  await until("the event at the hub", () => hub.position !== position);

  hub.removeConnection(socket);
  assert.equal(open.size, 1);
  assert.deepEqual([hub.stats.connections, hub.stats.subscriptions], [0, 0]);
  await hub.close();
  assert.equal(open.size, 0);
  await yieldToEventLoop();
});

/** Returns the payloads of the events that a socket was handed, and the types of the answers. */
function heardBy({ frames }: ManualSocket): unknown[] {
  const heard = frames.map((frame) => JSON.parse(frame)).filter(({ type }) =>
    type !== "__position" && type !== "__live"
  );
  return heard.map(({ type, payload }) => type === "n" ? payload : type);
}

/** A directory bus that returns events to the hub only when the test lets it. */
class LateBus extends DirectoryBus {
  held = Promise.resolve();

  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const subscription = super.subscribeTo(filters, options);
    const next = subscription.next.bind(subscription);
    if (filters[0] === ">") subscription.next = () => next().finally(() => this.held);
    return subscription;
  }
}

Deno.test("a hub that is behind does not send the events of a finished subscription again", async () => {
  using directory = temporaryDirectory();
  await using bus = new LateBus(directory.path);
  const hub = new Hub(bus);
  await hub.ready;
  const socket = new ManualSocket();
  hub.addConnection(socket);
  const ask = (payload: object) => hub.receive(socket, JSON.stringify({ type: "__subscribe", payload }));
  ask({ topic: "n" });
  const { promise, resolve } = Promise.withResolvers<void>();
  bus.held = promise;
  await bus.publish("n", "1");
  for (const count of [3, 6]) {
    ask({ topic: "n", replay: "all", until: "now" });
    await until("the end of the replay", () => heardBy(socket).length === count);
  }
  resolve();
  await bus.publish("n", "2");
  await until("the live event", () => heardBy(socket).length >= 7);
  assert.deepEqual(heardBy(socket), [1, "__subscribed", "__ended", 1, "__subscribed", "__ended", 2]);
  await hub.close();
  await yieldToEventLoop();
});

Deno.test("a replay reports nothing of a filter that was revoked, also once it is live", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  for (let i = 0; i < 8; i++) await bus.publish("garden", "x".repeat(500_000));
  const removed = await bus.publish("hr.dismissed.bob", "");
  const oversized = await bus.publish("hr.dismissed.cat", "");
  const hub = new Hub(bus);
  await using _closing = { [Symbol.asyncDispose]: () => hub.close() };
  await hub.ready;
  const socket = new ManualSocket();
  const access = new Access({ name: "ana", filters: { subscribe: [">"] } });
  hub.addConnection(socket, { access, renewToken: () => Promise.resolve(access) });
  hub.receive(socket, '{"type":"__authenticate","payload":{"token":"t"}}');
  hub.receive(socket, '{"type":"__subscribe","payload":{"topic":["garden","hr.>"],"replay":"all"},"ref":1}');
  const readUntil = (text: string) =>
    until(text, () => {
      if (socket.frames.some((frame) => frame.includes(text))) return true;
      socket.release(socket.bufferedAmount);
      return false;
    });
  await readUntil("xxx");

  await hub.changeAccess(socket, new Access({ name: "ana", subscribe: ["garden"] }));
  Deno.removeSync(`${directory.path}/events/${removed.id}`);
  Deno.truncateSync(`${directory.path}/events/${oversized.id}`, 11 * 1024 * 1024);
  await readUntil("__live");
  await bus.publish("hr.dismissed.dan", "");
  await bus.publish("garden", "last");
  await readUntil('"last"');
  assert.deepEqual(socket.frames.filter((frame) => frame.includes("dismissed")), []);
});

Deno.test("a client that may read nothing cannot report a lag or a filter", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const client = new LocalClient(hub, new Access({ name: "sensor", publish: ["temp"] }));
  client.say("__unread", { time: "2026-01-01T00:00:00Z", topic: ["payroll.>"] });
  await until("a measurable age", () => Date.now() > Date.parse(hub.connections[0].since) + 1);
  assert.deepEqual(hub.connections.map(({ behindMs, filters }) => [behindMs, filters]), [[0, []]]);
});

Deno.test("the connections of a user share one quota of filters", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus, { limiter: new FewFiltersLimiter() });
  const refusals = [];
  for (const name of ["ann", "bob", "ann"]) {
    const client = new LocalClient(hub, new Access({ name, subscribe: USER_FILTERS }));
    client.say("__subscribe", { topic: USER_FILTERS });
    refusals.push((await client.settle()).map(({ payload }) => payload.code));
  }
  assert.deepEqual(refusals, [[], [], ["overloaded"]]);
});

Deno.test("a replayed event does not overtake a live one that the hub has buffered", async () => {
  await using bus = new GivenBus();
  await using hub = await openHub(bus);
  const client = new LocalClient(hub, Access.full());
  client.say("__subscribe", { topic: "n" });
  client.say("__subscribe", { topic: "n", replay: "all", until: "2999-01-01T00:00:00Z" }, { ref: 1 });
  await client.readThrough("__subscribed");
  await bus.given[0].give(event("live"));
  await bus.given[1].give(event("replayed"));
  assert.deepEqual((await client.settle()).map(({ payload }) => payload), ["live", "replayed"]);
});
