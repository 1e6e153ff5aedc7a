/**
 * Work groups: jobs a second compared with a queue on SQLite, the time until a worker receives a job, and the effect of
 * killed workers.
 */
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { killWorkers } from "../../tests/work/killed_workers.ts";
import { OldEvents } from "./lateness/old_events.ts";
import { execute, quantile, type Row, temporaryDirectory, thousands, timed } from "./measure.ts";

/** The queue on SQLite that work groups are compared with, as pip takes it. */
export const PERSIST_QUEUE = "persist-queue==1.1.0";

const JOBS = 20_000;
const PEER_JOBS = 5000;
const WAKE_UPS = 1000;
const RUNS = 3;

/** Numbers of old events in two directories. The cost of a job must be the same in both. */
const FEW_EVENTS = 1000;
const MANY_EVENTS = 1_000_000;

/** Returns rows for the table of docs/benchmarks.md. */
export async function work(): Promise<Row[]> {
  const rate = await jobsPerSecond(JOBS, 0);
  const peer = await persistQueue();
  const wakeUps = await latencies();
  const few = await jobsPerSecond(JOBS, FEW_EVENTS);
  const many = await jobsPerSecond(JOBS, MANY_EVENTS);
  return [
    {
      what: "jobs of a work group in a directory, one worker, each acknowledged before the next",
      target: "at least 5,000 jobs/s, and 1 × persist-queue on SQLite",
      measured: `${thousands(rate)} jobs/s, ${(rate / peer).toFixed(1)} ×`,
    },
    {
      what: `the same with ${thousands(MANY_EVENTS)} old events in the directory`,
      target: `at most 1.5 × the time with ${thousands(FEW_EVENTS)}`,
      measured: `${(few / many).toFixed(2)} ×`,
    },
    {
      what: "from `publish` until a waiting worker has the job, 99th percentile",
      target: "under 10 ms",
      measured: `${quantile(wakeUps, 0.99).toFixed(1)} ms; median ${quantile(wakeUps, 0.5).toFixed(2)} ms`,
    },
    await killed(),
  ];
}

/** Measures how fast one worker is in a directory with old events: the best of some runs, since another program may slow one down. */
async function jobsPerSecond(count: number, oldEvents: number): Promise<number> {
  using directory = temporaryDirectory();
  const old = new OldEvents(`${directory.path}/bus`);
  await old.growTo(oldEvents);
  await using bus = new DirectoryBus(old.path);
  let best = 0;
  for (let run = 0; run < RUNS; run++) {
    await using jobs = bus.work(`group-${run}`, "job", { from: "now" });
    await jobs.ready;
    for (let job = 0; job < count; job++) await bus.publish("job", `${job}`);
    const took = await timed(async () => {
      for (let done = 0; done < count; done++) await (await jobs.next()).value?.ack();
    });
    best = Math.max(best, count / took * 1000);
  }
  return best;
}

/** Measures the peer, which is installed for the run. */
async function persistQueue(): Promise<number> {
  using directory = temporaryDirectory();
  const library = `${directory.path}/library`;
  await execute(["python3", "-m", "pip", "install", "--quiet", "--target", library, PERSIST_QUEUE]);
  const { stdout } = await new Deno.Command("python3", {
    args: [new URL("peers/persist_queue.py", import.meta.url).pathname, `${directory.path}/queue`, `${PEER_JOBS}`],
    env: { PYTHONPATH: library },
    stderr: "inherit",
  }).output();
  return Number(new TextDecoder().decode(stdout));
}

/** Measures the time from an event to a waiting worker in milliseconds. The publisher uses a separate bus object. */
async function latencies(): Promise<number[]> {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using publisher = new DirectoryBus(directory.path);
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

/** Kills workers while they share jobs. Once a second, since ten starts a second would use two cores. */
async function killed(): Promise<Row> {
  using directory = temporaryDirectory();
  const faults = { workers: 100, jobs: 50_000, killEvery: { ms: 1000 }, stopForMs: 200, longestMs: 2 };
  const { lost, shared, repeated, kills, status, tookMs } = await killWorkers(directory.path, faults);
  return {
    what: `${
      thousands(faults.jobs)
    } jobs, ${faults.workers} workers, one killed and one stopped every ${faults.killEvery.ms} ms`,
    target: "none lost, none with two workers at once, each acknowledged once",
    measured: `${lost.length} lost, ${shared.length} shared, ${thousands(status.done)} acknowledged; ` +
      `${thousands(kills)} kills in ${thousands(tookMs / 1000)} s, after which ${repeated} jobs were handled again`,
  };
}
