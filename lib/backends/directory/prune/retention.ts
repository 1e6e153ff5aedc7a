/**
 * A directory as the target of retention.
 *
 * @module
 */
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import type { PinnedPath } from "../../../platform/files/pinned_path.ts";
import { realTime } from "../../../platform/time/clock.ts";
import type { PruneRun, RunOptions } from "../../store/retention/pruning.ts";
import type { RetentionTarget } from "../../store/retention/retention.ts";
import type { Rule } from "../../store/retention/rules.ts";
import type { StoreUpkeep } from "../../store/upkeep.ts";
import { DirectoryFollower } from "../follower.ts";
import { createMemoryIndex, findSharedIndexPath, tryOpenSharedIndex } from "../index/open.ts";
import { MTIME_GRANULARITY_MS } from "../layout.ts";
import { isBusDirectory } from "../presence.ts";
import { type IndexCache, pruneOnce } from "./prune.ts";

/** Prunes a directory repeatedly. It waits for one that does not exist yet. */
export class DirectoryTarget implements RetentionTarget {
  readonly name: string;
  readonly #bus: PinnedPath;
  readonly #upkeep: Pick<StoreUpkeep, "serving">;
  readonly #indexCache: IndexCache = {};
  /** Keeps the index up to date, if the rules have filters. */
  #follower: DirectoryFollower | undefined;

  constructor(bus: PinnedPath, upkeep: Pick<StoreUpkeep, "serving">) {
    this.name = bus.name;
    this.#bus = bus;
    this.#upkeep = upkeep;
  }

  exists(): boolean {
    return isBusDirectory(this.#bus.path);
  }

  readVersion(): number | undefined {
    const mtimeMs = ignoreNotFound(() => Deno.statSync(`${this.#bus.path}/events`))?.mtime?.getTime();
    return mtimeMs !== undefined && Math.abs(realTime.dateNow() - mtimeMs) > MTIME_GRANULARITY_MS ? mtimeMs : undefined;
  }

  async prune(rules: readonly Rule[], options: RunOptions): Promise<PruneRun> {
    if (rules.some(({ filters }) => !filters.includes(">"))) await this.#follow();
    return await pruneOnce(this.#bus, rules, options, this.#indexCache);
  }

  /**
   * Watches the directory. Otherwise each run for a busy topic would list the events of all other topics. A watch keeps
   * the process alive, so it lasts only while a server does that anyway.
   */
  async #follow(): Promise<void> {
    const { serving } = this.#upkeep;
    if (serving === undefined || findSharedIndexPath(this.#bus.path) === undefined) return;
    serving.addEventListener("abort", this.#pause);
    this.#follower ??= new DirectoryFollower(this.#bus, {
      open: async () => await tryOpenSharedIndex(this.#bus) ?? createMemoryIndex(this.#bus),
      // The next run follows again, and reports the error.
      onError: this.#pause,
    });
    this.#follower.follow();
    await this.#follower.update();
  }

  readonly #pause = (): void => this.#follower?.pause();

  async close(): Promise<void> {
    await this.#follower?.close();
    this.#indexCache.index?.database.close();
  }
}
