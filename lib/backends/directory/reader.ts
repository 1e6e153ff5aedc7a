/**
 * The subscriptions and the questions that share one index of a directory.
 *
 * @module
 */
import { FilterTree } from "../../filter/filter.ts";
import { BusError } from "../../bus/errors.ts";
import { isTurnOver, notifyInTurns, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { reasonOf } from "../../internal/errors.ts";
import { Follower, type FollowerOptions } from "./follower.ts";
import { isDamaged } from "./index/database.ts";
import type { EventIndex } from "./index/event_index.ts";
import type { DirectorySubscription } from "./subscription.ts";

/** Reads a directory through one index. It watches the directory while a subscription needs that. */
export class DirectoryReader {
  readonly follower: Follower;
  readonly #bus: string;
  readonly #subscriptions = new Set<DirectorySubscription>();
  readonly #matching = new FilterTree<DirectorySubscription>();
  #questions = 0;

  /**
   * @param bus the directory
   * @param options how to open the index, and who learns of the progress of a listing
   */
  constructor(bus: string, options: Pick<FollowerOptions, "open" | "onProgress">) {
    this.#bus = bus;
    this.follower = new Follower(bus, {
      ...options,
      isHeard: () => {
        if (this.#subscriptions.values().some(({ isLive }) => isLive)) return true;
        // The others read the index by themselves.
        for (const subscription of this.#subscriptions) subscription.readOn();
        return false;
      },
      arrived: (row) => {
        const matching = row.topic === undefined ? this.#subscriptions : this.#matching.match(row.topic);
        notifyInTurns(matching, (subscription, turn) => subscription.arrived(row, turn));
      },
      replaced: () => this.#subscriptions.forEach((subscription) => subscription.readOn()),
      failed: (error) => this.#subscriptions.forEach((subscription) => subscription.fail(error)),
    });
  }

  /**
   * Adds a subscription, and brings the index up to date as far as the subscription needs that.
   *
   * @throws {BusError} If the directory cannot be read.
   */
  async add(subscription: DirectorySubscription): Promise<void> {
    this.#subscriptions.add(subscription);
    for (const filter of subscription.filters) this.#matching.add(filter, subscription);
    if (subscription.needsWatch) this.follower.follow();
    if (subscription.needsUpdate || !this.follower.isFollowing) await this.follower.update();
  }

  /** Removes a subscription. It may have 10,000 filters, so the event loop has its turns. */
  async delete(subscription: DirectorySubscription): Promise<void> {
    if (!this.#subscriptions.delete(subscription)) return;
    this.#restIfUnused();
    for (const filter of subscription.filters) {
      this.#matching.delete(filter, subscription);
      if (isTurnOver()) await yieldToEventLoop();
    }
  }

  /**
   * Uses the index as it is. If it turns out to be damaged, uses a new one.
   *
   * @throws {BusError} If the index cannot be read.
   */
  async retried<Result>(use: () => Result | Promise<Result>): Promise<Result> {
    for (let damages = 0;; damages++) {
      const { index } = this.follower;
      try {
        return await use();
      } catch (error) {
        if (error instanceof BusError) throw error;
        if (!isDamaged(error) || damages === 2) {
          throw new BusError(`cannot read the index of ${this.#bus}: ${reasonOf(error, this.#bus)}`, { cause: error });
        }
        this.follower.broke(index, error);
        await this.follower.update();
      }
    }
  }

  /**
   * Asks an index that is up to date, unless it has stalled.
   *
   * @param question receives `undefined` if the directory is missing
   * @throws {BusError} If the directory cannot be read.
   */
  async ask<Result>(question: (index: EventIndex | undefined) => Result): Promise<Result> {
    this.#questions++;
    try {
      await this.follower.update();
      return await this.retried(() => question(this.follower.index));
    } finally {
      this.#questions--;
      this.#restIfUnused();
    }
  }

  #restIfUnused(): void {
    if (this.#subscriptions.size === 0 && this.#questions === 0) this.follower.rest();
  }
}
