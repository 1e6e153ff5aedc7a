/** Measures how late events reach one subscriber, and the subscriber's cost. */
import { interrupted, sleep } from "../interrupt.ts";
import { OLLIE } from "../ollie.ts";
import { cpuOf, peakMemoryOf } from "../process.ts";
import { Server } from "../server.ts";
import { Publisher, type Publishing } from "./publisher.ts";
import { Subscriber } from "./subscriber.ts";

/** How the subscriber reads the bus: from the directory, or from `ollie serve9p`, which reads the directory. */
export type Interface = "files" | "9P";

/** Duration of each part in seconds. */
export interface Durations {
  /** Without events. */
  readonly idle: number;
  /** With bursts, for each kind of publisher. */
  readonly load: number;
}

/** Costs of each process: `ollie sub`, and with 9P also `ollie serve9p`. */
export interface Costs {
  /** Share of a core without events, 0 to 1. */
  readonly idle: number[];
  /** Peak memory in MB, at the end. */
  readonly memory: number[];
}

/** Measurements while one kind of publisher publishes. */
export interface Load {
  readonly publishing: Publishing;
  /** Lateness of each event in milliseconds; `Infinity` for one that did not arrive within a minute. */
  readonly lateness: readonly number[];
  /** Number of events that did not arrive within a minute. */
  readonly missing: number;
  /** Share of a core that each process used, 0 to 1. */
  readonly share: number[];
}

/** Measurements of one subscriber. */
export interface Measured extends Costs {
  readonly loads: readonly Load[];
}

/** Time between the start of a subscriber and the measurement without events, in milliseconds. */
const SETTLE_MS = 5000;

/**
 * Publishes events, and measures how one subscriber receives them. Removes these events afterwards.
 *
 * @param bus the directory
 * @param through how the subscriber reads it
 * @param publishers the kinds of publishers, one after another
 * @param durations the duration of each part
 */
export async function measure(
  bus: string,
  through: Interface,
  publishers: readonly Publishing[],
  durations: Durations,
): Promise<Measured> {
  const socket = `${bus}.sock`;
  await using stack = new AsyncDisposableStack();
  const server = through === "9P"
    ? stack.use(await Server.start([...OLLIE, "serve9p", "--listen", `unix:${socket}`, bus], "stderr", {}, "any core"))
    : undefined;
  const subscriber = stack.use(await Subscriber.start(server === undefined ? bus : `unix:${socket}`, bus));
  const pids = [subscriber.pid, ...server === undefined ? [] : [server.pid]];
  await sleep(SETTLE_MS);
  const { shares: idle } = await sharesDuring(pids, () => sleep(durations.idle * 1000));
  const loads: Load[] = [];
  for (const publishing of publishers) {
    const topic = `late.${publishing.replace(" ", "-")}`;
    await using publisher = new Publisher(publishing, bus, topic);
    const { result, shares } = await sharesDuring(pids, async () => {
      const count = await publisher.bursts(durations.load);
      return { count, lateness: await subscriber.lateness(topic, count) };
    });
    const missing = result.count - result.lateness.length;
    const lateness = [...result.lateness, ...new Array<number>(missing).fill(Infinity)];
    loads.push({ publishing, lateness, missing, share: shares });
  }
  const memory = pids.map(peakMemoryOf);
  const { names } = subscriber;
  await stack.disposeAsync();
  for (const name of names) {
    interrupted.throwIfAborted();
    Deno.removeSync(`${bus}/events/${name}`);
  }
  return { idle, memory, loads };
}

/** Returns the share of a core that each process uses while a function runs. */
async function sharesDuring<T>(
  pids: readonly number[],
  work: () => Promise<T>,
): Promise<{ readonly result: T; readonly shares: number[] }> {
  const before = pids.map(cpuOf);
  const began = performance.now();
  const result = await work();
  const took = performance.now() - began;
  return { result, shares: pids.map((pid, i) => (cpuOf(pid) - before[i]) / took) };
}
