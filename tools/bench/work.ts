/**
 * Work groups in a directory: jobs a second through the API, beside huey and BullMQ; commands a second, beside `xargs`;
 * and the time until a worker receives a job. Each queue is filled first, and its jobs do nothing.
 */
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { execute, inTurn, median, perSecond, quantile, type Row } from "./measure.ts";
import { HUEY, installNpmPackages, installPythonPackage, PEERS } from "./peers.ts";
import { fill, TOPIC } from "./publisher.ts";
import { startRedis } from "./redis.ts";

const JOBS = 5000;
const COMMANDS = 1500;
const WAKE_UPS = 500;
const ROUNDS = 3;

/** Runs all benchmarks of work groups. */
export async function work(scratch: string): Promise<Row[]> {
  const wakeUps = await latencies(`${scratch}/latency`);
  return [
    ...await againstQueues(scratch),
    await againstXargs(`${scratch}/commands`),
    { what: "from `publish` to a worker, median", unit: "ms", value: median(wakeUps) },
    { what: "from `publish` to a worker, 99th percentile", unit: "ms", value: quantile(wakeUps, 0.99) },
  ];
}

async function againstQueues(scratch: string): Promise<Row[]> {
  const packages = await installNpmPackages();
  const env = { PYTHONPATH: await installPythonPackage(HUEY) };
  await using redis = await startRedis(scratch);
  await fill(`${scratch}/bus`, JOBS);
  await using bus = new DirectoryBus(`${scratch}/bus`);
  const rows: Row[] = [];
  for (const atOnce of [1, 8]) {
    const peer = async (...command: string[]) => Number(await execute([...command, `${JOBS}`, `${atOnce}`], { env }));
    const [value, huey, bullmq] = await inTurn(
      ROUNDS,
      (round) => jobsPerSecond(bus, `${atOnce}-${round}`, atOnce),
      (round) => peer("python3", `${PEERS}/huey_jobs.py`, `${scratch}/${atOnce}-${round}`),
      () => peer("node", `${PEERS}/bullmq.mjs`, packages, `${redis.port}`),
    );
    const ours = { what: `jobs through the API, ${atOnce} at a time`, unit: "/s", value } as const;
    rows.push({ ...ours, against: ["huey on SQLite", huey] }, { ...ours, against: ["BullMQ on Redis", bullmq] });
  }
  return rows;
}

async function jobsPerSecond(bus: DirectoryBus, group: string, atOnce: number): Promise<number> {
  await using jobs = bus.work(group, TOPIC);
  await jobs.ready;
  let begun = 0;
  const handleJobs = async () => {
    while (begun++ < JOBS) await (await jobs.next()).value?.ack();
  };
  return await perSecond(JOBS, () => Promise.all(Array.from({ length: atOnce }, handleJobs)));
}

async function againstXargs(path: string): Promise<Row> {
  await fill(path, COMMANDS);
  const rate = (...command: string[]) => perSecond(COMMANDS, () => execute(command));
  const [value, xargs] = await inTurn(
    ROUNDS,
    (round) => rate(...OLLIE, "work", "-g", `${round}`, "-j", "2", "--drain", path, "--", "true"),
    () => rate("sh", "-c", `seq ${COMMANDS} | xargs -P 2 -n 1 true`),
  );
  return { what: "commands through `ollie work -j 2`", unit: "/s", value, against: ["`xargs -P 2`", xargs] };
}

/** Measures the time from an event to a waiting worker in milliseconds. The publisher uses a separate bus object. */
async function latencies(path: string): Promise<number[]> {
  await using bus = new DirectoryBus(path);
  await using publisher = new DirectoryBus(path);
  await using jobs = bus.work("g", "job");
  await jobs.ready;
  const took: number[] = [];
  for (let i = 0; i < WAKE_UPS; i++) {
    const next = jobs.next();
    await new Promise((resolve) => setTimeout(resolve, 5));
    const began = performance.now();
    await publisher.publish("job", "");
    const { value } = await next;
    took.push(performance.now() - began);
    await value?.ack();
  }
  return took;
}
