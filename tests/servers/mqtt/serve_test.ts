/** MQTT clients publish events to a bus, and receive events from it. */
import assert from "node:assert/strict";
import mqtt from "mqtt-packet";
import { DirectoryBus, MemoryBus } from "../../../lib/backends/mod.ts";
import { serveMqtt, Tokens } from "../../../lib/servers/mqtt/mod.ts";
import { BusError, reply } from "../../../mod.ts";
import { nameAt } from "../../backends/directory/bus_files.ts";
import { moveEvent, moveOversizedEvent } from "../../backends/directory/move_event.ts";
import { within } from "../../support/deadline.ts";
import { take, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { handshakeText } from "../hub/raw_websocket.ts";
import { TestClient } from "./mqtt_client.ts";
import { CONNECT, ending, open, read } from "./raw_client.ts";
import { serveDirectory } from "./served_directory.ts";

for (const protocolVersion of [4, 5] as const) {
  Deno.test(`a client of version ${protocolVersion} publishes events, and receives others`, async () => {
    await using served = await serveDirectory();
    await using client = await TestClient.connect(served.url, { protocolVersion });
    await using events = served.bus.subscribe("home.>");
    await events.ready;
    const granted = await client.client.subscribeAsync({ "home/#": { qos: 2 }, "color": { qos: 0 } });
    assert.deepEqual(granted.map(({ qos }) => qos), [2, 0]);

    for (const qos of [0, 1, 2] as const) await client.client.publishAsync("home/kitchen", `${qos}`, { qos });
    assert.deepEqual(await takeTexts(events, 3), ["0", "1", "2"]);
    await served.bus.publish("color", "red");
    const received = [...await client.take(3), ...await client.take(1)];
    assert.deepEqual(received.toSorted(), ["color red", "home/kitchen 0", "home/kitchen 1", "home/kitchen 2"]);

    await client.client.unsubscribeAsync("home/#");
    await served.bus.publish("home.kitchen", "unheard");
    await served.bus.publish("color", "blue");
    assert.deepEqual(await client.take(1), ["color blue"]);
  });
}

Deno.test("a client over WebSocket speaks to the same port, unless it is a page of another site", async () => {
  await using served = await serveDirectory({ allowedOrigins: ["https://example.com"] });
  const url = `ws://127.0.0.1:${served.port}/mqtt`;
  const wsOptions = { headers: { origin: "https://example.com" } };
  await using client = await TestClient.connect(url, { wsOptions });
  await client.client.subscribeAsync("a");
  const long = "x".repeat(200_000);
  await client.client.publishAsync("a", long, { qos: 1 });
  assert.equal((await client.next()).text, long);

  const handshake = handshakeText(Number(served.port), { headers: { origin: "https://evil.example" } });
  using page = await open(served.url, new TextEncoder().encode(handshake));
  assert.equal(String.fromCharCode(...await read(page, 12)), "HTTP/1.1 403");
  const response = await fetch(`http://127.0.0.1:${served.port}/`);
  assert.equal(response.status, 426);
  assert.match(await response.text(), /this is an MQTT server/);
});

Deno.test("a new subscriber first receives the last retained event of each topic", async () => {
  await using served = await serveDirectory();
  for (const [topic, text] of [["light.a", "old"], ["light.a", "on"], ["light.b", "off"], ["light.c", ""]]) {
    await served.bus.publish(topic, text, { headers: { retain: "true" } });
  }
  await using client = await TestClient.connect(served.url, { protocolVersion: 5 });
  await client.client.subscribeAsync("light/+", { qos: 1 });
  const first = [await client.next(), await client.next()];
  assert.deepEqual(first.map(({ topic, text, retain }) => [topic, text, retain]), [["light/a", "on", true], [
    "light/b",
    "off",
    true,
  ]]);
  await served.bus.publish("light.a", "off");
  assert.equal((await client.next()).retain, false);

  await client.client.subscribeAsync("light/a", { qos: 1, rh: 2 });
  await client.client.subscribeAsync("light/b", { qos: 1 });
  assert.deepEqual(await client.take(1), ["light/b off"]);
});

Deno.test("the server logs an oversized event, and sends the next one", async () => {
  const logged: string[] = [];
  await using served = await serveDirectory({ log: (line) => logged.push(line) });
  await using client = await TestClient.connect(served.url);
  await client.client.subscribeAsync("n");
  moveOversizedEvent(served.path, nameAt(1));
  moveEvent(served.path, nameAt(2), "next");
  assert.deepEqual(await client.take(1), ["n next"]);
  assert.deepEqual(logged.map((line) => line.includes(nameAt(1))), [true], logged.join());
});

Deno.test("the server sends a PUBACK once the event is on the bus, or with the reason why it is not", async () => {
  const published = Promise.withResolvers<void>();
  class SlowBus extends MemoryBus {
    override async publish(...args: Parameters<MemoryBus["publish"]>): ReturnType<MemoryBus["publish"]> {
      await published.promise;
      return await super.publish(...args);
    }
  }
  await using bus = new SlowBus();
  await using served = await serveMqtt(bus, { port: 0 });
  await using client = await TestClient.connect(served.url, { protocolVersion: 5 });
  let isAcknowledged = false;
  const publishing = client.client.publishAsync("a", "x", { qos: 1 }).then(() => isAcknowledged = true);
  // If the server had sent a PUBACK already, it would arrive before the answer to this ping.
  const answered = new Promise((resolve) => client.client.once("packetreceive", resolve));
  client.client.sendPing();
  await within(answered, "a PINGRESP");
  assert.equal(isAcknowledged, false);
  published.resolve();
  await publishing;

  await assert.rejects(client.client.publishAsync("a/".repeat(200), "x", { qos: 1 }), { code: 0x90 });
  await client.client.publishAsync("a", "still connected", { qos: 1 });
});

Deno.test("a message with quality of service 2 that is sent again is published once", async () => {
  await using served = await serveDirectory();
  await using events = served.bus.subscribe("a");
  await events.ready;
  const message = { cmd: "publish", topic: "a", payload: "x", qos: 2, messageId: 5, retain: false } as const;
  const [first, again] = [false, true].map((dup) => mqtt.generate({ ...message, dup }));
  const pubrec = [0x50, 2, 0, 5];
  using client = await open(served.url, CONNECT, first, again);
  assert.deepEqual(await read(client, 12), [0x20, 2, 0, 0, ...pubrec, ...pubrec]);
  await client.write(mqtt.generate({ cmd: "pubrel", messageId: 5 }));
  assert.deepEqual(await read(client, 4), [0x70, 2, 0, 5]);
  await served.bus.publish("a", "last");
  assert.deepEqual(await takeTexts(events, 2), ["x", "last"]);
});

Deno.test("a message that a client sends again is not acknowledged if the bus refuses the first attempt", async () => {
  using directory = temporaryDirectory();
  const [asked, refused] = [Promise.withResolvers<void>(), Promise.withResolvers<never>()];
  await using bus = new DirectoryBus(directory.path);
  bus.publish = () => {
    asked.resolve();
    return refused.promise;
  };
  await using served = await serveMqtt(bus, { port: 0 });
  const connect = mqtt.generate({ cmd: "connect", clientId: "raw", clean: false, protocolVersion: 4 });
  const message = { cmd: "publish", topic: "a", payload: "x", qos: 2, messageId: 5, retain: false } as const;
  using _first = await open(served.url, connect, mqtt.generate({ ...message, dup: false }));
  await within(asked.promise, "the message");
  using second = await open(served.url, connect, mqtt.generate({ ...message, dup: true }));
  const answers = ending(second);
  refused.reject(new BusError("failed", "the disk is full"));
  // The session continues, and no PUBREC follows.
  assert.deepEqual(await answers, [0x20, 2, 1, 0]);
});

Deno.test("properties of version 5 are headers of the event, and answer a request", async () => {
  await using served = await serveDirectory();
  await using requests = served.bus.subscribe("ask");
  await requests.ready;
  await using client = await TestClient.connect(served.url, { protocolVersion: 5 });
  await client.client.subscribeAsync("reply/1");
  const properties = {
    contentType: "text/plain",
    responseTopic: "reply/1",
    userProperties: { room: "kitchen" },
  };
  await client.client.publishAsync("ask", "how warm?", { qos: 1, properties });
  const [event] = await take(requests, 1);
  assert.deepEqual(event.headers, { "content-type": "text/plain", "reply-to": "reply.1", "room": "kitchen" });
  await reply(served.bus, event, "21");
  assert.deepEqual(await client.take(1), ["reply/1 21"]);

  const correlationData = new Uint8Array([0, 255]);
  await client.client.publishAsync("reply/1", "x", { properties: { correlationData: correlationData as never } });
  assert.deepEqual([...(await client.next()).properties?.correlationData ?? []], [0, 255]);
});

Deno.test("a server without tokens accepts any password", async () => {
  await using served = await serveDirectory();
  await using _ = await TestClient.connect(served.url, { protocolVersion: 5, username: "any", password: "пароль\n€" });
});

Deno.test("the password of a client is its token, which says what it may do", async () => {
  const tokens = await Tokens.parse("s3cret sensor pub=home.> sub=home.>\n0ther admin all\n");
  await using served = await serveDirectory({ tokens });
  const connect = (password?: string) =>
    TestClient.connect(served.url, { protocolVersion: 5, username: "any", password });
  await assert.rejects(connect(), { code: 0x86 });
  for (const guess of ["guess", "s3cret€"]) await assert.rejects(connect(guess), { code: 0x86 });

  await using sensor = await connect("s3cret");
  await sensor.client.publishAsync("home/a", "1", { qos: 1, retain: true });
  await assert.rejects(sensor.client.publishAsync("away/a", "1", { qos: 1 }), { code: 0x87 });
  await assert.rejects(sensor.client.subscribeAsync("#"), /Not authorized/);
  await sensor.client.subscribeAsync("home/#");
  assert.deepEqual(await sensor.take(1), ["home/a 1"]);

  // With fewer permissions, it has to connect again.
  const closed = new Promise((resolve) => sensor.client.once("disconnect", ({ reasonCode }) => resolve(reasonCode)));
  await served.changeTokens(await Tokens.parse("s3cret sensor pub=home.> sub=home.a\n"));
  assert.equal(await within(closed, "a DISCONNECT"), 0x87);
});

Deno.test("the will of a client is published when its connection breaks, and not when it disconnects", async () => {
  await using served = await serveDirectory();
  await using events = served.bus.subscribe("gone.*");
  await events.ready;
  const connect = (name: string) =>
    TestClient.connect(served.url, { will: { topic: `gone/${name}`, payload: "x" as never, qos: 1, retain: true } });
  await (await connect("a"))[Symbol.asyncDispose]();
  (await connect("b")).vanish();
  assert.equal((await take(events, 1))[0].topic, "gone.b");
});

Deno.test("a second connection with the same client identifier closes the first", async () => {
  await using served = await serveDirectory();
  const options = { clientId: "sensor", protocolVersion: 5 } as const;
  await using first = await TestClient.connect(served.url, options);
  const closed = new Promise((resolve) => first.client.once("disconnect", ({ reasonCode }) => resolve(reasonCode)));
  await using second = await TestClient.connect(served.url, options);
  assert.equal(await within(closed, "a DISCONNECT"), 0x8e);
  await second.client.publishAsync("a", "x", { qos: 1 });
});

for (const protocolVersion of [4, 5] as const) {
  Deno.test(`a session of version ${protocolVersion} resumes with what the client has not acknowledged`, async () => {
    await using served = await serveDirectory();
    const options = {
      protocolVersion,
      clientId: "reader",
      clean: false,
      ...protocolVersion === 5 ? { properties: { sessionExpiryInterval: 3600 } } : {},
    };
    const first = await TestClient.connect(served.url, options);
    await first.client.subscribeAsync("job", { qos: 1 });
    await served.bus.publish("job", "1");
    assert.deepEqual(await first.take(1), ["job 1"]);
    // From here on, the client acknowledges nothing.
    first.client.handleMessage = () => {};
    await served.bus.publish("job", "2");
    assert.deepEqual(await first.take(1), ["job 2"]);
    first.vanish();
    await served.bus.publish("job", "3");

    await using second = await TestClient.connect(served.url, options);
    assert.equal(await second.isSessionPresent, true);
    assert.deepEqual(await second.take(2), ["job 2", "job 3"]);
  });
}

Deno.test("a server is not started where other machines could use it without a password", async () => {
  await using bus = new MemoryBus();
  await assert.rejects(
    serveMqtt(bus, { hostname: "0.0.0.0", port: 0 }),
    new BusError(
      "invalid",
      "cannot serve MQTT on 0.0.0.0:0: other machines can reach it; pass tokens, or anonymous: true",
    ),
  );
});

Deno.test("a server without a certificate refuses a new one", async () => {
  await using served = await serveDirectory();
  assert.throws(() => served.changeCertificate({ cert: "", key: "" }), {
    name: "BusError",
    message: "cannot use the new certificate: the server was started without TLS",
  });
});

Deno.test("the messages of one read are one batch, also before a malformed packet", async () => {
  await using bus = new MemoryBus();
  const batch = Promise.withResolvers<number>();
  const publishBatch = bus.publishBatch.bind(bus);
  bus.publishBatch = (events) => (batch.resolve(events.length), publishBatch(events));
  await using served = await serveMqtt(bus, { port: 0 });
  const message = mqtt.generate({ cmd: "publish", topic: "a", payload: "x", qos: 0, dup: false, retain: false });
  using connection = await open(served.url, Uint8Array.of(...CONNECT, ...message, ...message, 0x30, 1, 0));
  await ending(connection);
  assert.equal(await within(batch.promise, "the batch"), 2);
});
