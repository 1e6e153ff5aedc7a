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
import type { EventIndex } from "../index/event_index.ts";
import { refreshIndex } from "../index/listing.ts";
import { findSharedIndexPath } from "../index/open.ts";
import { MTIME_GRANULARITY_MS } from "../layout.ts";
import { hasEventsDirectory } from "../presence.ts";
import type { DirectoryReader } from "../reader.ts";
import { type IndexCache, pruneOnce } from "./prune.ts";

/** Prunes a directory repeatedly. It waits for one that does not exist yet. */
export class DirectoryTarget implements RetentionTarget {
  readonly name: string;
  readonly #bus: PinnedPath;
  readonly #reader: DirectoryReader;
  readonly #upkeep: Pick<StoreUpkeep, "serving">;
  readonly #indexCache: IndexCache = {};

  constructor(bus: PinnedPath, reader: DirectoryReader, upkeep: Pick<StoreUpkeep, "serving">) {
    this.name = bus.name;
    this.#bus = bus;
    this.#reader = reader;
    this.#upkeep = upkeep;
  }

  exists(): boolean {
    return this.#reader.follower.isFollowing || hasEventsDirectory(this.#bus.path);
  }

  readVersion(): number | undefined {
    const { isFollowing, stallReason, head } = this.#reader.follower;
    if (isFollowing && stallReason === undefined) return head.seq;
    const mtimeMs = ignoreNotFound(() => Deno.statSync(`${this.#bus.path}/events`))?.mtime?.getTime();
    return mtimeMs !== undefined && Math.abs(realTime.dateNow() - mtimeMs) > MTIME_GRANULARITY_MS ? mtimeMs : undefined;
  }

  async updateTable(signal: AbortSignal): Promise<EventIndex | undefined> {
    const { follower } = this.#reader;
    if (follower.isLive && !follower.isFollowing) await follower.update();
    if (follower.isLive && follower.stallReason === undefined) return follower.index;
    const { index } = this.#indexCache;
    if (index !== undefined) await refreshIndex(index, { signal });
    return index;
  }

  async prune(rules: readonly Rule[], options: RunOptions): Promise<PruneRun> {
    if (rules.length > 0) this.#followWhileServed();
    // The update saves the run a listing. If it fails, the run lists the directory, and reports its own error.
    if (this.#reader.follower.isLive) await this.#reader.follower.update().catch(() => {});
    return await pruneOnce(this.#bus, rules, options, this.#indexCache);
  }

  close(): void {
    this.#indexCache.index?.database.close();
  }

  /**
   * Watches the directory. Otherwise each new event would cost a listing. A watch keeps the process alive, so it lasts
   * only while a server does that anyway.
   */
  #followWhileServed(): void {
    const { serving } = this.#upkeep;
    if (serving !== undefined && findSharedIndexPath(this.#bus.path) !== undefined) this.#reader.followUntil(serving);
  }
}
