/** The cost of the low rates of a home server: a hub with retention, a subscriber, and an idle worker. */
import { createClient } from "@redis/client";
import { setTimeout as sleep } from "node:timers/promises";
import { openRawBus } from "../../lib/backends/mod.ts";
import { startNtfy } from "../../tests/integration/servers/ntfy/ntfy_server.ts";
import { OLLIE, Running } from "../../tests/support/ollie.ts";
import type { Row } from "./measure.ts";
import { requirePrograms } from "./peers.ts";
import { measureCpuPercent, readContextSwitches, readWrittenBytes } from "./process.ts";
import { startRedis } from "./redis.ts";
import { Server } from "./server.ts";

const TOPIC = "sensor.kitchen";
const PAYLOAD = "21.5";

/** The retention of docs/operations/deploy.md. */
const KEPT_EVENTS = 1000;
const RETENTION = ["--retention", `topic=sensor.>,keep=${KEPT_EVENTS}`, "--retention", "older-than=365d"];

/** V8 still collects the garbage of a process's start during this time. */
const WARM_UP_SECONDS = 45;

/** Long enough for several batches of retention. */
const SERVER_SECONDS = 180;
const CLIENT_SECONDS = 30;

/** The name of each store, and the prefix of its address. */
const STORES = [["a directory", ""], ["a SQLite bus", "sqlite:"]] as const;

/** A running server. `publish` resolves with the acknowledgement. */
interface Contender {
  readonly name: string;
  readonly pid: number;
  publish(): Promise<unknown>;
}

/** Runs the benchmarks of a home server. */
export async function benchHome(scratch: string): Promise<Row[]> {
  requirePrograms("ntfy");
  const servers = await compareServers(scratch);
  const clients = await Promise.all([
    ...STORES.map(([store, prefix], i) => measureSubscriber(store, `${prefix}${scratch}/sub-${i}`)),
    ...STORES.map(([store, prefix], i) => measureIdleWorker(store, `${prefix}${scratch}/work-${i}`)),
  ]);
  return [...servers, ...clients];
}

async function compareServers(scratch: string): Promise<Row[]> {
  await using stack = new AsyncDisposableStack();
  const hubs: Contender[] = [];
  for (const [i, [store, prefix]] of STORES.entries()) {
    const address = `${prefix}${scratch}/hub-${i}`;
    await fillBus(address);
    const command = [...OLLIE, "hub", "--listen", "127.0.0.1:0", ...RETENTION, address];
    const { pid, port } = stack.use(await Server.start(command, "stderr", {}, "any core"));
    hubs.push({ name: `a hub on ${store}`, pid, publish: () => post(`http://127.0.0.1:${port}/pub/${TOPIC}`) });
  }
  const peers = await startPeers(scratch, stack);
  const [ours, theirs] = await Promise.all([hubs, peers].map((servers) => Promise.all(servers.map(measureServer))));
  const figures = [["cpu", "CPU", "% of a core"], ["written", "written for an event", "KB"]] as const;
  return ours.flatMap((hub) =>
    figures.flatMap(([key, figure, unit]) =>
      theirs.map((peer): Row => ({
        label: `${hub.name}: ${figure}`,
        unit,
        value: hub[key],
        baseline: [peer.name, peer[key]],
      }))
    )
  );
}

/** Starts ntfy and Redis, with as many events as the hubs have. */
async function startPeers(scratch: string, stack: AsyncDisposableStack): Promise<Contender[]> {
  const ntfy = stack.use(await startNtfy(false, ["--cache-file", `${scratch}/ntfy.db`]));
  const redis = stack.use(await startRedis(scratch, "any core"));
  // The client retries until the server listens.
  const client = await createClient({ url: `redis://127.0.0.1:${redis.port}` }).on("error", () => {}).connect();
  stack.defer(() => client.destroy());
  await client.configSet("appendfsync", "always");
  const append = ["XADD", TOPIC, "MAXLEN", "~", `${KEPT_EVENTS}`, "*", "payload", PAYLOAD];
  const peers = [
    { name: "ntfy", pid: ntfy.pid, publish: () => post(`${ntfy.url}/sensor`) },
    { name: "Redis", pid: redis.pid, publish: () => client.sendCommand(append) },
  ];
  for (const { publish } of peers) for (let i = 0; i < KEPT_EVENTS; i++) await publish();
  return peers;
}

async function measureServer({ name, pid, publish }: Contender) {
  await publishAtRate(1, WARM_UP_SECONDS, publish);
  const writtenBefore = readWrittenBytes(pid);
  const cpu = await measureCpuPercent(pid, () => publishAtRate(1, SERVER_SECONDS, publish));
  return { name, cpu, written: (readWrittenBytes(pid) - writtenBefore) / SERVER_SECONDS / 1024 };
}

async function measureSubscriber(store: string, address: string): Promise<Row> {
  await fillBus(address);
  await using bus = await openRawBus(address);
  await using subscriber = await Running.sub("-m", "--new", "-f", "text", address);
  const publish = async () => {
    await bus.publish(TOPIC, PAYLOAD);
    if (await subscriber.stdout.next() === undefined) throw new Error("cannot measure ollie sub: it has exited");
  };
  await publishAtRate(10, WARM_UP_SECONDS, publish);
  const value = await measureCpuPercent(subscriber.pid, () => publishAtRate(10, CLIENT_SECONDS, publish));
  return { label: `\`ollie sub -m\` on ${store}, 10 events a second: CPU`, unit: "% of a core", value };
}

async function measureIdleWorker(store: string, address: string): Promise<Row> {
  await fillBus(address);
  await using worker = new Running([...OLLIE, "work", "-g", "alert", "-e", "alert.>", address, "--", "true"]);
  await sleep(WARM_UP_SECONDS * 1000);
  const before = readContextSwitches(worker.pid);
  await sleep(CLIENT_SECONDS * 1000);
  const value = (readContextSwitches(worker.pid) - before) / CLIENT_SECONDS;
  return { label: `an idle \`ollie work\` on ${store}`, unit: "wake-ups/s", value };
}

async function fillBus(address: string): Promise<void> {
  await using bus = await openRawBus(address);
  await Promise.all(Array.from({ length: KEPT_EVENTS }, () => bus.publish(TOPIC, PAYLOAD)));
}

async function publishAtRate(perSecond: number, seconds: number, publish: () => Promise<unknown>): Promise<void> {
  for (let i = 0; i < perSecond * seconds; i++) await Promise.all([sleep(1000 / perSecond), publish()]);
}

async function post(url: string): Promise<void> {
  const response = await fetch(url, { method: "POST", body: PAYLOAD });
  const text = await response.text();
  if (!response.ok) throw new Error(`cannot publish to ${url}: the server answered ${response.status} ${text}`);
}
