/** The list of clients and the counters that the servers of a bus share. */
import assert from "node:assert/strict";
import { openBus } from "../../../mod.ts";
import { NinepClient } from "../../../lib/backends/ninep/client.ts";
import { type ConnectionStatus, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/mod.ts";
import { ClientRecord, Traffic } from "../../../lib/servers/shared/clients.ts";
import { captureConsole } from "../../support/console.ts";
import { until } from "../../support/deadline.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { skipTime, steppedClock } from "../../support/turns.ts";
import { RawWebSocket } from "../hub/raw_websocket.ts";
import { PacketClient } from "../mqtt/packet_client.ts";

/** A payload of which 40 exceed the buffers of a socket, of a client and of a subscription. */
const LARGE = "x".repeat(512 * 1024);

/** Serves one bus over all interfaces. */
async function serveAll(store: "mem:" | "dir:" | "sqlite:", maxQueueBytes?: number) {
  const stack = new AsyncDisposableStack();
  const { path } = stack.use(temporaryDirectory());
  const bus = stack.use(await openBus(store === "mem:" ? store : `${store}${path}/bus`));
  const hub = stack.use(await serveHub(bus, { port: 0, transport: "ws", maxQueueBytes })).url;
  const list = async (): Promise<ConnectionStatus[]> => await (await fetch(`${hub}/connections`)).json();
  const find = async (filter: string) => (await list()).find(({ filters }) => filters.includes(filter));
  return {
    bus,
    hub,
    port: Number(new URL(hub).port),
    websocket: hub.replace("http", "ws"),
    mqtt: stack.use(await serveMqtt(bus, { port: 0 })).url,
    ntfy: stack.use(await serveNtfy(bus, { port: 0 })).url,
    ninep: stack.use(await serveNinep(bus, { listen: "tcp:127.0.0.1:0" })).addresses[0],
    list,
    find,
    readMetrics: async () => await (await fetch(`${hub}/metrics`)).text(),
    /** Waits until the lag of the client with a filter is the age of an event, or until it has none. */
    untilLag: (filter: string, event?: { readonly time: string }) =>
      until(`the lag of ${filter}`, async () => {
        const findAgeMs = () => event === undefined ? 0 : Date.now() - Date.parse(event.time);
        const minMs = event === undefined ? 0 : Math.max(1, findAgeMs() - 1);
        const { behindMs = NaN } = await find(filter) ?? {};
        return minMs <= behindMs && behindMs <= findAgeMs();
      }),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

async function post(url: string, body: string): Promise<void> {
  await (await fetch(url, { method: "POST", body })).text();
}

Deno.test("a hub lists and counts the publishers and the subscribers of each interface", async () => {
  await using servers = await serveAll("mem:");
  await using stack = new AsyncDisposableStack();
  for (const [topic, address] of [["websocket", servers.websocket], ["9p", servers.ninep]]) {
    const bus = stack.use(await openBus(address));
    const events = stack.use(bus.subscribe(topic));
    await events.ready;
    await bus.publish(topic, "é");
    await events.next();
  }
  using device = await PacketClient.connect(servers.mqtt, { clientId: "porch" });
  await device.subscribe("mqtt");
  await device.publish("mqtt", "é");
  const { hub, ntfy } = servers;
  for (const [stream, target] of [[`${hub}/sub/http`, `${hub}/pub/http`], [`${ntfy}/ntfy/json`, `${ntfy}/ntfy`]]) {
    stack.adopt(await fetch(stream), ({ body }) => body?.cancel());
    await post(target, "é");
  }

  const clients = await servers.list();
  for (const name of ["websocket", "http", "9p", "mqtt", "ntfy"]) {
    const own = clients.filter((client) => client.interface === name);
    assert.deepEqual(own.flatMap(({ filters }) => filters), [name]);
    const publishers = own.filter(({ published }) => published > 0);
    assert.deepEqual(publishers.map((one) => [one.published, one.publishedBytes, one.address]), [[1, 2, "127.0.0.1"]]);
    const counts = { connections: 1, events_published_total: 1, published_bytes_total: 2, events_delivered_total: 1 };
    for (const [metric, value] of Object.entries(counts)) {
      const line = `ollie_${metric}{interface="${name}"} ${value}\n`;
      await until(line, async () => (await servers.readMetrics()).includes(line));
    }
  }
  assert.equal((await servers.find("mqtt"))?.id, "mqtt-1:porch");
});

Deno.test("a client that connects for each event or poll has one line, until ten seconds after it has left", async () => {
  await using servers = await serveAll("sqlite:");
  for (const clientId of ["porch", "porch", "garden"]) {
    await post(`${servers.hub}/pub/color`, "red");
    await (await fetch(`${servers.hub}/sub/color?replay=all&until=now`)).text();
    using device = await PacketClient.connect(servers.mqtt, { clientId });
    // The device leaves before the bus has its message.
    await device.publish("camera", "frame", { qos: 0 });
    await device.disconnect();
  }
  await until("the last message", async () => (await servers.list()).length === 4);
  assert.deepEqual((await servers.list()).map((one) => [one.id, one.connected, one.publishedBytes, ...one.filters]), [
    ["http-1", false, 9],
    ["http-2", true, 0, "color"],
    ["mqtt-1:porch", false, 10],
    ["mqtt-3:garden", false, 5],
  ]);
  skipTime(10_000);
  assert.deepEqual(await servers.list(), []);
});

Deno.test("a request continues only the line of a client with its user, address, filters and group", () => {
  const traffic = new Traffic("http");
  const first = { name: "ann", address: "10.0.0.1", filter: "a", group: "g" };
  for (const difference of [{}, {}, { name: "bob" }, { address: "10.0.0.2" }, { filter: "b" }, { group: "h" }]) {
    const { name, address, filter, group } = { ...first, ...difference };
    const [poll, publisher] = [1, 2].map(() => Object.assign(new ClientRecord(traffic, address), { name }));
    poll.openPoll({ listFilters: () => [filter], groups: [group], unreadTime: undefined });
    poll.close();
    publisher.recordDropped();
  }
  // A publisher has neither filters nor a group.
  assert.deepEqual([traffic.countConnected(), traffic.listClients().length], [5, 5 + 3]);
});

Deno.test("a client stays in the list with its total while the bus refuses its events", async () => {
  await using servers = await serveAll("mem:");
  await post(`${servers.hub}/pub/color`, "red");
  const refuse = (events: readonly unknown[]) => Promise.resolve(events.map(() => new Error("no space left")));
  using _full = replaceMethod(servers.bus.raw, "publishBatch", refuse);
  skipTime(6000);
  using _log = captureConsole("error");
  await post(`${servers.hub}/pub/color`, "green");
  skipTime(6000);
  assert.deepEqual((await servers.list()).map(({ id, publishedBytes }) => [id, publishedBytes]), [["http-1", 3]]);
});

for (const store of ["mem:", "dir:", "sqlite:"] as const) {
  Deno.test(`the lag of a client on ${store} is the age of its oldest unread event, until it reads that`, async () => {
    await using servers = await serveAll(store);
    await using remote = await openBus(servers.websocket);
    await using events = remote.subscribe(["color", "websocket"]);
    await events.ready;
    await using ninep = await NinepClient.connect(servers.ninep);
    await using file = await ninep.open("event", "read");
    using device = await PacketClient.connect(servers.mqtt);
    await device.subscribe("#", { qos: 1 });

    const event = await servers.bus.publish("color", "red");
    for (const filter of ["websocket", ">", "#"]) await servers.untilLag(filter, event);
    assert.match(await servers.readMetrics(), /^ollie_max_lag_seconds{interface="mqtt"} (?!0$)/m);
    await events.next();
    await file.read();
    await device.send({ cmd: "puback", messageId: (await device.next("publish")).messageId });
    for (const filter of ["websocket", ">", "#"]) await servers.untilLag(filter);
  });
}

Deno.test("a client keeps its filter and its lag after its events have overflowed all buffers", async () => {
  // The hub would close a slow consumer, and it reports no more lag than the age of the next connection.
  await using servers = await serveAll("sqlite:", 50 * LARGE.length);
  await using remote = await openBus(servers.websocket);
  await using paused = remote.subscribe("frame");
  await paused.ready;
  await using ninep = await NinepClient.connect(servers.ninep);
  await using _file = await ninep.open("event", "read");
  using device = await PacketClient.connect(servers.mqtt);
  await device.subscribe("#", { qos: 0 });

  const first = await servers.bus.publish("frame", LARGE);
  for (let count = 1; count < 40; count++) await servers.bus.publish("frame", LARGE);
  await until("the pause", async () => (await servers.readMetrics()).includes("ollie_subscriptions 0\n"));
  await servers.untilLag("frame", first);
  await servers.untilLag(">", first);
  assert((await servers.find("#"))?.behindMs);
  for (let count = 0; count < 40; count++) await paused.next();
  await servers.untilLag("frame");
});

Deno.test("a replay, a stream and a poll that have not reached the end of the bus have a lag", async () => {
  await using servers = await serveAll("sqlite:");
  const published = [];
  for (let count = 0; count < 40; count++) published.push(await servers.bus.publish("camera.frame", LARGE));
  // ntfy cuts each message to 4 KB, so it takes many to fill the buffers.
  await servers.bus.raw.publishBatch(Array(5000).fill({ topic: "photo", payload: "x".repeat(4096) }));
  using socket = await RawWebSocket.connect(servers.port);
  await socket.say({ type: "__subscribe", payload: { topic: "camera.*", replay: "all" } });
  const { body } = await fetch(`${servers.hub}/sub/*.frame?replay=all`);
  const phone = await fetch(`${servers.ntfy}/photo/json?since=all`);
  for (const filter of ["camera.*", "*.frame", "photo"]) {
    await until(`a lag of ${filter}`, async () => ((await servers.find(filter))?.behindMs ?? 0) > 0);
  }
  await body?.cancel();
  await phone.body?.cancel();
  await (await fetch(`${servers.hub}/sub/camera.frame?replay=all&limit=1`)).text();
  await servers.untilLag("camera.frame", published[1]);
});

for (const machine of ["an idle", "a busy"]) {
  Deno.test(`a client that polls has no lag once it has the last event, on ${machine} machine`, async () => {
    await using servers = await serveAll("sqlite:");
    await servers.bus.publish("color", "red");
    // If turns end often, the poll ends before its subscription has read on.
    using _clock = steppedClock(machine === "a busy" ? 1 : 0);
    for (const query of ["replay=all&limit=1", "replay=latest&limit=1", "replay=latest&wait=5", "replay=all&wait=5"]) {
      assert.match(await (await fetch(`${servers.hub}/sub/color?${query}`)).text(), /red/);
      assert.equal((await servers.find("color"))?.behindMs, 0, query);
    }
  });
}

Deno.test("a hub lists the group of a 9P worker", async () => {
  await using servers = await serveAll("sqlite:");
  await using ninep = await NinepClient.connect(servers.ninep);
  await using file = await ninep.open("work/resize", "readwrite");
  await file.write(new TextEncoder().encode("backoff=0"));
  await servers.bus.publish("image", "cat");
  await file.read();
  assert.deepEqual((await servers.list()).map((client) => [client.interface, client.groups]), [["9p", ["resize"]]]);
});

Deno.test("a hub refuses a report of lag that has no valid time or filters", async () => {
  await using servers = await serveAll("mem:");
  using socket = await RawWebSocket.connect(servers.port);
  const time = "2026-01-01T00:00:00Z";
  for (const payload of [{ time: 7 }, { time: "2026-01-01" }, { time, topic: [7] }, { time, topic: ["a..b"] }]) {
    await socket.say({ type: "__unread", payload });
    assert.equal((await socket.hear()).type, "__error");
  }
  assert.deepEqual((await servers.list()).map(({ behindMs, filters }) => [behindMs, filters]), [[0, []]]);
});

Deno.test("a client cannot report more lag than the age of its connection", async () => {
  await using servers = await serveAll("mem:");
  using socket = await RawWebSocket.connect(servers.port);
  await socket.say({ type: "__unread", payload: { time: "2019-01-01T00:00:00Z", topic: ["chat"] } });
  await socket.settled();
  await servers.untilLag("chat", { time: (await servers.list())[0].since });
});

Deno.test("a hub counts the messages that it drops, also of a client that has left", async () => {
  using _log = captureConsole("error");
  await using servers = await serveAll("mem:");
  for (let count = 1; count <= 2; count++) {
    using device = await PacketClient.connect(servers.mqtt, { clientId: "porch", protocolVersion: 4 });
    await device.publish("a/".repeat(200), "x");
    assert.equal((await servers.list()).find(({ connected }) => connected)?.dropped, 1);
    await device.disconnect();
  }
  assert.deepEqual((await servers.list()).map(({ published, dropped }) => [published, dropped]), [[0, 2]]);
  assert.match(await servers.readMetrics(), /^ollie_messages_dropped_total{interface="mqtt"} 2$/m);
});

for (const store of ["dir:", "sqlite:"]) {
  Deno.test(`only a token for all topics sees the memory, the stored events and the free space of ${store}`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openBus(`${store}${directory.path}/bus`);
    for (const payload of ["red", "tan"]) await bus.publish("color", payload);
    const tokens = await Tokens.parse("wide prometheus sub=>\nnarrow guest sub=color");
    await using hub = await serveHub(bus, { port: 0, tokens });
    const read = async (path: string, token: string) =>
      await (await fetch(`${hub.url}/${path}`, { headers: { authorization: `Bearer ${token}` } })).text();

    const metrics = await read("metrics", "wide");
    assert.match(metrics, /^ollie_stored_events 2$/m);
    assert.match(metrics, /^ollie_stored_bytes 528$/m);
    assert.match(metrics, /^ollie_disk_available_bytes \d{6,}$/m);
    assert.match(metrics, /^process_resident_memory_bytes \d{8,}$/m);
    assert.match(await read("metrics", "narrow"), /guest may not read metrics/);
    assert.equal(JSON.parse(await read("access", "narrow")).storage, undefined);
    await bus.prune({ keep: 1 });
    assert.equal(JSON.parse(await read("access", "wide")).storage.bytes, 264);
  });
}
