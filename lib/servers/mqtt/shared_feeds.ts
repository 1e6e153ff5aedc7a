/**
 * The feeds of shared subscriptions. Each lasts as long as a session in memory has its subscription. While a stored
 * session has it, the bus keeps its position.
 *
 * The first client to connect gets the messages that have waited for a session.
 *
 * @module
 */
import type { Position } from "../../core/bus/position/position.ts";
import { getCeiling } from "../../platform/runtime/memory_ceilings.ts";
import type { BusFilters } from "../../protocols/mqtt/topic.ts";
import { Feed, type FeedOptions, type RouteLease } from "./feed.ts";

/** A shared subscription that sessions have. */
interface Share {
  readonly lease: RouteLease;
  sessionCount: number;
  /** The position that was last taken for a save. */
  savedPosition?: Position | undefined;
}

/** Returns the name of a shared subscription. The permissions of a client can narrow its filters. */
export function formatShareName(text: string, { filters }: BusFilters): string {
  return `${filters.length} ${text}`;
}

/** The shared subscriptions of a server. */
export class SharedFeeds {
  /** Returns the stored position of a shared subscription, after it has saved the present ones. */
  readPosition: ((name: string) => Promise<Position | undefined>) | undefined;
  readonly #shares = new Map<string, Share>();
  /** The last positions of the feeds that have ended since the last save. */
  #endedPositions = new Map<string, Position>();
  #count = 0;

  /** Whether all sessions together have too many shared subscriptions. */
  get isFull(): boolean {
    return this.#count >= getCeiling("mqttSharedFilters");
  }

  get hasFeeds(): boolean {
    return this.#count > 0;
  }

  /**
   * Returns the route of a shared subscription. A session releases it once.
   *
   * @param text the whole topic filter, such as `$share/workers/jobs/#`
   * @param options used only if the feed does not exist yet
   */
  acquire(text: string, filters: BusFilters, options: FeedOptions): RouteLease {
    const name = formatShareName(text, filters);
    const share = this.#shares.get(name) ?? this.#create(name, new Feed(options).createRoute(text, filters));
    share.sessionCount++;
    this.#count++;
    const release = () => {
      this.#count--;
      if (--share.sessionCount > 0) return;
      const position = takePosition(share);
      if (position !== undefined && this.readPosition !== undefined) this.#endedPositions.set(name, position);
      this.#shares.delete(name);
      share.lease.release();
    };
    return { ...share.lease, release };
  }

  #create(name: string, lease: RouteLease): Share {
    const share = { lease, sessionCount: 0 };
    this.#shares.set(name, share);
    lease.feed.restoring = this.readPosition?.(name).then(async (position) => {
      const { feed, route } = lease;
      if (position !== undefined && share.sessionCount > 0) {
        route.start = { count: -1, maxTime: "", position };
        route.keptUntil = Infinity;
        await feed.options.router.add(route);
        if (share.sessionCount > 0) feed.rewind(route.start);
      }
      feed.restoring = undefined;
    });
    // Each connection that awaits it receives the failure.
    lease.feed.restoring?.catch(() => {});
    return share;
  }

  /** Returns the positions that have changed since the last call, and those of some names, by name. */
  takePositions(names: readonly string[]): Map<string, Position> {
    const positions = this.#endedPositions;
    this.#endedPositions = new Map();
    const wanted = new Set(names);
    for (const [name, share] of this.#shares) {
      if (wanted.has(name)) share.savedPosition = undefined;
      const position = takePosition(share);
      if (position !== undefined) positions.set(name, position);
    }
    return positions;
  }
}

/** Returns the position of a feed, if it has changed since the last call. */
function takePosition(share: Share): Position | undefined {
  const { restoring, mark: { position } } = share.lease.feed;
  if (restoring !== undefined || position === share.savedPosition) return undefined;
  return share.savedPosition = position;
}
