/** The faults of a soak: kills, stops with bursts, files with old names, and removals without a pause. */
import { sleep } from "../interrupt.ts";
import { OLLIE } from "../ollie.ts";
import type { Random } from "./random.ts";
import type { Scene } from "./scene.ts";
import type { Subscriber } from "./subscriber.ts";
import type { Supervised } from "./supervised.ts";

/** More watch events than the kernel's queue holds, which is 16,384. */
const OVERFLOW = 17_000;

/** Share of the bursts that have that many events. Two cores need up to a minute to deliver such a burst to everyone. */
const LARGE_BURSTS = 0.05;

/** Maximum time for which a burst or a removal waits until subscribers have nearly caught up, in milliseconds. */
const BREATH_MS = 120_000;

/** Maximum delay of a subscriber that has nearly caught up, in milliseconds. */
const LAG_MS = 3000;

/** Maximum age in the name of a copied event, in milliseconds. */
const MAX_AGE_MS = 48 * 3_600_000;

/** Maximum time between a kill and the restart of the process, in milliseconds. */
const MAX_DOWN_MS = 3000;

/**
 * Limits for the number of events that prune keeps, and for their age in seconds. Many events stay until the end: if
 * one of them is lost, that is certainly found.
 */
const LEAST_KEPT = 25_000;
const MOST_KEPT = 50_000;
const LEAST_AGE = 60;
const MOST_AGE = 180;

/** Maximum duration of prune in milliseconds. */
const MAX_PRUNE_MS = 60_000;

/** Injects faults into a testbed. */
export class Faults {
  readonly #scene: Scene;
  readonly #random: Random;
  readonly #log: (text: string) => void;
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
      [3, () => this.#killServer()],
      [3, () => this.#burstWhileStopped()],
      [3, () => this.#copy()],
      [2, () => this.#removeUnreceived()],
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
      if (performance.now() >= end) return;
      const limit = random.chance(0.6)
        ? ["--keep", `${random.between(LEAST_KEPT, MOST_KEPT)}`]
        : ["--older-than", `${random.between(LEAST_AGE, MOST_AGE)}s`];
      await this.#prune(limit, random.chance(0.15) ? random.between(50, 800) : MAX_PRUNE_MS);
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
    subscriber.process.kill(downFor);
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
    const behind = this.#scene.subscribers.filter(isBehind).map(({ process }) => process);
    if (behind.length > 0) this.#log(`still behind: ${names(behind)}`);
  }

  /**
   * Stops some processes while their queues of watch events overflow and a burst arrives. Perhaps kills them when they
   * continue.
   */
  async #burstWhileStopped(): Promise<void> {
    const { subscribers, hub, serve9p, burstPublishers } = this.#scene;
    const processes: readonly Supervised[] = [...subscribers.map(({ process }) => process), hub, serve9p];
    const stopped = processes.filter(() => this.#random.chance(0.35));
    const count = this.#random.chance(LARGE_BURSTS) ? OVERFLOW : this.#random.between(200, 2000);
    const publisher = this.#random.pick(burstPublishers);
    await this.#breathe();
    this.#log(`stop ${names(stopped)} while ${publisher.process.name} publishes ${count}`);
    for (const process of stopped) process.pause();
    try {
      overflowWatches(this.#scene.bus);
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
    await this.#scene.copier.publish(count, () => `${this.#random.between(60_000, MAX_AGE_MS)}`);
  }

  /**
   * Removes events that a killed or stopped subscriber has not received, so that it must report a gap. Sometimes prune
   * also races with the others.
   */
  async #removeUnreceived(): Promise<void> {
    const { process, options } = this.#random.pick(this.#scene.subscribers);
    const publisher = this.#random.pick(this.#scene.burstPublishers);
    const count = this.#random.between(500, 2000);
    const limit = ["--keep", `${this.#random.between(100, 500)}`];
    const isRace = this.#random.chance(0.25);
    await this.#breathe();
    this.#log(`${options.mayBeKilled ? "kill" : "stop"} ${process.name} until events are removed`);
    if (options.mayBeKilled) process.kill(MAX_PRUNE_MS);
    else process.pause();
    await publisher.burst(count);
    if (!isRace) {
      await sleep(LAG_MS);
      await this.#breathe();
    }
    await this.#prune(limit, MAX_PRUNE_MS);
    process.resume();
    process.startNow();
  }

  /** Runs `ollie prune`, one at a time, and lists the directory before and after. */
  #prune(limit: readonly string[], killedAfter: number): Promise<void> {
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
    ledger.readOrder();
    await ledger.list();
  }
}

/** Renames a file that is not an event back and forth. Each rename causes two watch events. */
function overflowWatches(bus: string): void {
  const paths = [`${bus}/events/.ping`, `${bus}/events/.pong`];
  Deno.writeTextFileSync(paths[0], "");
  for (let watched = 0; watched < OVERFLOW; watched += 2, paths.reverse()) Deno.renameSync(paths[0], paths[1]);
  Deno.removeSync(paths[0]);
}

function names(processes: readonly Supervised[]): string {
  return processes.length === 0 ? "nothing" : processes.map(({ name }) => `(${name})`).join(" ");
}
