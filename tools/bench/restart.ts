/**
 * The time in which thousands of clients return to a restarted hub, against the time in which they first connected. A
 * hub on NATS is compared with one on SQLite.
 */
import { fileURLToPath } from "node:url";
import { DirectoryPublisher } from "../../lib/backends/directory/publish/publisher.ts";
import { openRawBus } from "../../lib/backends/mod.ts";
import "../../lib/backends/nats/mod.ts";
import { BATCH_SIZE } from "./backend.ts";
import { DENO_RUN, formatThousands, median, type Row, runInterleaved } from "./measure.ts";
import { NatsServer } from "./nats_server.ts";
import { OldEvents } from "./old_events.ts";
import { NATS_SERVER, requirePrograms } from "./peers.ts";
import type { NumberRange } from "./returning_clients.ts";
import { LOAD_CORE, pinToCore, type Server, startOllie } from "./server.ts";

const CLIENT_COUNT = 10_000;

const ROUNDS = 3;

/** The busy hub: its clients, the events that its bus has at the start, and the new ones a second. */
const BUSY_HUB = { clients: 5000, old: 100_000, rate: 500 };

/** Time between two batches of events at the busy hub, in milliseconds. */
const PUBLISH_INTERVAL_MS = 20;

/** The topic of the event that all clients of the busy hub must receive after the restart. */
const MARKER_TOPIC = "all";

/** The times of one round: for all clients to connect, and to return after the restart, in milliseconds. */
interface Times {
  readonly connectMs: number;
  readonly returnMs: number;
}

/** The publisher of a busy hub's events. */
interface Publisher {
  publish(topic: string, payload: string): Promise<unknown>;
}

/** Restarts a hub with `--reuse-port`, one without, and busy ones. */
export async function benchRestart(scratch: string): Promise<Row[]> {
  requirePrograms(NATS_SERVER);
  const { clients, rate } = BUSY_HUB;
  return [
    await measureRounds(`${formatThousands(CLIENT_COUNT)} clients reconnect`, `${scratch}/plain`, measureReconnect),
    await measureRounds(
      "the same with `--reuse-port`",
      `${scratch}/reused`,
      (bus) => measureReconnect(bus, "--reuse-port"),
    ),
    await measureRounds(
      `${formatThousands(clients)} clients resume, at ${rate} events a second`,
      `${scratch}/busy`,
      async (bus) => {
        await new OldEvents(bus).growTo(BUSY_HUB.old);
        return await measureResume(bus, new DirectoryPublisher(bus));
      },
    ),
    await compareNatsWithSqlite(scratch),
  ];
}

/** Restarts a busy hub on a NATS server with default limits, and one on SQLite. */
async function compareNatsWithSqlite(scratch: string): Promise<Row> {
  const measure = async (address: string) => {
    await using bus = await openRawBus(address);
    for (let count = 0; count < BUSY_HUB.old; count += BATCH_SIZE) {
      await Promise.all(Array.from({ length: BATCH_SIZE }, () => bus.publish("old.0", "")));
    }
    return (await measureResume(address, bus)).returnMs;
  };
  const measureNats = async (round: number) => {
    await using server = await NatsServer.start(`${scratch}/nats-${round}`);
    return await measure(`nats://${server.address}/busy`);
  };
  const measureSqlite = (round: number) => measure(`sqlite:${scratch}/busy-${round}.db`);
  const [value, sqliteMs] = await runInterleaved(ROUNDS, measureNats, measureSqlite);
  return { label: "the same on NATS", unit: "ms", value, baseline: ["on SQLite", sqliteMs] };
}

/** Measures first connections and restarts in turn, each round on a new bus. */
async function measureRounds(label: string, path: string, measure: (bus: string) => Promise<Times>): Promise<Row> {
  const rounds: Times[] = [];
  for (let round = 0; round < ROUNDS; round++) rounds.push(await measure(`${path}-${round}`));
  return {
    label,
    unit: "ms",
    value: median(rounds.map(({ returnMs }) => returnMs)),
    baseline: ["first connection", median(rounds.map(({ connectMs }) => connectMs))],
  };
}

function startHub(port: number, ...args: readonly string[]): Promise<Server> {
  return startOllie("hub", "--listen", `127.0.0.1:${port}`, "--transport=ws", "--max-connections=100000", ...args);
}

async function measureReconnect(bus: string, ...options: readonly string[]): Promise<Times> {
  const first = await startHub(0, ...options, bus);
  await using stack = new AsyncDisposableStack();
  const startSecond = async () => stack.use(await startHub(first.port, ...options, bus));
  await using clients = new Clients(first.port, CLIENT_COUNT);
  const connectMs = Number(await clients.readLine());
  // With the option, the second hub takes over. Otherwise it has to wait for the end of the first one.
  if (options.length > 0) await startSecond();
  const startedAt = Date.now();
  await first[Symbol.asyncDispose]();
  if (options.length === 0) await startSecond();
  return { connectMs, returnMs: Number(await clients.readLine()) - startedAt };
}

/** Restarts a hub while events for its clients arrive. Each client then resumes, and must miss none. */
async function measureResume(bus: string, publisher: Publisher): Promise<Times> {
  await using stack = new AsyncDisposableStack();
  const first = await startHub(0, bus);
  const publishes: Promise<unknown>[] = [];
  const publishTimer = setInterval(() => {
    for (let i = 0; i < BUSY_HUB.rate * PUBLISH_INTERVAL_MS / 1000; i++) {
      const number = publishes.length;
      publishes.push(publisher.publish(`user:${number % BUSY_HUB.clients}`, JSON.stringify({ number })));
    }
  }, PUBLISH_INTERVAL_MS);
  stack.defer(() => clearInterval(publishTimer));
  await using clients = new Clients(first.port, BUSY_HUB.clients, MARKER_TOPIC);
  const connectMs = Number(await clients.readLine());
  const firstAwaited = publishes.length;
  const startedAt = Date.now();
  await first[Symbol.asyncDispose]();
  stack.use(await startHub(first.port, bus));
  // A client receives this event after those that it has missed.
  await publisher.publish(MARKER_TOPIC, "");
  const returnMs = Number(await clients.readLine()) - startedAt;
  clearInterval(publishTimer);
  await Promise.all(publishes);
  const range: NumberRange = { first: firstAwaited, end: publishes.length };
  await publisher.publish(MARKER_TOPIC, JSON.stringify({ range }));
  await clients.readLine();
  return { connectMs, returnMs };
}

/** The clients, in a process of their own. */
class Clients implements AsyncDisposable {
  readonly #child: Deno.ChildProcess;
  readonly #output: ReadableStreamDefaultReader<string>;

  /** @param markerTopic the topic of an event that each client must receive after the restart */
  constructor(port: number, count: number, markerTopic?: string) {
    const program = fileURLToPath(new URL("returning_clients.ts", import.meta.url));
    const operands = [`${port}`, `${count}`, ...markerTopic === undefined ? [] : [markerTopic]];
    const [command, ...args] = pinToCore(LOAD_CORE, [...DENO_RUN, "--allow-net", program, ...operands]);
    this.#child = new Deno.Command(command, { args, stdin: "null", stdout: "piped" }).spawn();
    this.#output = this.#child.stdout.pipeThrough(new TextDecoderStream()).getReader();
  }

  /** Waits for the next line. */
  async readLine(): Promise<string> {
    let text = "";
    while (!text.endsWith("\n")) {
      const { value, done } = await this.#output.read();
      if (done) throw new Error("the clients have ended early");
      text += value;
    }
    return text;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // After the last line, the process exits by itself.
    await this.#output.cancel();
    try {
      this.#child.kill();
    } catch {
      // It has exited.
    }
    await this.#child.status;
  }
}
