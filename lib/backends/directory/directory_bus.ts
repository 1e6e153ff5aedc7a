/**
 * A directory as a bus: events are files, and no server needs to run.
 *
 * ```
 * DIR/tmp/      events being written
 * DIR/events/   published events: <time>_<topic>
 * DIR/pruned    tombstones: the events that `ollie prune` has removed
 * DIR/pruning   locked while a process removes events
 * DIR/recent/   the names of the events of the last minutes, one file a minute
 * DIR/latest    a cache of the last event of each topic
 * DIR/id        the identity of the bus
 * DIR/via/      the buses that an event has been on, if a link has copied it
 * DIR/headers/  the headers of an event, if it has some
 * DIR/keys/     the deduplication ids of the last minutes
 * DIR/later/    the delayed events
 * DIR/work/     the work groups
 * DIR/arrivals/ the order in which servers have found the last events
 * DIR/cursors/  the paths of the subscribers' cursors
 * ```
 *
 * The layout and the names are those of the shell pair `inotify-pub` and `inotify-sub`. Each side receives the events
 * of the other. The directory is the queue: a subscription is a position in it. So a slow reader drops nothing, and
 * costs only the memory of the names that it has yet to read. A payload is read when the subscriber asks for the event.
 *
 * @module
 */
import { AbstractBus } from "../../bus/abstract_bus.ts";
import type { Published, PublishOptions, SubscribeOptions, Subscription } from "../../bus/bus.ts";
import type { EventCatalog } from "../../bus/catalog.ts";
import type { DelayedEvents } from "../../bus/delayed.ts";
import { BusError } from "../../bus/errors.ts";
import { checkedPayload } from "../../bus/event/payload.ts";
import { type Clock, millisecondsOf } from "../../bus/event/time.ts";
import { checkTopic } from "../../bus/event/topic.ts";
import { type Position, startPosition } from "../../bus/position/position.ts";
import type { Jobs, WorkGroups, WorkOptions } from "../../bus/work.ts";
import { FilterTree } from "../../filter/filter.ts";
import { isTurnOver, notifyInTurns, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { StoredGroups } from "../../work/groups.ts";
import { DirectoryRecords } from "./arrivals/records.ts";
import { DirectoryCatalog } from "./catalog.ts";
import { DueSchedule } from "./delayed/due_publisher.ts";
import { EventFiles, SharedEvents } from "./event_files.ts";
import { DirectoryFollower } from "./follow/follower.ts";
import { directoryIdentity } from "./identity.ts";
import { parseName, topicOfName } from "./names/name.ts";
import { CompletePublisher } from "./publish/complete_publisher.ts";
import { recordCursor } from "./subscribe/known_cursors.ts";
import { LatestEvents } from "./subscribe/latest_events.ts";
import { StoredSelection } from "./subscribe/stored_selection.ts";
import { DirectorySubscription } from "./subscribe/subscription.ts";
import { DirectoryGroups } from "./work/directory_groups.ts";

/** Options of a {@linkcode DirectoryBus}. */
export interface DirectoryBusOptions {
  /** Returns the time. `@default {systemClock}` */
  readonly clock?: Clock;
  /**
   * Whether to record in `DIR/arrivals/` in which order events arrive. A server does. After it was restarted, its
   * clients then resume exactly after the last event that they received. `@default {false}`
   */
  readonly recordsArrivals?: boolean;
}

/**
 * A bus in a directory. The id of an event is the name of its file.
 *
 * Publishing creates the directory if it is missing. Subscribing waits for the directory. A file whose topic breaks a
 * rule is delivered under that topic.
 *
 * @example
 * ```ts
 * import { DirectoryBus } from "@ollie/ollie/directory";
 * import assert from "node:assert/strict";
 *
 * await using bus = new DirectoryBus(Deno.makeTempDirSync());
 * await bus.publish("color", "red");
 * await using colors = bus.subscribe("color", { from: "start" });
 * const { value } = await colors.next();
 * assert.equal(new TextDecoder().decode(value?.payload), "red");
 * ```
 */
export class DirectoryBus extends AbstractBus {
  /** The stored events by day and by name. */
  readonly catalog: EventCatalog;
  /** The work groups. All processes that use the directory share them. */
  readonly groups: WorkGroups;
  /** The delayed events. A process publishes them while it subscribes to the directory. */
  readonly later: DelayedEvents;
  readonly #publisher: CompletePublisher;
  readonly #files: EventFiles;
  readonly #events: SharedEvents;
  readonly #groups: DirectoryGroups;
  readonly #subscriptions = new Set<DirectorySubscription>();
  readonly #matching = new FilterTree<DirectorySubscription>();
  readonly #records: DirectoryRecords;
  #latest: LatestEvents;
  #identity: string | undefined;
  /** Aborted when the bus closes. */
  #closing = new AbortController();
  #follower: DirectoryFollower | undefined;
  #dueSchedule: DueSchedule | undefined;
  #started: Promise<void> = Promise.resolve();
  #stopped: Promise<unknown> = Promise.resolve();

  /**
   * Creates no files yet. The first published event creates them.
   *
   * @param path the directory, which may be missing
   * @param options options of the bus
   */
  constructor(path: string, options: DirectoryBusOptions = {}) {
    super();
    this.#records = new DirectoryRecords(path, options.recordsArrivals ?? false);
    this.#files = new EventFiles(path);
    this.#events = new SharedEvents((name) => this.#files.read(name));
    this.catalog = new DirectoryCatalog(path, this.#files);
    this.#latest = this.#newLatest();
    this.#publisher = new CompletePublisher(path, options.clock);
    this.later = this.#publisher.delayed;
    this.#groups = new DirectoryGroups({
      path,
      read: (name) => this.#files.read(name),
      subscribe: (filters, options) => this.#subscribe(filters, options, (name) => this.#files.readHead(name)),
    });
    this.groups = new StoredGroups(this.#groups);
  }

  /**
   * Publishes one event.
   *
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {TypeError} If the payload is neither a string nor a `Uint8Array`.
   * @throws {RefusedEventError} If the payload is longer than 10 MiB, or the headers or the time are not valid.
   * @throws {BusError} If the event cannot be written. Then no part of it is left.
   */
  override async publish(topic: string, payload: Uint8Array | string, options?: PublishOptions): Promise<Published> {
    checkTopic(topic);
    const { id, time, isNew } = await this.#publisher.publish(topic, checkedPayload(topic, payload), options);
    if (isNew) this.#follower?.published(id);
    if (options?.due !== undefined) this.#dueSchedule?.look();
    return { id, time };
  }

  /**
   * Subscribes as any bus does. {@linkcode DirectoryBus.close} also cancels a subscription that is still opening its
   * cursor.
   */
  override subscribe(filter: string | readonly string[], options: SubscribeOptions = {}): Subscription {
    if (options.cursor === undefined) return super.subscribe(filter, options);
    const signals = [this.#closing.signal, ...options.signal === undefined ? [] : [options.signal]];
    const subscription = super.subscribe(filter, { ...options, signal: AbortSignal.any(signals) });
    const { cursor } = options;
    // A failure reaches next(), too.
    if (typeof cursor === "string") subscription.ready.then(() => recordCursor(this.#records.path, cursor), () => {});
    return subscription;
  }

  /**
   * Subscribes. Stored events come in the order of their names, live ones in order of arrival. So a live event may be
   * dated before one that was delivered already.
   *
   * @throws {BusError} If `from` is not a position in a directory.
   */
  protected override subscribeTo(filters: readonly string[], options: SubscribeOptions): Subscription {
    return this.#subscribe(filters, options, (name) => {
      // A single subscription reads each event only once.
      return this.#subscriptions.size > 1 ? this.#events.read(name) : this.#files.read(name);
    });
  }

  /**
   * Adds a worker to a work group. The directory is created if it is missing.
   *
   * @throws {BusError} If the files of the group cannot be used.
   */
  protected override workOn(group: string, filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    return this.#groups.work(group, filters, options);
  }

  #subscribe(filters: readonly string[], options: SubscribeOptions, read: EventFiles["read"]): Subscription {
    const start = startPosition(options.from ?? "now");
    checkPosition(start);
    const subscription = new DirectorySubscription({
      bus: this.#records.path,
      read,
      // The last events of the topics come from a file, which can be ahead of the follower.
      isGone: (name) => options.from !== "latest" && this.#follower?.isGone(name) === true,
      log: this.#records.log,
      filters,
      start,
      options,
      catchUp: async () => {
        const follower = this.#follow();
        if (!await follower.catchUp()) await follower.list();
      },
      release: () => this.#detach(subscription, filters),
    });
    this.#subscriptions.add(subscription);
    for (const filter of filters) this.#matching.add(filter, subscription);
    if (options.signal?.aborted) subscription.end();
    else this.#begin(subscription, options);
    return subscription;
  }

  /**
   * Returns the identity, which a file in the directory holds. It is created if it is missing.
   *
   * @throws {BusError} If the file cannot be read or written.
   */
  // deno-lint-ignore require-await -- so that an error becomes a rejection
  override async identity(): Promise<string> {
    return this.#identity ??= directoryIdentity(this.#records.path);
  }

  /** Cancels all subscriptions. Published events stay. */
  override async close(): Promise<void> {
    await this.#groups.close();
    this.#closing.abort();
    // The bus can be used again.
    this.#closing = new AbortController();
    for (const subscription of this.#subscriptions) subscription.end();
    await this.#publisher.close();
    await this.#stopped;
  }

  async #begin(subscription: DirectorySubscription, options: SubscribeOptions): Promise<void> {
    const { from = "now", until, windowMs } = options;
    try {
      if (from === "latest") return await this.#latest.begin(subscription, until === "now");
      const selection = new StoredSelection(this.#records, subscription, options);
      const follower = this.#follow();
      const start = startPosition(from);
      if (start !== undefined && this.#records.settled !== undefined && await follower.catchUp()) {
        if (!this.#subscriptions.has(subscription)) return;
        const arrived = await selection.selectArrived();
        if (arrived !== undefined) return subscription.begin(arrived);
      }
      // Request the listing before awaiting the start. The start needs a listing, too, and both then share one.
      const listing = from === "now" && windowMs === undefined ? undefined : follower.list();
      const [, listed] = await Promise.all([this.#started, listing]);
      if (isTurnOver()) await yieldToEventLoop();
      if (!this.#subscriptions.has(subscription)) return;
      subscription.begin(
        listed === undefined
          ? { late: [], rest: [], settled: this.#records.settled, isListed: false }
          : await selection.select(listed),
      );
    } catch (error) {
      subscription.fail(error);
    }
  }

  /** Returns the follower of the directory, which runs while there are subscriptions. */
  #follow(): DirectoryFollower {
    if (this.#follower !== undefined) return this.#follower;
    const follower = new DirectoryFollower(this.#records.path, {
      arrived: (name) => this.#arrived(name),
      settled: (moment) => {
        this.#records.settledBefore(moment);
        this.#latest.settled(moment);
        for (const subscription of this.#subscriptions) subscription.settledBefore(moment);
      },
      wereThere: (names, since) => this.#records.wereThere(names, since),
      overtaken: (name) => this.#latest.overtaken(name),
      missed: (name) => {
        this.#records.missed(name);
        this.#log(name, (subscription, position, turn) => subscription.missed(position, name, turn));
      },
      failed: (error) => {
        this.#unfollow();
        for (const subscription of this.#subscriptions) subscription.fail(error);
      },
    });
    this.#follower = follower;
    this.#dueSchedule ??= new DueSchedule(this.#records.path);
    this.#started = follower.start().then(() => {
      if (this.#follower === follower) this.#records.begin();
    }, (error) => {
      if (this.#follower === follower) this.#follower = undefined;
      throw error;
    });
    // A subscription from the latest events only waits for a listing, which fails, too.
    this.#started.catch(() => {});
    return follower;
  }

  #arrived(name: string): void {
    this.#records.add(name);
    this.#latest.arrived(name);
    this.#log(name, (subscription, position, turn) => subscription.arrived(position, turn));
  }

  /** Adds an event to the log, and notifies each subscription with a matching filter. */
  #log(
    name: string,
    tell: (subscription: DirectorySubscription, position: number, turn: Promise<void> | undefined) => void,
  ): void {
    const matching = this.#matching.match(topicOfName(name));
    if (matching.size === 0) return;
    const position = this.#records.log.push(name);
    notifyInTurns(matching, (subscription, turn) => tell(subscription, position, turn));
    this.#records.log.trim(this.#subscriptions);
  }

  #detach(subscription: DirectorySubscription, filters: readonly string[]): void {
    this.#subscriptions.delete(subscription);
    this.#forgetFilters(subscription, filters);
    if (this.#subscriptions.size > 0) return;
    if (this.#follower !== undefined) this.#stopped = Promise.all([this.#stopped, this.#follower.stop()]);
    this.#unfollow();
    this.#records.log.clear();
  }

  /** Forgets the records that are only complete while the follower runs. */
  #unfollow(): void {
    this.#follower = undefined;
    this.#stopped = Promise.all([this.#stopped, this.#dueSchedule?.close()]);
    this.#dueSchedule = undefined;
    this.#records.clear();
    this.#latest = this.#newLatest();
  }

  #newLatest(): LatestEvents {
    return new LatestEvents(this.#records, () => this.#follow());
  }

  /** Removes the filters of an ended subscription. There may be 10,000 of them, so the event loop has its turns. */
  async #forgetFilters(subscription: DirectorySubscription, filters: readonly string[]): Promise<void> {
    for (const filter of filters) {
      this.#matching.delete(filter, subscription);
      if (isTurnOver()) await yieldToEventLoop();
    }
  }
}

/** Refuses a position that is not one in a directory. */
function checkPosition(position: Position | undefined): void {
  if (position === undefined) return;
  const { after, seen, gone, settled } = position;
  if (settled !== undefined && Number.isNaN(millisecondsOf(settled.time))) {
    throw new BusError(`cannot resume at ${JSON.stringify(settled.time)}: it is not a time`);
  }
  for (const id of [after?.id, gone?.id, settled?.last, ...seen.map(({ id }) => id)]) {
    if (id === undefined || parseName(id) !== undefined) continue;
    throw new BusError(
      `${JSON.stringify(id)} is not the id of an event in a directory: ` +
        "such an id looks like 2026-05-08T12:34:56,123456789+00:00_color",
    );
  }
}
