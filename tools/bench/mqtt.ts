/** A hub for MQTT devices, beside mosquitto: the memory of their filters, and the CPU of their SUBSCRIBEs. */
import { connectAsync, type MqttClient } from "mqtt";
import { startMosquitto } from "../../tests/integration/docs/mosquitto.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { freePort } from "../../tests/support/ports.ts";
import { formatThousands, type Row, runInterleaved } from "./measure.ts";
import { requirePrograms } from "./peers.ts";
import { readCpuMs, readMemoryMb } from "./process.ts";
import { Server } from "./server.ts";

const ROUNDS = 3;
const DEVICES = 1000;
const DEVICE_FILTERS = 10;

/** A home automation server subscribes to each topic of each sensor by itself. */
const SENSORS = 1200;
const SENSOR_TOPICS = ["state", "availability", "attributes", "battery"];

/** A running broker. */
interface Broker {
  readonly pid: number;
  /** Connects a client, which is closed with the broker. */
  connect(): Promise<MqttClient>;
}

/** Runs the benchmarks of MQTT. */
export async function benchMqtt(scratch: string): Promise<Row[]> {
  requirePrograms("mosquitto");
  const filterLabel = `memory for ${formatThousands(DEVICES)} devices with ${DEVICE_FILTERS} filters each`;
  const subscribeLabel = `CPU for ${formatThousands(SENSORS * SENSOR_TOPICS.length)} SUBSCRIBEs with retained events`;
  const rows: Row[] = [];
  for (
    const [label, unit, measure] of [[filterLabel, "MB", measureFilters], [
      subscribeLabel,
      "ms",
      measureSubscribes,
    ]] as const
  ) {
    const [value, theirs] = await runInterleaved(
      ROUNDS,
      (round) => runOn(() => startHub(`sqlite:${scratch}/${unit}-${round}.db`), measure),
      () => runOn(() => startMosquitto("set_tcp_nodelay true"), measure),
    );
    rows.push({ label, unit, value, baseline: ["mosquitto", theirs] });
  }
  return rows;
}

async function startHub(address: string) {
  const port = await freePort();
  const command = [...OLLIE, "hub", "--listen", "127.0.0.1:0", "--mqtt", `${port}`, address];
  const server = await Server.start(command, "stderr", {}, "any core");
  return { pid: server.pid, port, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}

async function runOn(
  start: () => Promise<AsyncDisposable & { readonly pid: number; readonly port: number }>,
  measure: (broker: Broker) => Promise<number>,
): Promise<number> {
  await using stack = new AsyncDisposableStack();
  const { pid, port } = stack.use(await start());
  const connect = async () =>
    stack.adopt(await connectAsync(`mqtt://127.0.0.1:${port}`, { reconnectPeriod: 0 }), (client) => client.endAsync());
  return await measure({ pid, connect });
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
  for (const topic of topics) await sensors.publishAsync(topic, "21.5", { qos: 1, retain: true });
  const home = await connect();
  const missing = new Set(topics);
  const received = new Promise<void>((resolve) =>
    home.on("message", (topic) => missing.delete(topic) && missing.size === 0 && resolve())
  );
  const before = readCpuMs(pid);
  await Promise.all([received, ...topics.map((topic) => home.subscribeAsync(topic))]);
  return readCpuMs(pid) - before;
}
