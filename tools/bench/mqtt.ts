/** A hub for MQTT devices, beside mosquitto: their filters, their SUBSCRIBEs, and their persistent sessions. */
import { connectAsync, type IClientOptions, type MqttClient } from "mqtt";
import { startMosquitto } from "../../tests/integration/docs/mosquitto.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { freePort } from "../../tests/support/ports.ts";
import { measureRate } from "./durable.ts";
import { collectInterleaved, formatThousands, measurePerSecond, median, type Row, runInterleaved } from "./measure.ts";
import { requirePrograms } from "./peers.ts";
import { readMemoryMb, readPreciseCpuMs } from "./process.ts";
import { Server } from "./server.ts";

const ROUNDS = 3;
const DEVICES = 1000;
const DEVICE_FILTERS = 10;

/** A home automation server subscribes to each topic of each sensor by itself. */
const SENSORS = 1200;
const SENSOR_TOPICS = ["state", "availability", "attributes", "battery"];

/** Number of messages that each of the connected devices receives. */
const BROADCASTS = 100;

const SLEEPING_DEVICES = 10_000;
const PUBLISHES = 10_000;

/** Number of publishes, or of new sessions, that wait for the broker at once. It is mosquitto's limit for a client. */
const IN_FLIGHT = 20;

/** The process of a broker. */
type BrokerProcess = AsyncDisposable & { readonly pid: number; readonly port: number };

/** A running broker. */
interface Broker {
  readonly pid: number;
  readonly url: string;
  /** Connects a client, which is closed with the broker. */
  connect(options?: IClientOptions): Promise<MqttClient>;
}

/** Runs the benchmarks of MQTT. */
export async function benchMqtt(scratch: string): Promise<Row[]> {
  requirePrograms("mosquitto");
  const devices = `${formatThousands(DEVICES)} devices`;
  const subscribes = `CPU for ${formatThousands(SENSORS * SENSOR_TOPICS.length)} SUBSCRIBEs with retained events`;
  const createDirectory = () => Deno.makeTempDirSync({ dir: scratch });
  const createDatabase = () => `sqlite:${createDirectory()}/bus.db`;
  const comparisons = [
    [`memory for ${devices} with ${DEVICE_FILTERS} filters each`, "MB", measureFilters, createDatabase],
    [subscribes, "ms", measureSubscribes, createDatabase],
    ["the same on a directory", "ms", measureSubscribes, createDirectory],
    [`deliveries with QoS 1 to ${devices} with persistent sessions`, "/s", measureDeliveries, createDatabase],
  ] as const;
  const rows: Row[] = [];
  for (const [label, unit, measure, createBus] of comparisons) {
    const [value, theirs] = await runInterleaved(
      ROUNDS,
      () => runOn(() => startHub(createBus()), measure),
      () => runOn(() => startPersistentMosquitto(createDirectory()), measure),
    );
    rows.push({ label, unit, value, baseline: ["mosquitto", theirs] });
  }
  return [...rows, ...await compareSleeping(createDatabase(), createDatabase())];
}

/** Compares a hub whose bus has many sleeping sessions with one whose bus has none. */
async function compareSleeping(bus: string, busWithout: string): Promise<Row[]> {
  await runOn(() => startHub(bus), (broker) => createSleepingSessions(broker, SLEEPING_DEVICES));
  await runOn(() => startHub(busWithout), (broker) => createSleepingSessions(broker, 0));
  const results = await collectInterleaved(ROUNDS, () => measureRestart(bus), () => measureRestart(busWithout));
  const toRow = (label: string, unit: Row["unit"], figure: "startMs" | "rate"): Row => {
    const [value, without] = results.map((rounds) => median(rounds.map((round) => round[figure])));
    return { label, unit, value, baseline: ["no sessions", without] };
  };
  const sessions = `${formatThousands(SLEEPING_DEVICES)} sleeping sessions`;
  return [
    toRow(`from the start to the first CONNACK, with ${sessions}`, "ms", "startMs"),
    toRow(`publishes with QoS 1, with ${sessions}`, "/s", "rate"),
  ];
}

async function startHub(address: string): Promise<BrokerProcess> {
  const port = await freePort();
  const command = [...OLLIE, "hub", "--listen", "127.0.0.1:0", "--mqtt", `${port}`, address];
  const server = await Server.start(command, "stderr", {}, "any core");
  return { pid: server.pid, port, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}

function startPersistentMosquitto(directory: string): Promise<BrokerProcess> {
  // If root starts it, mosquitto would otherwise become a user that cannot write to the directory.
  return startMosquitto(`set_tcp_nodelay true\nuser root\npersistence true\npersistence_location ${directory}/`);
}

async function runOn<Result>(
  start: () => Promise<BrokerProcess>,
  measure: (broker: Broker) => Promise<Result>,
): Promise<Result> {
  await using stack = new AsyncDisposableStack();
  const { pid, port } = stack.use(await start());
  const url = `mqtt://127.0.0.1:${port}`;
  const connect = async (options?: IClientOptions) =>
    stack.adopt(await connectAsync(url, { reconnectPeriod: 0, ...options }), (client) => client.endAsync());
  return await measure({ pid, url, connect });
}

/** Returns by how many MB the broker grows. */
async function measureFilters({ pid, connect }: Broker): Promise<number> {
  await (await connect()).subscribeAsync("warm/up");
  const before = readMemoryMb(pid);
  for (let device = 0; device < DEVICES; device++) {
    const filters = Array.from({ length: DEVICE_FILTERS }, (_, i) => `device/${device}/command/${i}`);
    await (await connect()).subscribeAsync(filters);
  }
  return readMemoryMb(pid) - before;
}

/** Returns the broker's CPU time in milliseconds, until the client has each retained message. */
async function measureSubscribes({ pid, connect }: Broker): Promise<number> {
  const topics = Array.from({ length: SENSORS }, (_, i) => SENSOR_TOPICS.map((name) => `sensor/${i}/${name}`)).flat();
  const sensors = await connect();
  await runInFlight(topics.length, (at) => sensors.publishAsync(topics[at], "21.5", { qos: 1, retain: true }));
  const home = await connect();
  const missing = new Set(topics);
  const received = new Promise<void>((resolve) =>
    home.on("message", (topic) => missing.delete(topic) && missing.size === 0 && resolve())
  );
  const before = readPreciseCpuMs(pid);
  await Promise.all([received, ...topics.map((topic) => home.subscribeAsync(topic))]);
  return readPreciseCpuMs(pid) - before;
}

/** Returns the messages a second that the devices receive together. Each gets all messages of one publisher. */
async function measureDeliveries({ connect }: Broker): Promise<number> {
  const devices: MqttClient[] = [];
  await runInFlight(DEVICES, async (number) => {
    const device = await connect({ clientId: `device-${number}`, clean: false });
    await device.subscribeAsync("devices/command", { qos: 1 });
    devices.push(device);
  });
  const publisher = await connect();
  const broadcast = (count: number) => {
    const receptions = devices.map((device) => receiveMessages(device, count));
    const publishes = Array.from({ length: count }, () => publisher.publishAsync("devices/command", "on", { qos: 1 }));
    return Promise.all([...receptions, ...publishes]);
  };
  await broadcast(BROADCASTS / 5);
  return await measurePerSecond(DEVICES * BROADCASTS, () => broadcast(BROADCASTS));
}

function receiveMessages(client: MqttClient, count: number): Promise<void> {
  return new Promise((resolve) => {
    client.removeAllListeners("message").on("message", () => --count === 0 && resolve());
  });
}

/** Lets each device subscribe to its own commands, and disconnect. */
async function createSleepingSessions({ url }: Broker, count: number): Promise<void> {
  await runInFlight(count, async (number) => {
    const device = await connectAsync(url, { reconnectPeriod: 0, clientId: `device-${number}`, clean: false });
    await device.subscribeAsync(`device/${number}/command`, { qos: 1 });
    await device.endAsync();
  });
}

/** Calls a function for each number below a count. Several calls run at once, so that they share the broker's syncs. */
async function runInFlight(count: number, call: (number: number) => Promise<unknown>): Promise<void> {
  await Promise.all(Array.from({ length: IN_FLIGHT }, async (_, first) => {
    for (let number = first; number < count; number += IN_FLIGHT) await call(number);
  }));
}

/** Starts a hub. Returns the time until it has accepted a client, and then that client's publishes a second. */
function measureRestart(bus: string): Promise<{ startMs: number; rate: number }> {
  const startedAt = performance.now();
  return runOn(() => startHub(bus), async ({ connect }) => {
    const client = await connect();
    const startMs = performance.now() - startedAt;
    // Each message is a command for one of the sleeping devices, if there are any.
    let count = 0;
    const publish = () => client.publishAsync(`device/${count++ % SLEEPING_DEVICES}/command`, "on", { qos: 1 });
    return { startMs, rate: await measureRate(publish, IN_FLIGHT, PUBLISHES) };
  });
}
