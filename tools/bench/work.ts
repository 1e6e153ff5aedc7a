/**
 * Work groups: jobs a second inside Node, through a hub and in a directory, beside BullMQ and huey; commands a second,
 * beside `xargs`; and the time until a worker receives a job. Each queue is filled first and syncs, and its jobs do
 * nothing.
 */
import { DirectoryBus } from "../../lib/backends/mod.ts";
import { Spoke } from "../../lib/spoke/mod.ts";
import { type Bus, openBus } from "../../mod.ts";
import { installLibrary } from "../../tests/integration/packages/npm_project.ts";
import { node } from "../../tests/integration/runtimes.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { createToken } from "./durable.ts";
import { execute, measurePerSecond, median, quantile, type Row, runInterleaved } from "./measure.ts";
import { HUEY, installNpmPackages, installPythonPackage, PEERS_DIRECTORY } from "./peers.ts";
import { fillBus, TOPIC } from "./publisher.ts";
import { startRedis } from "./redis.ts";
import { Server } from "./server.ts";

const JOBS = 5000;
const COMMANDS = 1500;
const LATENCY_SAMPLES = 500;
const ROUNDS = 5;

/** Runs all benchmarks of work groups. */
export async function benchWork(scratch: string): Promise<Row[]> {
  const latenciesMs = await measureLatencies(`${scratch}/latency`);
  return [
    ...await compareWithQueues(scratch),
    ...await compareWithXargs(`${scratch}/commands`),
    { label: "from `publish` to a worker, median", unit: "ms", value: median(latenciesMs) },
    { label: "from `publish` to a worker, 99th percentile", unit: "ms", value: quantile(latenciesMs, 0.99) },
  ];
}

async function compareWithQueues(scratch: string): Promise<Row[]> {
  const packages = await installNpmPackages();
  const env = { PYTHONPATH: await installPythonPackage(HUEY) };
  await using redis = await startRedis(scratch);
  await fillBus(`${scratch}/bus`, JOBS);
  await using bus = await openBus(`${scratch}/bus`);
  const database = `sqlite:${scratch}/bus.db`;
  await fillBus(database, JOBS);
  const { tokens, token } = await createToken(scratch);
  await using hub = await Server.start(
    [...OLLIE, "hub", "-l", "0", "--tokens", tokens, database],
    "stderr",
    {},
    "any core",
  );
  await using spoke = new Spoke(`ws://127.0.0.1:${hub.port}/`, { token });
  await installLibrary(scratch);
  Deno.copyFileSync(new URL("embedded_jobs.mjs", import.meta.url), `${scratch}/embedded_jobs.mjs`);
  const [embeddedRows, hubRows, directoryRows]: Row[][] = [[], [], []];
  for (const concurrency of [1, 8, 64]) {
    const peer = async (...command: string[]) =>
      Number(await execute([...command, `${JOBS}`, `${concurrency}`], { env }));
    const onDirectory = concurrency > 8 ? [] : [
      (round: number) => measureJobRate(bus, `${concurrency}-${round}`, concurrency),
      (round: number) => peer("python3", `${PEERS_DIRECTORY}/huey_jobs.py`, `${scratch}/${concurrency}-${round}`),
    ];
    const [embedded, served, bullmq, value, huey] = await runInterleaved(
      ROUNDS,
      (round) =>
        peer(node, "--no-warnings", `${scratch}/embedded_jobs.mjs`, `sqlite:${scratch}/${concurrency}-${round}.db`),
      (round) => measureJobRate(spoke, `${concurrency}-${round}`, concurrency),
      () => peer(node, `${PEERS_DIRECTORY}/bullmq.mjs`, packages, `${redis.port}`),
      ...onDirectory,
    );
    const baseline = ["BullMQ on Redis", bullmq] as const;
    embeddedRows.push({ label: `jobs inside Node, ${concurrency} at a time`, unit: "/s", value: embedded, baseline });
    hubRows.push({ label: `jobs through a hub, ${concurrency} at a time`, unit: "/s", value: served, baseline });
    if (onDirectory.length === 0) continue;
    const ours = { label: `jobs through the API, ${concurrency} at a time`, unit: "/s", value } as const;
    directoryRows.push({ ...ours, baseline: ["huey on SQLite", huey] }, { ...ours, baseline });
  }
  return [...embeddedRows, ...hubRows, ...directoryRows];
}

async function measureJobRate(bus: Bus, group: string, concurrency: number): Promise<number> {
  const { promise: handled, resolve } = Promise.withResolvers<void>();
  let count = 0;
  const worker = bus.work(group, TOPIC, () => ++count === JOBS && resolve(), { concurrency });
  await worker.ready;
  return await measurePerSecond(JOBS, () => handled.then(worker.close));
}

/** `xargs` keeps no record of its commands, so it is compared with a worker that does not sync. */
async function compareWithXargs(path: string): Promise<Row[]> {
  await fillBus(path, COMMANDS);
  const rate = (...command: string[]) => measurePerSecond(COMMANDS, () => execute(command));
  const work = (...options: string[]) => () =>
    rate(...OLLIE, "work", "-g", crypto.randomUUID(), "-j", "2", ...options, "--drain", path, "--", "true");
  const [synced, unsynced, xargs] = await runInterleaved(
    ROUNDS,
    work(),
    work("--no-sync"),
    () => rate("sh", "-c", `seq ${COMMANDS} | xargs -P 2 -n 1 true`),
  );
  return [
    { label: "commands through `ollie work -j 2`", unit: "/s", value: synced },
    { label: "the same with `--no-sync`", unit: "/s", value: unsynced, baseline: ["`xargs -P 2`", xargs] },
  ];
}

/** Measures the time from an event to a waiting worker in milliseconds. The publisher uses a separate bus object. */
async function measureLatencies(path: string): Promise<number[]> {
  await using bus = new DirectoryBus(path);
  await using publisher = new DirectoryBus(path);
  await using jobs = bus.work("g", "job");
  await jobs.ready;
  const samples: number[] = [];
  for (let i = 0; i < LATENCY_SAMPLES; i++) {
    const next = jobs.next();
    await new Promise((resolve) => setTimeout(resolve, 5));
    const startedAt = performance.now();
    await publisher.publish("job", "");
    const { value } = await next;
    samples.push(performance.now() - startedAt);
    await value?.ack();
  }
  return samples;
}
