/** A client that its rate slows down stays connected, although its pings wait behind its events. */
import assert from "node:assert/strict";
import { createUrlTransport } from "../../../../lib/backends/hub/transport.ts";
import { HubBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { ClientLimiter, serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../../lib/servers/mqtt/mod.ts";
import { TestClient } from "../../../servers/mqtt/mqtt_client.ts";
import { Running } from "../../../support/ollie.ts";
import { takeTexts } from "../../../support/reading.ts";

const tokens = await Tokens.parse("s3cret lamp pub=light");

/** The minimum of `mosquitto_pub`, in seconds. */
const KEEP_ALIVE = 5;

/** At ten a second, those after the burst take 14 s. A client gives up after twice its keep alive at most. */
const TEXTS = Array.from({ length: 190 }, (_, index) => `${index}`);

const PAHO_PROGRAM = `
import sys, paho.mqtt.client as mqtt
port, transport, version, qos = sys.argv[1:]
client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, protocol=int(version), transport=transport)
client.username_pw_set("lamp", "s3cret")
client.on_connect = lambda *_: [client.publish("light", index, int(qos)) for index in range(${TEXTS.length})]
client.connect("127.0.0.1", int(port), ${KEEP_ALIVE})
client.loop_forever()`;

/** Starts a client that publishes all texts at once. */
type Device = (url: URL, version: 4 | 5, qos: 0 | 1) => AsyncDisposable | Promise<AsyncDisposable>;

function createMosquittoDevice(ending: string, keepAlive: number): Device {
  return ({ port }, version, qos) => {
    const options = `-p ${port} -V ${version === 4 ? 311 : 5} -q ${qos} -k ${keepAlive} -u lamp -P s3cret -t light`;
    const input = `seq 0 ${TEXTS.length - 1}; ${ending}`;
    return new Running(["bash", "-c", `exec mosquitto_pub ${options} -l < <(${input})`]);
  };
}

function createPahoDevice(transport: string): Device {
  return ({ port }, version, qos) =>
    new Running(["python3-guide", "-c", PAHO_PROGRAM, port, transport, `${version}`, `${qos}`]);
}

function createMqttJsDevice(scheme: string): Device {
  return async ({ host }, protocolVersion, qos) => {
    const options = {
      protocolVersion,
      keepalive: KEEP_ALIVE,
      reconnectPeriod: 100,
      username: "lamp",
      password: "s3cret",
    };
    const { client } = await TestClient.connect(`${scheme}://${host}`, options);
    client.on("error", () => {});
    for (const text of TEXTS) client.publish("light", text, { qos });
    return { [Symbol.asyncDispose]: () => client.endAsync(true) };
  };
}

const DEVICES: Record<string, Device> = {
  // `tail` holds the input open until the client has gone.
  "mosquitto_pub": createMosquittoDevice("exec tail --pid=$$ -f /dev/null 2>&-", KEEP_ALIVE),
  "mosquitto_pub that exits": createMosquittoDevice("", 60),
  "Paho on TCP": createPahoDevice("tcp"),
  "Paho on a WebSocket": createPahoDevice("websockets"),
  "MQTT.js on TCP": createMqttJsDevice("mqtt"),
  "MQTT.js on a WebSocket": createMqttJsDevice("ws"),
};

async function publishThrottled(device: Device, version: 4 | 5, qos: 0 | 1): Promise<void> {
  await using bus = new MemoryBus();
  let logins = 0;
  const authenticate = (token: string) => (logins++, tokens.authenticate(token));
  const limiter = new ClientLimiter({ events: 10 });
  await using server = await serveMqtt(bus, { port: 0, tokens: { authenticate }, limiter });
  await using events = bus.subscribe("light");
  await using _client = await device(new URL(server.url), version, qos);
  for (const text of TEXTS) assert.deepEqual(await takeTexts(events, 1), [text]);
  assert.equal(logins, 1);
}

Deno.test("a throttled MQTT device keeps its connection and all its messages", async () => {
  const failures: string[] = [];
  // All at once, since each takes a quarter of a minute.
  const runs = Object.entries(DEVICES).flatMap(([name, device]) =>
    ([[4, 0], [4, 1], [5, 0], [5, 1]] as const).map(([version, qos]) =>
      publishThrottled(device, version, qos)
        .catch((error) => failures.push(`${name}, version ${version}, QoS ${qos}: ${error}`))
    )
  );
  await Promise.all(runs);
  assert.deepEqual(failures, []);
});

Deno.test("a throttled client of a hub keeps its connection while the hub reads nothing from it", async () => {
  await using bus = new MemoryBus();
  let connections = 0;
  const limiter = new ClientLimiter({ bytes: 50_000 });
  const options = { port: 0, transport: "ws", maxMessageBytes: 2_000_000, tokens, limiter } as const;
  await using hub = await serveHub(bus, { ...options, onConnect: () => connections++ });
  const transport = createUrlTransport({ url: hub.url.replace("http", "ws"), token: "s3cret" });
  await using client = new HubBus({ ...transport, idleMs: 500 });
  await client.publish("light", "x".repeat(1_300_000));
  // This event waits for 21 s, and is so large that the hub stops reading. The client's pings expire after 10 s.
  await client.publish("light", "x".repeat(1_100_000));
  assert.equal(connections, 1);
});
