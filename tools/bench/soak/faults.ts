/** The faults of a soak: kills, stops with bursts, files with old names, and removals without a pause. */
import { sleep } from "../interrupt.ts";
import { OLLIE } from "../ollie.ts";
import type { Random } from "./random.ts";
import type { Scene } from "./scene.ts";
import type { Subscriber } from "./subscriber.ts";
import type { Supervised } from "./supervised.ts";

/** Minimum and maximum number of events in a burst: more than the kernel's queue of watch events holds, which is 16,384. */
const LEAST_BURST = 18_000;
const MOST_BURST = 40_000;

/** Maximum time for which a burst waits until subscribers have nearly caught up, in milliseconds. */
const BREATH_MS = 20_000;

/** Maximum delay of a subscriber that has nearly caught up, in milliseconds. */
const LAG_MS = 3000;

/** Maximum age in the name of a copied event, in milliseconds. */
const MAX_AGE_MS = 48 * 3_600_000;

/** Maximum time between a kill and the restart of the process, in milliseconds. */
const MAX_DOWN_MS = 3000;

/**
 * Time for which prune does not run after events were copied, in milliseconds. They are the oldest, so prune would
 * remove them first.
 */
const COPIED_REST_MS = 20_000;

/**
 * Limits for the number of events that prune keeps, and for their age in seconds. Many events stay until the end: if
 * one of them is lost, that is certainly found.
 */
const LEAST_KEPT = 20_000;
const MOST_KEPT = 80_000;
const LEAST_AGE = 60;
const MOST_AGE = 180;

/** Maximum duration of prune in milliseconds. */
const MAX_PRUNE_MS = 60_000;

/** Causes faults in one scene. */
export class Faults {
  readonly #scene: Scene;
  readonly #random: Random;
  readonly #log: (text: string) => void;
  #lastCopy = -Infinity;
  #pruning: Promise<void> = Promise.resolve();

  /**
   * @param scene the processes and their bus
   * @param random selects the faults
   * @param log receives a line for each
   */
  constructor(scene: Scene, random: Random, log: (text: string) => void) {
    this.#scene = scene;
    this.#random = random;
    this.#log = log;
  }

  /** Causes one fault after another, until a time on the clock of `performance.now()`. */
  async until(end: number): Promise<void> {
    const kinds: readonly (readonly [number, () => Promise<void>])[] = [
      [4, () => this.#killSubscriber()],
      [2, () => this.#killPublisher()],
      [2, () => this.#killServer()],
      [4, () => this.#burstWhileStopped()],
      [3, () => this.#copy()],
      [1, () => this.#removeUnreceived()],
    ];
    const sum = kinds.reduce((sum, [weight]) => sum + weight, 0);
    while (performance.now() < end) {
      await sleep(this.#random.between(500, 4000));
      let at = this.#random.next() * sum;
      const [, fault] = kinds.find(([weight]) => (at -= weight) < 0) ?? kinds[0];
      await fault();
    }
    await this.#pruning;
  }

  /**
   * Removes old events again and again.
   *
   * @param end the time to stop, on the clock of `performance.now()`
   * @param random selects how many; it is separate, since this runs beside the other faults
   */
  async pruneUntil(end: number, random: Random): Promise<void> {
    while (performance.now() < end) {
      await sleep(random.between(10_000, 30_000));
      await this.#restAfterCopy();
      if (performance.now() >= end) return;
      const limit = random.chance(0.6)
        ? ["--keep", `${random.between(LEAST_KEPT, MOST_KEPT)}`]
        : ["--older-than", `${random.between(LEAST_AGE, MOST_AGE)}s`];
      await this.#prune(random, ...limit);
    }
  }

  async #killSubscriber(): Promise<void> {
    const killed = this.#random.pick(this.#scene.subscribers.filter(({ options }) => options.mayBeKilled));
    this.#kill(killed);
    // Late events then arrive while this subscriber is down.
    if (this.#random.chance(0.4)) await this.#copy();
  }

  #kill(subscriber: Subscriber): void {
    const downFor = this.#random.between(0, MAX_DOWN_MS);
    this.#log(`kill ${subscriber.process.name}, down for ${downFor} ms`);
    subscriber.kill(downFor);
  }

  async #killPublisher(): Promise<void> {
    const { process } = this.#random.pick([...this.#scene.publishers, this.#scene.copier]);
    this.#log(`kill publisher ${process.name}`);
    process.kill(this.#random.between(0, MAX_DOWN_MS));
    await Promise.resolve();
  }

  async #killServer(): Promise<void> {
    const server = this.#random.pick([this.#scene.hub, this.#scene.serve9p]);
    const downFor = this.#random.between(0, MAX_DOWN_MS);
    this.#log(`kill ${server.name}, down for ${downFor} ms`);
    server.kill(downFor);
    await sleep(downFor);
  }

  /** Waits until subscribers have nearly caught up, so that the result does not depend on the machine's speed. */
  async #breathe(): Promise<void> {
    const end = performance.now() + BREATH_MS;
    const isBehind = ({ process, lag }: Subscriber) => process.upSince !== undefined && lag > LAG_MS;
    while (performance.now() < end && this.#scene.subscribers.some(isBehind)) await sleep(100);
  }

  /**
   * Stops some processes while more events arrive than the kernel's queue holds, and perhaps kills them when they
   * continue.
   */
  async #burstWhileStopped(): Promise<void> {
    const { subscribers, hub, serve9p, burstPublishers } = this.#scene;
    const processes: readonly Supervised[] = [...subscribers.map(({ process }) => process), hub, serve9p];
    const stopped = processes.filter(() => this.#random.chance(0.35));
    const count = this.#random.between(LEAST_BURST, MOST_BURST);
    const publisher = this.#random.pick(burstPublishers);
    await this.#breathe();
    this.#log(`stop ${names(stopped)} while ${publisher.process.name} publishes ${count}`);
    for (const process of stopped) process.pause();
    try {
      await Promise.all([publisher.burst(count), sleep(3000)]);
    } finally {
      for (const process of stopped) process.resume();
    }
    const killed = subscribers.filter(({ process, options }) => {
      return options.mayBeKilled && stopped.includes(process) && this.#random.chance(0.5);
    });
    await sleep(this.#random.between(0, 500));
    for (const subscriber of killed) this.#kill(subscriber);
  }

  async #copy(): Promise<void> {
    const count = this.#random.between(1, 50);
    this.#log(`copy ${count} files with names of the past`);
    this.#lastCopy = performance.now();
    await this.#scene.copier.publish(count, () => `${this.#random.between(60_000, MAX_AGE_MS)}`);
    this.#lastCopy = performance.now();
  }

  /**
   * Removes events that a killed subscriber has not received, so that it must report a gap. Other faults continue
   * meanwhile, since this is slow.
   */
  #removeUnreceived(): Promise<void> {
    const subscriber = this.#random.pick(this.#scene.subscribers.filter(({ options }) => options.mayBeKilled));
    const publisher = this.#random.pick(this.#scene.burstPublishers);
    const count = this.#random.between(2000, 12_000);
    const limit = ["--keep", `${this.#random.between(500, 1500)}`];
    this.#pruning = this.#pruning.then(async () => {
      await this.#restAfterCopy();
      this.#log(`kill ${subscriber.process.name} until events are removed`);
      subscriber.kill(MAX_PRUNE_MS);
      await publisher.burst(count);
      await this.#pruneNow(limit, MAX_PRUNE_MS);
      subscriber.process.startNow();
    });
    this.#pruning.catch(() => {});
    return Promise.resolve();
  }

  async #restAfterCopy(): Promise<void> {
    while (performance.now() < this.#lastCopy + COPIED_REST_MS) await sleep(200);
  }

  /** Runs `ollie prune`, one at a time, and lists the directory before and after. */
  #prune(random: Random, ...limit: readonly string[]): Promise<void> {
    const killedAfter = random.chance(0.15) ? random.between(50, 800) : MAX_PRUNE_MS;
    this.#pruning = this.#pruning.then(() => this.#pruneNow(limit, killedAfter));
    return this.#pruning;
  }

  async #pruneNow(limit: readonly string[], killedAfter: number): Promise<void> {
    const { bus, ledger } = this.#scene;
    await ledger.list();
    const [program, ...args] = [...OLLIE, "prune", ...limit, bus];
    const child = new Deno.Command(program, { args, stdin: "null", stdout: "piped", stderr: "piped" }).spawn();
    const killing = setTimeout(() => child.kill("SIGKILL"), killedAfter);
    const { stdout, stderr } = await child.output();
    clearTimeout(killing);
    const said = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
    this.#log(`prune ${limit.join(" ")}: ${said.trim() || "killed"}`);
    await ledger.list();
  }
}

function names(processes: readonly Supervised[]): string {
  return processes.length === 0 ? "nothing" : processes.map(({ name }) => `(${name})`).join(" ");
}
