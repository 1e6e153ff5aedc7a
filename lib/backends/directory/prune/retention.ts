/**
 * Keeps a directory within limits while a server runs: its events, and the files of its keys.
 *
 * @module
 */
import { unlessMissing } from "../../../files/paths.ts";
import type { PruneRun, RunOptions } from "../../../store/retention/pruning.ts";
import {
  type RetainOptions,
  type Retention,
  RetentionLoop,
  type RetentionTarget,
} from "../../../store/retention/retention.ts";
import type { Rule } from "../../../store/retention/rules.ts";
import { Follower } from "../follower.ts";
import { indexInMemory, sharedIndexPath, trySharedIndex } from "../index/open.ts";
import { SETTLED_MS } from "../layout.ts";
import { isBus } from "../presence.ts";
import { type KeptIndex, pruneKeys, pruneOnce } from "./prune.ts";

/** Minimum time between two removals of the keys whose two minutes have ended, in milliseconds. */
const KEYS_WAIT_MS = 60_000;

/** Time until `deliveries/` is read again after a scan that removed nothing, as a multiple of that scan's duration. */
const DELIVERIES_REST_FACTOR = 20;

/**
 * Keeps a directory within limits until it is closed, as `--retention` of `ollie hub` does. It removes events when
 * somewhat more are there than the limits allow, and waits for a directory that does not exist yet.
 *
 * @param directory the path of the bus
 * @param options the limits, or rules with limits; without any, all events stay
 * @throws {RangeError} If a rule can never apply, since earlier rules match all of its events.
 *
 * @example
 * ```ts
 * import { DirectoryBus, retain } from "@ollie/ollie/directory";
 *
 * const path = Deno.makeTempDirSync();
 * await using bus = new DirectoryBus(path);
 * const rules = [{ filter: "sensor.>", keep: 50 }, { olderThanMs: 7 * 24 * 3_600_000 }];
 * await using _retention = retain(path, { rules });
 * await bus.publish("color", "red");
 * ```
 */
export function retain(directory: string, options: RetainOptions): Retention {
  return new RetentionLoop(new DirectoryTarget(directory), options);
}

class DirectoryTarget implements RetentionTarget {
  readonly name: string;
  readonly #kept: KeptIndex = {};
  /** Keeps the index up to date, if the rules have filters. */
  #follower: Follower | undefined;
  /** When each task may run next, on the clock of `performance.now()`. */
  readonly #due = { keys: 0, deliveries: 0 };
  /** Whether `deliveries/` may have stale keys. */
  #hasStaleDeliveries = false;

  constructor(bus: string) {
    this.name = bus;
  }

  exists(): boolean {
    return isBus(this.name);
  }

  readVersion(): number | undefined {
    const changed = unlessMissing(() => Deno.statSync(`${this.name}/events`))?.mtime?.getTime();
    return changed !== undefined && Math.abs(Date.now() - changed) > SETTLED_MS ? changed : undefined;
  }

  async prune(rules: readonly Rule[], options: RunOptions): Promise<PruneRun> {
    if (rules.some(({ filters }) => !filters.includes(">"))) await this.#follow(options.signal);
    const run = await pruneOnce(this.name, rules, options, this.#kept);
    this.#hasStaleDeliveries ||= !options.isQuick || run.removed.events > 0;
    return run;
  }

  async pruneKeys(signal: AbortSignal): Promise<number> {
    const due = this.#due;
    if (this.#hasStaleDeliveries && performance.now() >= due.deliveries) {
      const began = performance.now();
      const removed = await pruneKeys(this.name, "days", signal);
      this.#hasStaleDeliveries = false;
      // This reads each key, which is wasted if the removed events were not webhooks.
      due.deliveries = performance.now() + (performance.now() - began) * (removed > 0 ? 1 : DELIVERIES_REST_FACTOR);
    }
    if (performance.now() >= due.keys) {
      await pruneKeys(this.name, "minutes", signal);
      due.keys = performance.now() + KEYS_WAIT_MS;
    }
    return Math.min(due.keys, this.#hasStaleDeliveries ? due.deliveries : Infinity);
  }

  /** Watches the directory. Otherwise each run for a busy topic would list the events of all other topics. */
  async #follow(signal: AbortSignal | undefined): Promise<void> {
    if (sharedIndexPath(this.name) === undefined) return;
    if (this.#follower === undefined) signal?.addEventListener("abort", () => this.#follower?.rest());
    this.#follower ??= new Follower(this.name, {
      open: async () => await trySharedIndex(this.name) ?? indexInMemory(this.name),
      // The next run follows again, and reports the error.
      failed: () => this.#follower?.rest(),
    });
    this.#follower.follow();
    await this.#follower.update();
  }

  async close(): Promise<void> {
    await this.#follower?.close();
    this.#kept.index?.database.close();
  }
}
