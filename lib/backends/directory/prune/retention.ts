/**
 * Keeps a directory within limits while a server runs.
 *
 * @module
 */
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { PinnedPath } from "../../../platform/files/pinned_path.ts";
import type { PruneRun, RunOptions } from "../../store/retention/pruning.ts";
import {
  type Retention,
  RetentionLoop,
  type RetentionOptions,
  type RetentionTarget,
} from "../../store/retention/retention.ts";
import type { Rule } from "../../store/retention/rules.ts";
import { DirectoryFollower } from "../follower.ts";
import { createMemoryIndex, findSharedIndexPath, tryOpenSharedIndex } from "../index/open.ts";
import { MTIME_GRANULARITY_MS } from "../layout.ts";
import { isBusDirectory } from "../presence.ts";
import { type IndexCache, pruneOnce } from "./prune.ts";
import { runningRetentions } from "./running_retentions.ts";

/**
 * Keeps a directory within limits until it is closed, as `--retention` of `ollie hub` does. It removes events when
 * somewhat more are there than the limits allow, and waits for a directory that does not exist yet.
 *
 * @param options the limits, or rules with limits; without any, only expired events are removed
 * @throws {RangeError} If earlier rules match all events of a rule, or it mixes shared limits and limits per topic.
 *
 * @example
 * ```ts
 * import { DirectoryBus, startRetention } from "@ollie/ollie/directory";
 *
 * const path = Deno.makeTempDirSync();
 * await using bus = new DirectoryBus(path);
 * const rules = [{ filter: "sensor.>", keep: 50 }, { olderThanMs: 7 * 24 * 3_600_000 }];
 * await using _retention = startRetention(path, { rules });
 * await bus.publish("color", "red");
 * ```
 */
export function startRetention(directory: string, options: RetentionOptions): Retention {
  const bus = new PinnedPath(directory);
  const retention = new RetentionLoop(new DirectoryTarget(bus), options);
  runningRetentions.set(bus, retention);
  return retention;
}

class DirectoryTarget implements RetentionTarget {
  readonly name: string;
  readonly #bus: PinnedPath;
  readonly #indexCache: IndexCache = {};
  /** Keeps the index up to date, if the rules have filters. */
  #follower: DirectoryFollower | undefined;

  constructor(bus: PinnedPath) {
    this.name = bus.name;
    this.#bus = bus;
  }

  exists(): boolean {
    return isBusDirectory(this.#bus.path);
  }

  readVersion(): number | undefined {
    const mtimeMs = ignoreNotFound(() => Deno.statSync(`${this.#bus.path}/events`))?.mtime?.getTime();
    return mtimeMs !== undefined && Math.abs(Date.now() - mtimeMs) > MTIME_GRANULARITY_MS ? mtimeMs : undefined;
  }

  async prune(rules: readonly Rule[], options: RunOptions): Promise<PruneRun> {
    if (rules.some(({ filters }) => !filters.includes(">"))) await this.#follow(options.signal);
    return await pruneOnce(this.#bus, rules, options, this.#indexCache);
  }

  /** Watches the directory. Otherwise each run for a busy topic would list the events of all other topics. */
  async #follow(signal: AbortSignal | undefined): Promise<void> {
    if (findSharedIndexPath(this.#bus.path) === undefined) return;
    if (this.#follower === undefined) signal?.addEventListener("abort", () => this.#follower?.pause());
    this.#follower ??= new DirectoryFollower(this.#bus, {
      open: async () => await tryOpenSharedIndex(this.#bus) ?? createMemoryIndex(this.#bus),
      // The next run follows again, and reports the error.
      onError: () => this.#follower?.pause(),
    });
    this.#follower.follow();
    await this.#follower.update();
  }

  async close(): Promise<void> {
    runningRetentions.delete(this.#bus);
    await this.#follower?.close();
    this.#indexCache.index?.database.close();
  }
}
