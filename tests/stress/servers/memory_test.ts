/** The limits of a server follow its memory, and no healthy client pays for them. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { serveMqtt, type ServeMqttOptions } from "../../../lib/servers/mqtt/mod.ts";
import { writeAll } from "../../servers/hub/bytes_reader.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { encodeFrame, envelopeFrame, RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { TestClient } from "../../servers/mqtt/mqtt_client.ts";
import { DURABLE, PacketClient } from "../../servers/mqtt/packet_client.ts";
import { open, read } from "../../servers/mqtt/raw_client.ts";
import { until } from "../../support/deadline.ts";
import { ollie } from "../../support/ollie.ts";
import { freePort, isPortListening } from "../../support/ports.ts";
import mqtt from "mqtt-packet";

const [SMALL_BYTES, LARGE_BYTES] = [512 * 1024 * 1024, 4096 * 1024 * 1024];
const QUOTA_EXCEEDED = 0x97;

function startHub(memory: string): Promise<HubProcess> {
  return HubProcess.start("--transport", "ws", "--memory", memory);
}

async function startMqtt(options: ServeMqttOptions) {
  await using resources = new AsyncDisposableStack();
  const log: string[] = [];
  const bus = resources.use(new MemoryBus());
  const { url } = resources.use(await serveMqtt(bus, { port: 0, log: (line) => log.push(line), ...options }));
  return Object.assign(resources.move(), { bus, url, log });
}

/** Subscribes to `NAME/0`, `NAME/1` and so on. Returns the number of those that the server has refused. */
async function subscribeToMany(client: PacketClient, name: string, count: number): Promise<number> {
  let refusedCount = 0;
  for (let start = 0; start < count; start += 100) {
    const topics = Array.from({ length: Math.min(100, count - start) }, (_, i) => `${name}/${start + i}`);
    await client.send({ cmd: "subscribe", messageId: 1, subscriptions: topics.map((topic) => ({ topic, qos: 0 })) });
    refusedCount += [...(await client.next("suback")).granted].filter((code) => code === QUOTA_EXCEEDED).length;
  }
  return refusedCount;
}

for (const [memory, accepted] of [["100M", 1500], ["512M", 1500], ["4G", 5000]] as const) {
  Deno.test(`a hub with --memory ${memory} accepts ${accepted} of 5000 WebSockets`, async () => {
    await using hub = await startHub(memory);
    using sockets = new DisposableStack();
    let count = 0;
    // Stop at the first refusal. These clients answer no ping, so the hub frees their places after a while.
    while (count < 5000 && sockets.use(await RawWebSocket.connect(hub.port).catch(() => undefined))) count++;
    assert.equal(count, accepted);
  });
}

/** Lets 80 clients each send all but the last byte of a message of 900 KB. */
async function beginLongMessages(hub: HubProcess, resources: DisposableStack) {
  const frame = encodeFrame(envelopeFrame({ type: "photo", payload: "x".repeat(900_000) }));
  const sockets = [];
  while (sockets.length < 80) sockets.push(resources.use(await RawWebSocket.connect(hub.port)));
  for (const { connection } of sockets) await writeAll(connection, frame.subarray(0, -1));
  return { sockets, rest: frame.subarray(-1) };
}

Deno.test("a hub with 4 GB takes the long messages of 80 slow senders", async () => {
  await using hub = await startHub("4G");
  using resources = new DisposableStack();
  const { sockets, rest } = await beginLongMessages(hub, resources);
  for (const socket of sockets) {
    await writeAll(socket.connection, rest);
    assert.deepEqual(await socket.settled(), []);
  }
});

Deno.test("a hub with 4 GB takes the long MQTT messages and POSTs of 80 slow senders each", async () => {
  const port = await freePort();
  await using hub = await HubProcess.start("--transport", "ws", "--memory", "4G", "--mqtt", `${port}`);
  using resources = new DisposableStack();
  const payload = "x".repeat(900_000);
  const flags = { qos: 1, messageId: 1, dup: false, retain: false } as const;
  const publish = mqtt.generate({ cmd: "publish", topic: "photo", payload, ...flags });
  const post = `POST /pub/photo HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: ${payload.length}\r\n\r\n${payload}`;
  await until("MQTT", () => isPortListening(port));
  const senders = [];
  for (let i = 0; i < 80; i++) {
    const connect = mqtt.generate({ cmd: "connect", clientId: `${i}` });
    const device = resources.use(await open(`:${port}`, connect, publish.subarray(0, -1)));
    const script = resources.use(await open(`:${hub.port}`, Buffer.from(post).subarray(0, -1)));
    senders.push({ device, script });
  }
  for (const { device, script } of senders) {
    for (const connection of [device, script]) await connection.write(Buffer.from("x"));
    assert.deepEqual(await read(device, 8), [0x20, 2, 0, 0, 0x40, 2, 0, 1]);
    assert.equal(`${Buffer.from(await read(script, 12))}`, "HTTP/1.1 200");
  }
});

Deno.test("a hub with 512 MB logs that 80 slow senders need more memory", async () => {
  await using hub = await startHub("512M");
  using resources = new DisposableStack();
  await beginLongMessages(hub, resources);
  assert.match(await hub.running.stderr.next() ?? "", /partly received messages is full; for more, raise --memory$/);
});

for (
  const [memoryBytes, count, refusedCount] of [[SMALL_BYTES, 20, 0], [SMALL_BYTES, 200, 4600], [LARGE_BYTES, 200, 0]]
) {
  Deno.test(`an MQTT server refuses ${refusedCount} filters of 400 devices with ${count}, and keeps all`, async () => {
    await using server = await startMqtt({ memoryBytes });
    using resources = new DisposableStack();
    const devices = [];
    let refused = 0;
    for (let i = 0; i < 400; i++) {
      devices.push(resources.use(await PacketClient.connect(server.url)));
      await devices[i].subscribe("all");
      refused += await subscribeToMany(devices[i], `d${i}`, count - 1);
    }
    assert.equal(refused, refusedCount);
    assert.deepEqual(server.log, refused > 0 ? ["the memory for filters is full; for more, raise --memory"] : []);
    await server.bus.publish("all", "on");
    for (const device of devices) assert.deepEqual(await device.texts(1), ["on"]);
  });
}

for (const [kind, fields, qos] of [["clean", {}, 0], ["kept", DURABLE, 1]] as const) {
  Deno.test(`an MQTT server with 512 MB sends 10 MB to 20 slow devices with ${kind} sessions`, async () => {
    await using server = await startMqtt({ memoryBytes: SMALL_BYTES });
    using resources = new DisposableStack();
    const devices = [];
    for (let i = 0; i < 20; i++) {
      devices.push(resources.use(await PacketClient.connect(server.url, { ...fields, clientId: `d${i}` })));
      await devices[i].subscribe("firmware", { qos });
    }
    // More than the system buffers for a connection.
    const firmware = new Uint8Array(10_000_000).map((_, i) => i % 251);
    await server.bus.publish("firmware", firmware);
    for (const device of devices) assert(Buffer.from((await device.next("publish")).payload).equals(firmware));
    assert.deepEqual(server.log, []);
  });
}

Deno.test("an MQTT client may subscribe to 1,500 sensors unless the operator has set a lower limit", async () => {
  for (const [maxSubscriptions, refusedCount] of [[undefined, 0], [1000, 500]] as const) {
    await using server = await startMqtt({ memoryBytes: SMALL_BYTES, maxSubscriptions });
    using home = await PacketClient.connect(server.url);
    assert.equal(await subscribeToMany(home, "sensor", 1500), refusedCount);
    assert.equal(server.log.some((line) => line.endsWith("raise --max-subscriptions")), refusedCount > 0);
  }
});

Deno.test("an MQTT session whose filters do not fit is refused, and resumes once they do", async () => {
  await using server = await startMqtt({ memoryBytes: SMALL_BYTES });
  {
    using client = await PacketClient.connect(server.url, DURABLE);
    await subscribeToMany(client, "kept", 100);
    await client.disconnect();
  }
  using greedy = new DisposableStack();
  for (let i = 0; i < 8; i++) await subscribeToMany(greedy.use(await PacketClient.connect(server.url)), `g${i}`, 9400);
  await assert.rejects(PacketClient.connect(server.url, DURABLE), { actual: QUOTA_EXCEEDED });
  greedy.dispose();
  await until("room", async () => {
    using client = await PacketClient.connect(server.url, DURABLE).catch(() => undefined);
    if (client === undefined) return false;
    await server.bus.publish("kept.99", "on");
    assert.deepEqual(await client.texts(1), ["on"]);
    return true;
  });
});

for (const [memoryBytes, isLost] of [[SMALL_BYTES, true], [LARGE_BYTES, false]] as const) {
  const outcome = isLost ? "logs that it ends the oldest" : "with more memory keeps all";
  Deno.test(`an MQTT server ${outcome} of the offline sessions with 26,000 filters`, async () => {
    await using server = await startMqtt({ memoryBytes });
    const filters = Array.from({ length: 1000 }, (_, i) => `${i}`);
    for (let i = 0; i < 27; i++) {
      await using client = await TestClient.connect(server.url, {
        clientId: `c${i}`,
        clean: false,
        protocolVersion: 4,
      });
      await client.client.subscribeAsync(filters);
    }
    assert.equal(server.log.some((line) => /^ended the session of an offline client.*--memory$/.test(line)), isLost);
  });
}

Deno.test("an MQTT server refuses shared subscriptions beyond their ceiling, except a client's first", async () => {
  await using server = await startMqtt({ memoryBytes: SMALL_BYTES });
  using greedy = await PacketClient.connect(server.url);
  assert.equal(await subscribeToMany(greedy, "$share/g/a", 7600), 100);
  assert.deepEqual(server.log, ["the memory for shared subscriptions is full; for more, raise --memory"]);
  using modest = await PacketClient.connect(server.url);
  assert.equal(await subscribeToMany(modest, "$share/g/b", 16), 0);
});

Deno.test("a hub refuses a --memory without a unit", async () => {
  const { code, stderr } = await ollie(["hub", "--memory", "2048", "mem:"]);
  assert.equal(code, 2);
  assert.match(stderr, /--memory takes a size such as 512M or 2G, not "2048"/);
});
