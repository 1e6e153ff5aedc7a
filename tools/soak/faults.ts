/** The faults of a soak: kills, stops with bursts, files with old names, and removals without a pause. */
import { tryOrUndefined } from "../../lib/platform/runtime/errors.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { sleep } from "../bench/interrupt.ts";
import type { Random } from "./random.ts";
import type { Subscriber } from "./subscriber.ts";
import type { SupervisedProcess } from "./supervised.ts";
import type { Testbed } from "./testbed.ts";

/** More watch events than the kernel's queue holds, which is 16,384. */
const INOTIFY_OVERFLOW_EVENTS = 17_000;

/**
 * Share of the bursts that have that many events. Two cores need up to a minute to deliver such a burst to everyone.
 */
const LARGE_BURST_PROBABILITY = 0.05;

/** Maximum time for which a burst or a removal waits until subscribers have nearly caught up, in milliseconds. */
const CATCH_UP_TIMEOUT_MS = 120_000;

/** Maximum delay of a subscriber that has nearly caught up, in milliseconds. */
const MAX_LAG_MS = 3000;

/** Maximum age in the name of a copied event, in milliseconds. */
const MAX_AGE_MS = 48 * 3_600_000;

/** Maximum time between a kill and the restart of the process, in milliseconds. */
const MAX_DOWN_MS = 3000;

/**
 * Limits for the number of events that prune keeps, and for their age in seconds. Many events stay until the end: if
 * one of them is lost, that is certainly found.
 */
const MIN_KEPT = 25_000;
const MAX_KEPT = 50_000;
const MIN_PRUNE_AGE_SECONDS = 60;
const MAX_PRUNE_AGE_SECONDS = 180;

/** Maximum duration of prune in milliseconds. */
const MAX_PRUNE_MS = 60_000;

/** Injects faults into a testbed. */
export class FaultInjector {
  readonly #testbed: Testbed;
  readonly #random: Random;
  readonly #log: (text: string) => void;
  #pruning: Promise<void> = Promise.resolve();

  /**
   * @param random selects the faults
   * @param log receives a line for each fault
   */
  constructor(testbed: Testbed, random: Random, log: (text: string) => void) {
    this.#testbed = testbed;
    this.#random = random;
    this.#log = log;
  }

  /** Causes one fault after another, until a time on the clock of `performance.now()`. */
  async injectUntil(end: number): Promise<void> {
    const kinds: readonly (readonly [number, () => Promise<void>])[] = [
      [4, () => this.#killSubscriber()],
      [2, () => this.#killPublisher()],
      [3, () => this.#killServer()],
      [3, () => this.#burstWhileStopped()],
      [3, () => this.#copyBackdatedEvents()],
      [2, () => this.#removeUnreceived()],
    ];
    const sum = kinds.reduce((sum, [weight]) => sum + weight, 0);
    while (performance.now() < end) {
      await sleep(this.#random.between(500, 4000));
      let remainingWeight = this.#random.next() * sum;
      const [, fault] = kinds.find(([weight]) => (remainingWeight -= weight) < 0) ?? kinds[0];
      await fault();
    }
    await this.#pruning;
  }

  /**
   * Removes old events again and again.
   *
   * @param end the time to stop, on the clock of `performance.now()`
   * @param random selects how many events to remove; a separate generator, since this runs beside the other faults
   */
  async pruneUntil(end: number, random: Random): Promise<void> {
    while (performance.now() < end) {
      await sleep(random.between(10_000, 30_000));
      if (performance.now() >= end) return;
      const limit = random.chance(0.6)
        ? ["--keep", `${random.between(MIN_KEPT, MAX_KEPT)}`]
        : ["--older-than", `${random.between(MIN_PRUNE_AGE_SECONDS, MAX_PRUNE_AGE_SECONDS)}s`];
      await this.#prune(limit, random.chance(0.15) ? random.between(50, 800) : MAX_PRUNE_MS);
    }
  }

  async #killSubscriber(): Promise<void> {
    const killed = this.#random.pick(this.#testbed.subscribers.filter(({ options }) => options.mayBeKilled));
    this.#kill(killed);
    // Late events then arrive while this subscriber is down.
    if (this.#random.chance(0.4)) await this.#copyBackdatedEvents();
  }

  #kill(subscriber: Subscriber): void {
    const downtimeMs = this.#random.between(0, MAX_DOWN_MS);
    this.#log(`kill ${subscriber.process.name}, down for ${downtimeMs} ms`);
    subscriber.process.kill(downtimeMs);
  }

  async #killPublisher(): Promise<void> {
    const { process } = this.#random.pick([...this.#testbed.publishers, this.#testbed.copier]);
    this.#log(`kill publisher ${process.name}`);
    process.kill(this.#random.between(0, MAX_DOWN_MS));
    await Promise.resolve();
  }

  async #killServer(): Promise<void> {
    const server = this.#random.pick([this.#testbed.hub, this.#testbed.serve9p]);
    const downtimeMs = this.#random.between(0, MAX_DOWN_MS);
    this.#log(`kill ${server.name}, down for ${downtimeMs} ms`);
    server.kill(downtimeMs);
    await sleep(downtimeMs);
  }

  /** Waits until subscribers have nearly caught up, so that the result does not depend on the machine's speed. */
  async #waitForCatchUp(): Promise<void> {
    const end = performance.now() + CATCH_UP_TIMEOUT_MS;
    const isBehind = ({ process, lag }: Subscriber) => process.upSince !== undefined && lag > MAX_LAG_MS;
    while (performance.now() < end && this.#testbed.subscribers.some(isBehind)) await sleep(100);
    const behind = this.#testbed.subscribers.filter(isBehind).map(({ process }) => process);
    if (behind.length > 0) this.#log(`still behind: ${formatNames(behind)}`);
  }

  /**
   * Stops some processes while their queues of watch events overflow and a burst arrives. Perhaps kills them when they
   * continue.
   */
  async #burstWhileStopped(): Promise<void> {
    const { subscribers, hub, serve9p, burstPublishers } = this.#testbed;
    const processes: readonly SupervisedProcess[] = [...subscribers.map(({ process }) => process), hub, serve9p];
    const stopped = processes.filter(() => this.#random.chance(0.35));
    const count = this.#random.chance(LARGE_BURST_PROBABILITY)
      ? INOTIFY_OVERFLOW_EVENTS
      : this.#random.between(200, 2000);
    const publisher = this.#random.pick(burstPublishers);
    await this.#waitForCatchUp();
    this.#log(`stop ${formatNames(stopped)} while ${publisher.process.name} publishes ${count}`);
    for (const process of stopped) process.pause();
    try {
      overflowWatches(this.#testbed.bus);
      await Promise.all([publisher.publishBurst(count), sleep(3000)]);
    } finally {
      for (const process of stopped) process.resume();
    }
    const killed = subscribers.filter(({ process, options }) => {
      return options.mayBeKilled && stopped.includes(process) && this.#random.chance(0.5);
    });
    await sleep(this.#random.between(0, 500));
    for (const subscriber of killed) this.#kill(subscriber);
  }

  async #copyBackdatedEvents(): Promise<void> {
    const count = this.#random.between(1, 50);
    this.#log(`copy ${count} files with names of the past`);
    await this.#testbed.copier.publish(count, () => `${this.#random.between(60_000, MAX_AGE_MS)}`);
  }

  /**
   * Removes events that a killed or stopped subscriber has not received, so that it must report a gap. Sometimes prune
   * also races with the others.
   */
  async #removeUnreceived(): Promise<void> {
    const { process, options } = this.#random.pick(this.#testbed.subscribers);
    const publisher = this.#random.pick(this.#testbed.burstPublishers);
    const count = this.#random.between(500, 2000);
    const limit = ["--keep", `${this.#random.between(100, 500)}`];
    const isRace = this.#random.chance(0.25);
    await this.#waitForCatchUp();
    this.#log(`${options.mayBeKilled ? "kill" : "stop"} ${process.name} until events are removed`);
    if (options.mayBeKilled) process.kill(MAX_PRUNE_MS);
    else process.pause();
    await publisher.publishBurst(count);
    if (!isRace) {
      await sleep(MAX_LAG_MS);
      await this.#waitForCatchUp();
    }
    await this.#prune(limit, MAX_PRUNE_MS);
    process.resume();
    process.startNow();
  }

  /** Runs `ollie prune`, one at a time, and lists the directory before and after. */
  #prune(limit: readonly string[], killAfterMs: number): Promise<void> {
    this.#pruning = this.#pruning.then(() => this.#pruneNow(limit, killAfterMs));
    return this.#pruning;
  }

  async #pruneNow(limit: readonly string[], killAfterMs: number): Promise<void> {
    const { bus, ledger } = this.#testbed;
    await ledger.scanDirectory();
    const [program, ...args] = [...OLLIE, "prune", ...limit, bus];
    const child = new Deno.Command(program, { args, stdin: "null", stdout: "piped", stderr: "piped" }).spawn();
    // The process may have ended while its output is still being read.
    const killTimer = setTimeout(() => tryOrUndefined(() => child.kill("SIGKILL")), killAfterMs);
    const { stdout, stderr } = await child.output();
    clearTimeout(killTimer);
    const output = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
    this.#log(`prune ${limit.join(" ")}: ${output.trim() || "killed"}`);
    ledger.readSequenceNumbers();
    await ledger.scanDirectory();
  }
}

/** Renames a file that is not an event back and forth. Each rename causes two watch events. */
function overflowWatches(bus: string): void {
  const paths = [`${bus}/events/.ping`, `${bus}/events/.pong`];
  Deno.writeTextFileSync(paths[0], "");
  for (let watched = 0; watched < INOTIFY_OVERFLOW_EVENTS; watched += 2, paths.reverse()) {
    Deno.renameSync(paths[0], paths[1]);
  }
  Deno.removeSync(paths[0]);
}

function formatNames(processes: readonly SupervisedProcess[]): string {
  return processes.length === 0 ? "nothing" : processes.map(({ name }) => `(${name})`).join(" ");
}
