/**
 * The shared subscriptions of a server. Each lasts as long as a session in memory has it. While a stored session has
 * it, the bus keeps its state.
 *
 * The first client to connect gets the messages that have waited for a session.
 *
 * @module
 */
import { getCeiling } from "../../platform/runtime/memory_ceilings.ts";
import type { BusFilters } from "../../protocols/mqtt/topic.ts";
import type { FeedOptions, RouteHandle } from "./feed.ts";
import { formatShareName, Share } from "./share.ts";

/** The states of shared subscriptions that a bus stores. */
export interface ShareStorage {
  /** Returns the stored state of a share, after it has saved those that have ended. */
  readShare(name: string): Promise<string | undefined>;
  /** Lets the next transaction include a share. */
  includeShare(share: Share): void;
  /** Resolves once a share is on the disk, with the changes of the current task. */
  saveShare(share: Share): Promise<void>;
}

/** The shared subscriptions, by name. */
export class Shares {
  /** Set if the bus stores sessions. */
  storage: ShareStorage | undefined;
  readonly #shares = new Map<string, Share>();
  #count = 0;

  /** Whether all sessions together have too many shared subscriptions. */
  get isFull(): boolean {
    return this.#count >= getCeiling("mqttSharedFilters");
  }

  values(): IteratorObject<Share> {
    return this.#shares.values();
  }

  /**
   * Returns the route of a shared subscription. A session releases it once.
   *
   * @param options used only if the share does not exist yet
   */
  acquire(text: string, filters: BusFilters, options: FeedOptions): RouteHandle & { readonly share: Share } {
    const share = this.#shares.get(formatShareName(text, filters)) ?? this.#add(new Share(text, filters, options));
    share.sessionCount++;
    this.#count++;
    const release = () => {
      if (share.sessionCount === 1) this.#end(share);
      share.sessionCount--;
      this.#count--;
    };
    return { share, feed: share.feed, route: share.route, release };
  }

  #add(share: Share): Share {
    this.#shares.set(share.name, share);
    share.restoring = this.storage?.readShare(share.name).then((state) => share.restore(state));
    // Each connection that awaits it receives the failure.
    share.restoring?.catch(() => {});
    return share;
  }

  #end(share: Share): void {
    share.end();
    this.#shares.delete(share.name);
    if (share.isStored) this.storage?.includeShare(share);
  }
}
