/**
 * Work groups in a directory: jobs a second through the API, beside huey and BullMQ; commands a second, beside `xargs`;
 * and the time until a worker receives a job. Each queue is filled first, and its jobs do nothing.
 */
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { execute, median, quantile, type Row, temporaryDirectory, thousands, timed } from "./measure.ts";
import { OLLIE } from "./ollie.ts";
import { installPeers, PEERS } from "./peers.ts";
import { startRedis } from "./redis.ts";
import { has } from "./server.ts";

/** The queues that work groups are compared with, as pip and npm take them. */
export const HUEY = "huey==3.5.5";
export const BULLMQ = "bullmq@6.9.0";

const JOBS = 5000;
const COMMANDS = 1500;
const WAKE_UPS = 500;
const ROUNDS = 3;

/** Returns rows for the table of docs/benchmarks.md. */
export async function work(): Promise<Row[]> {
  const packages = await installPeers(BULLMQ, "ioredis@5.6.0");
  if (packages === undefined || !has("redis-server") || !has("python3")) {
    console.error("skipped work: it needs redis-server, python3 with pip, and npm");
    return [];
  }
  using directory = temporaryDirectory();
  const wakeUps = await latencies(`${directory.path}/latency`);
  return [...await againstQueues(directory.path, packages), await againstXargs(`${directory.path}/commands`), {
    what: "from `publish` until a waiting worker has the job, 99th percentile",
    target: "under 10 ms",
    measured: `${quantile(wakeUps, 0.99).toFixed(1)} ms; median ${median(wakeUps).toFixed(2)} ms`,
  }];
}

async function againstQueues(directory: string, packages: string): Promise<Row[]> {
  const library = `${directory}/library`;
  await execute(["python3", "-m", "pip", "install", "--quiet", "--root-user-action=ignore", "--target", library, HUEY]);
  await using redis = await startRedis(directory);
  await using bus = await filledBus(`${directory}/bus`, JOBS);
  const rows = [];
  for (const atOnce of [1, 8]) {
    const rates: Record<"ollie" | "huey" | "bullmq", number[]> = { ollie: [], huey: [], bullmq: [] };
    for (let round = 0; round < ROUNDS; round++) {
      const name = `${atOnce}-${round}`;
      const load = [`${JOBS}`, `${atOnce}`];
      rates.ollie.push(await jobsPerSecond(bus, name, atOnce));
      rates.huey.push(await printed("python3", [`${PEERS}/huey_jobs.py`, `${directory}/${name}`, ...load], library));
      rates.bullmq.push(await printed("node", [`${PEERS}/bullmq.mjs`, packages, `${redis.port}`, ...load]));
    }
    const own = median(rates.ollie);
    const against = (peer: number[]) => `${(own / median(peer)).toFixed(2)} × (${thousands(median(peer))}/s)`;
    rows.push({
      what: `jobs through the API, ${atOnce} at a time`,
      target: "at least 5,000 jobs/s; ahead of huey on SQLite, and of BullMQ on Redis",
      measured: `${thousands(own)} jobs/s; huey ${against(rates.huey)}; BullMQ ${against(rates.bullmq)}`,
    });
  }
  return rows;
}

async function filledBus(path: string, count: number): Promise<DirectoryBus> {
  const bus = new DirectoryBus(path);
  for (let job = 0; job < count; job++) await bus.publish("job", `${job}`);
  return bus;
}

async function jobsPerSecond(bus: DirectoryBus, group: string, atOnce: number): Promise<number> {
  await using jobs = bus.work(group, "job");
  await jobs.ready;
  let begun = 0;
  const handleJobs = async () => {
    while (begun++ < JOBS) await (await jobs.next()).value?.ack();
  };
  return JOBS / await timed(() => Promise.all(Array.from({ length: atOnce }, handleJobs))) * 1000;
}

/** Runs a peer, and returns the number that it prints. */
async function printed(program: string, args: string[], library = ""): Promise<number> {
  const { stdout } = await new Deno.Command(program, { args, env: { PYTHONPATH: library }, stderr: "inherit" })
    .output();
  return Number(new TextDecoder().decode(stdout));
}

async function againstXargs(path: string): Promise<Row> {
  await using _ = await filledBus(path, COMMANDS);
  const [own, peer]: number[][] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    own.push(
      await timed(() => execute([...OLLIE, "work", "-g", `${round}`, "-j", "2", "--drain", path, "--", "true"])),
    );
    peer.push(await timed(() => execute(["sh", "-c", `seq ${COMMANDS} | xargs -P 2 -n 1 true`])));
  }
  const [rate, peerRate] = [own, peer].map((times) => COMMANDS / median(times) * 1000);
  return {
    what: "`ollie work -j 2 --drain -- true`, start-up included",
    target: "at least 0.25 × `xargs -P 2`",
    measured: `${(rate / peerRate).toFixed(2)} × (${thousands(rate)}/s to ${thousands(peerRate)}/s)`,
  };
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
