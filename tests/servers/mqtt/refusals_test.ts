/** A message that can never be stored costs only itself. One that a repeat may store is never acknowledged. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import mqtt from "mqtt-packet";
import { BusError, RefusedEventError } from "../../../lib/platform/errors/bus_error.ts";
import { Access, Tokens } from "../../../lib/servers/hub/mod.ts";
import { LimitError } from "../../../lib/servers/auth/usage.ts";
import { until, within } from "../../support/deadline.ts";
import { awaitReady, take, takeTexts } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { skipTime } from "../../support/turns.ts";
import { TestClient } from "./mqtt_client.ts";
import { PacketClient } from "./packet_client.ts";
import { CONNECT, ending, open, read } from "./raw_client.ts";
import { serveMemory } from "./served_directory.ts";

const LOGIN = { clientId: "porch", username: "any", password: "s3cret" };
const CONNACK = [0x20, 2, 0, 0];

/** Each message, the reason in the log, and the error in MQTT 5. There, MQTT.js itself refuses a large message. */
const MESSAGES: readonly (readonly [topic: string, bytes: number, reason: RegExp, error: object])[] = [
  ["home/camera", 1_500_000, /accepts 1048576/, { message: /Maximum Packet Size 1048576/ }],
  ["away/door", 1, /camera may not publish "away.door"/, { code: 0x87 }],
  [`home/${"x".repeat(300)}`, 1, /at most 200/, { code: 0x90 }],
  [`home/${"x".repeat(3000)}`, 1, /1000 are allowed/, { code: 0x90 }],
  ["home/room#1", 1, /has a wildcard/, { code: 0x90 }],
];

function encodePublish(topic: string, payload: string | Buffer, qos: 0 | 1 | 2 = 1): Uint8Array {
  return mqtt.generate({ cmd: "publish", topic, payload, qos, messageId: 1, dup: false, retain: false });
}

for (const [protocolVersion, qos] of [[4, 0], [4, 1], [4, 2], [5, 1], [5, 2]] as const) {
  Deno.test(`a refused message of version ${protocolVersion} with QoS ${qos} does not block the next one`, async () => {
    const logged: string[] = [];
    const tokens = await Tokens.parse("s3cret camera pub=home.>");
    await using served = await serveMemory({
      tokens,
      maxMessageBytes: 1_048_576,
      onReport: (line) => void logged.push(line),
    });
    await using events = await awaitReady(served.bus.subscribe(">"));
    for (const scheme of ["mqtt:", "ws:"]) {
      await using device = await TestClient.connect(served.url.replace("mqtt:", scheme), { ...LOGIN, protocolVersion });
      for (const [topic, bytes, reason, error] of MESSAGES) {
        logged.length = 0;
        const refused = device.client.publishAsync(topic, Buffer.alloc(bytes), { qos });
        const answers = [protocolVersion === 5 ? assert.rejects(refused, error) : refused];
        await within(Promise.all([...answers, device.client.publishAsync("home/temp", "21", { qos })]), "the answers");
        assert.deepEqual(await takeTexts(events, 1), ["21"]);
        const lines = logged.filter((line) => line.startsWith("dropped"));
        assert.equal(lines.length, protocolVersion === 4 ? 1 : 0);
        for (const line of lines) assert(line.includes('the client "porch" of camera') && reason.test(line), line);
      }
    }
  });
}

Deno.test("a large message of version 5 gets a reason code, and still defines its topic alias", async () => {
  await using served = await serveMemory({ maxMessageBytes: 100, log() {} });
  await using events = await awaitReady(served.bus.subscribe(">"));
  using device = await PacketClient.connect(served.url);
  const properties = { topicAlias: 1 };
  await device.publish("old", "1", { properties });
  await assert.rejects(device.publish("new", "x".repeat(10_000), { properties }), { actual: 0x83 });
  await device.publish("", "2", { properties });
  assert.deepEqual((await take(events, 2)).map(({ topic }) => topic), ["old", "new"]);
  await device.publish("new", "x".repeat(200), { qos: 0 });
  assert.equal((await device.next("disconnect")).reasonCode, 0x95);
});

Deno.test("the server acknowledges an event that its bus refuses, but none that a repeat may store", async () => {
  await using served = await serveMemory({ log() {} });
  const answers = new Map<Error, number[]>([
    [new RefusedEventError("the server takes at most 10 bytes"), [...CONNACK, 0x40, 2, 0, 1]],
    [new BusError("failed", "the disk is full"), CONNACK],
    [new RefusedEventError("the gateway may not publish at its own hub", { code: "forbidden" }), CONNACK],
    [new RefusedEventError("the bus has no headers", { code: "unsupported" }), CONNACK],
    [new LimitError("unfinished jobs fill the retention limit"), CONNACK],
  ]);
  for (const [error, answer] of answers) {
    using _ = replaceMethod(served.bus, "publishBatch", () => Promise.resolve([error]));
    using device = await open(served.url, CONNECT, encodePublish("a", "x"));
    assert.deepEqual(await (answer === CONNACK ? ending(device) : read(device, 8)), answer, error.message);
  }
});

Deno.test("a message that still waits when its token is revoked is stored after the next login", async () => {
  const tokens = { authenticate: () => Promise.resolve(new Access({ name: "camera", publish: ["a"] })) };
  const logged: string[] = [];
  await using served = await serveMemory({ tokens, log: (line) => void logged.push(line) });
  await using events = await awaitReady(served.bus.subscribe(">"));
  // The first messages fill the window of the user, so the last one waits for its admission.
  const disk = Promise.withResolvers<void>();
  const publishBatch = served.bus.publishBatch.bind(served.bus);
  using _ = replaceMethod(served.bus, "publishBatch", async (batch) => {
    await disk.promise;
    return await publishBatch(batch);
  });
  const connect = mqtt.generate({ cmd: "connect", ...LOGIN, password: Buffer.from("s3cret"), clean: false });
  const last = encodePublish("a", "last", 2);
  const burst = Array(100).fill(encodePublish("a", "", 0));
  using first = await open(served.url, Buffer.concat([connect, ...burst, last, mqtt.generate({ cmd: "pingreq" })]));
  assert.deepEqual(await read(first, 6), [...CONNACK, 0xd0, 0]);
  await served.changeTokens({ authenticate: () => Promise.resolve(undefined) });
  disk.resolve();
  await served.changeTokens(tokens);
  using second = await open(served.url, connect, last);
  assert.deepEqual(await read(second, 8), [0x20, 2, 1, 0, 0x50, 2, 0, 1]);
  assert.deepEqual(logged.filter((line) => line.startsWith("dropped")), []);
  while ((await takeTexts(events, 1))[0] !== "last");
});

Deno.test("the log has one line for the connections that close for one reason, whatever their packets", async () => {
  const logged: string[] = [];
  await using served = await serveMemory({ log: (line) => void logged.push(line) });
  for (const packet of [CONNACK, [0xd0, 0], [...CONNECT]]) {
    using device = await open(served.url, CONNECT, Uint8Array.from(packet));
    await ending(device);
  }
  assert.equal(logged.length, 1, logged.join("\n"));
});

Deno.test("the log names each client that loses messages once a minute, and no more than a hundred", async () => {
  const logged: string[] = [];
  await using served = await serveMemory({ log: (line) => void logged.push(line) });
  const sendTwice = async (clientId: string) => {
    using device = await PacketClient.connect(served.url, { clientId, protocolVersion: 4 });
    for (let count = 0; count < 2; count++) await device.publish("#", "x");
  };
  for (let index = 0; index < 101; index++) await sendTwice(`${index}`);
  assert.deepEqual([logged.length, new Set(logged).size], [100, 100]);
  skipTime(60_000);
  await sendTwice("0");
  assert.equal(logged.length, 101);
});

Deno.test("the server disconnects a client whose large message never ends", async () => {
  const logged: string[] = [];
  await using served = await serveMemory({ log: (line) => void logged.push(line) });
  const endless = Buffer.concat([CONNECT, Uint8Array.of(0x32, 0xff, 0xff, 0xff, 0x7f, 0, 1, 97, 0, 1)]);
  using device = await open(served.url, endless, new Uint8Array(5000));
  await read(device, CONNACK.length);
  await until("the timeout", () => (skipTime(16_000), logged.length > 0));
  assert.deepEqual(await ending(device), []);
  assert.match(logged.join(), /too large, and arrives too slowly/);
});
