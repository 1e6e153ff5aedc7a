/**
 * One index of a directory, which subscriptions and one-off queries share. It watches the directory while a
 * subscription or retention needs that.
 *
 * @module
 */
import type { LogQuery } from "../../core/bus/subscription/log.ts";
import { type TailListener, Tails } from "../../core/bus/subscription/tail.ts";
import { INITIAL_RETRY_DELAY_MS, sleep } from "../../platform/async/timers.ts";
import { BusError, wrapError } from "../../platform/errors/bus_error.ts";
import type { PinnedPath } from "../../platform/files/pinned_path.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import { isCorrupt } from "../../platform/sqlite/sqlite.ts";
import { FILE_NAME_ID_FORMAT } from "../store/event_name.ts";
import type { EventTable, Row, TableHead } from "../store/event_table.ts";
import type { Offset, TableReader } from "../store/log.ts";
import { DirectoryFollower, type FollowerOptions } from "./follower.ts";
import type { EventIndex } from "./index/event_index.ts";

/** Reads a directory through one index. */
export class DirectoryReader implements TableReader {
  /** The directory. */
  readonly name: string;
  readonly tableName = "its index";
  readonly ids = FILE_NAME_ID_FORMAT;
  readonly follower: DirectoryFollower;
  readonly tails: Tails<Offset> = new Tails((listener, signal) => this.#follow(listener, signal));
  readonly #subscriptionQueries = new Set<LogQuery>();
  /** The index at the end of the last update. One that has replaced it may be empty yet. */
  #updatedIndex: EventIndex | undefined;
  #activeIndexQueries = 0;
  /** Keeps the follower running without a subscription, until it aborts. */
  #followSignal: AbortSignal | undefined;
  #failTail: ((error: unknown) => void) | undefined;

  constructor(bus: PinnedPath, options: Omit<FollowerOptions, "onError">) {
    this.name = bus.name;
    this.follower = new DirectoryFollower(bus, { ...options, onError: (error) => this.#failTail?.(error) });
  }

  /**
   * Adds a subscription, and brings the index up to date as far as the subscription needs that.
   *
   * @param needsUpdate whether the subscription's start depends on events that have only just arrived
   * @throws {BusError} If the directory cannot be read.
   */
  async add(query: LogQuery, needsUpdate: boolean): Promise<void> {
    this.#subscriptionQueries.add(query);
    if (query.isLive) this.follower.follow();
    if (needsUpdate || !this.follower.isFollowing) await this.#updateFor(query);
  }

  /** Keeps the index up to date until a signal aborts, also without a subscription. */
  followUntil(signal: AbortSignal): void {
    if (signal === this.#followSignal) return;
    this.#followSignal = signal;
    signal.addEventListener("abort", () => this.#pauseIfUnused());
    this.follower.follow();
  }

  get head(): TableHead {
    return this.follower.head;
  }

  async update(query: LogQuery): Promise<void> {
    // Updating may list the whole directory. For a query that is not live, `add` has just updated the index.
    if (query.isLive) await this.#updateFor(query);
    if (this.follower.index === undefined) this.checkStall();
  }

  /** Updates the index. While new events cannot be synced, a live subscription waits, and any other one fails. */
  async #updateFor({ isLive, signal }: LogQuery): Promise<void> {
    await (isLive ? this.follower.updateWhenSynced(signal) : this.follower.update());
    this.#updatedIndex = this.follower.index;
  }

  async confirmRows(query: LogQuery, select: (table: EventTable) => AsyncIterable<Row>): Promise<void> {
    if (await this.read(query, (index) => this.follower.detectRemoval(index, select(index)))) {
      await this.#updateFor(query);
    }
  }

  /** Removes a subscription. */
  delete(query: LogQuery): void {
    if (this.#subscriptionQueries.delete(query)) this.#pauseIfUnused();
  }

  /**
   * Reads from the index for a subscription. Tries again while the index is locked, or after it was replaced.
   *
   * @returns `undefined` if the directory is missing
   * @throws {BusError} If the index cannot be read.
   */
  async read<Result>(
    query: LogQuery,
    read: (index: EventIndex) => Result | Promise<Result>,
  ): Promise<Result | undefined> {
    const { follower } = this;
    const { isLive, signal } = query;
    for (;; await sleep(INITIAL_RETRY_DELAY_MS, signal)) {
      signal.throwIfAborted();
      // If the directory was missing, each event is new, and a live subscription need not wait for the index to fill.
      const isAllNew = isLive && this.#updatedIndex === undefined && follower.stallReason === undefined;
      if (follower.index === undefined || (follower.index !== this.#updatedIndex && !isAllNew)) {
        await this.#updateFor(query);
      }
      const { index, stallReason } = follower;
      if (!isLive && index === undefined) this.checkStall();
      if (index === undefined && stallReason === undefined) return undefined;
      try {
        if (index !== undefined) return await read(index);
      } catch (error) {
        follower.recover(index, error);
      }
    }
  }

  /** @throws {BusError} If the index cannot be opened or updated at the moment, and so may lack events. */
  checkStall(): void {
    const reason = this.follower.stallReason;
    if (reason !== undefined) throw new BusError("unavailable", `cannot read the events in ${this.name}: ${reason}`);
  }

  /**
   * Updates the index, unless it has stalled, and runs a query. Rebuilds a corrupt index and retries.
   *
   * @param query receives `undefined` if the directory is missing
   * @throws {BusError} If the directory cannot be read.
   */
  async queryIndex<Result>(query: (index: EventIndex | undefined) => Result): Promise<Result> {
    this.#activeIndexQueries++;
    try {
      for (let corruptions = 0;; corruptions++) {
        await this.follower.update();
        const { index } = this.follower;
        try {
          return query(index);
        } catch (error) {
          if (error instanceof BusError) throw error;
          if (!isCorrupt(error) || corruptions === 2) {
            throw wrapError(error, `cannot read the index of ${this.name}: ${errorReason(error, this.name)}`);
          }
          this.follower.recover(index, error);
        }
      }
    } finally {
      this.#activeIndexQueries--;
      this.#pauseIfUnused();
    }
  }

  #follow(listener: TailListener<Offset>, signal: AbortSignal): Promise<void> {
    const { follower } = this;
    listener.start(follower.head);
    return new Promise((resolve, reject) => {
      follower.listener = listener;
      this.#failTail = reject;
      signal.addEventListener("abort", () => resolve(follower.listener = undefined));
    });
  }

  #pauseIfUnused(): void {
    if (this.#followSignal?.aborted === false) return;
    if (this.#subscriptionQueries.size === 0 && this.#activeIndexQueries === 0) this.follower.pause();
  }
}
