/**
 * Workers that are killed and stopped while they share jobs.
 */
import { fileURLToPath } from "node:url";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { BusError, type GroupStatus } from "../../../../mod.ts";
import { readLines } from "../../../../tools/bench/lines.ts";

/** Number and length of the faults. */
export interface Faults {
  /** Number of workers, each in a process of its own. */
  readonly workers: number;
  /** Number of jobs. */
  readonly jobs: number;
  /**
   * Time between two kills in milliseconds, or the number of jobs between them. A new worker takes the place of the
   * killed one.
   */
  readonly killEvery: { readonly ms: number } | { readonly jobs: number };
  /** Time for which another worker is stopped at each kill, in milliseconds. */
  readonly stopForMs: number;
  /** The longest time that a job takes, in milliseconds. */
  readonly longestMs: number;
}

/** The result. */
export interface Outcome {
  /** Jobs that no worker has handled. */
  readonly lost: readonly number[];
  /** Messages of workers that had a job at the same time as another worker. */
  readonly shared: readonly string[];
  /** Number of jobs that were handled more than once: their worker was killed before its answer was recorded. */
  readonly repeated: number;
  /** Number of workers that were killed. */
  readonly kills: number;
  /** The group at the end. */
  readonly status: GroupStatus;
  /** Duration in milliseconds. */
  readonly tookMs: number;
}

/**
 * Publishes jobs and lets workers handle them all.
 *
 * @param directory an empty directory
 * @param faults the number of jobs and of faults
 * @param address the address of an empty bus, by default a new directory in the given one
 */
export async function killWorkers(
  directory: string,
  faults: Faults,
  address = `${directory}/bus`,
): Promise<Outcome> {
  const { workers, jobs, killEvery, stopForMs, longestMs } = faults;
  const locks = `${directory}/locks`;
  Deno.mkdirSync(locks);
  await using bus = await openRawBus(address);
  const { groups } = bus;
  if (groups === undefined) throw new BusError("unsupported", `${address} has no work groups`);
  for (let job = 0; job < jobs; job++) await bus.publish("job.x", `${job}`);

  const handled = new Uint8Array(jobs);
  const shared: string[] = [];
  let [first, repeated] = [0, 0];
  const running = new Set<Deno.ChildProcess>();
  const ends: Promise<unknown>[] = [];
  const start = () => {
    const args = [
      "run",
      "--quiet",
      "--no-check",
      "--no-prompt",
      "-A",
      fileURLToPath(new URL("handler.ts", import.meta.url)),
    ];
    const child = new Deno.Command(Deno.execPath(), {
      args: [...args, address, "g", locks, `${longestMs}`],
      stdout: "piped",
      stderr: "inherit",
    }).spawn();
    running.add(child);
    const reading = readLines(child.stdout, (lines) => {
      for (const line of lines) {
        if (!/^\d+$/.test(line)) shared.push(line);
        else if (handled[Number(line)]++ > 0) repeated++;
        else first++;
        if ("jobs" in killEvery && ++lineCount % killEvery.jobs === 0) kill();
      }
    });
    ends.push(reading, child.status);
  };
  let [kills, lineCount, isDone] = [0, 0, false];
  const stopped: Promise<void>[] = [];
  const kill = () => {
    if (isDone) return;
    const [killed, other] = [...running].sort(() => Math.random() - 0.5);
    running.delete(killed);
    killed.kill("SIGKILL");
    kills++;
    start();
    if (stopForMs > 0 && other !== undefined) stopped.push(stop(other, stopForMs));
  };
  const began = performance.now();
  for (let worker = 0; worker < workers; worker++) start();
  const killing = "ms" in killEvery ? setInterval(kill, killEvery.ms) : undefined;
  try {
    while (!isDone) {
      await new Promise((resolve) => setTimeout(resolve, 100));
      // List the groups only at the end, since counting the waiting jobs takes the bus a while.
      if (first === jobs) isDone = (await groups.list())[0].done >= jobs;
    }
  } finally {
    clearInterval(killing);
    await Promise.all(stopped);
    for (const child of running) child.kill("SIGKILL");
    await Promise.all(ends);
  }
  const tookMs = performance.now() - began;
  const lost = Array.from(handled.keys()).filter((job) => handled[job] === 0);
  const [status] = await groups.list();
  return { lost, shared, repeated, kills, status, tookMs };
}

async function stop(child: Deno.ChildProcess, forMs: number): Promise<void> {
  try {
    child.kill("SIGSTOP");
    await new Promise((resolve) => setTimeout(resolve, forMs));
    child.kill("SIGCONT");
  } catch {
    // The process has been killed meanwhile.
  }
}
