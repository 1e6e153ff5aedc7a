/**
 * A directory as a bus: events are files, and no server needs to run.
 *
 * ```
 * DIR/tmp/      events being written
 * DIR/events/   published events: <time>_<topic>
 * DIR/index/    the order in which the events arrived; it can be removed at any time
 * DIR/pruned    the last events that prune has removed
 * DIR/id        the identity of the bus
 * DIR/via/      the buses that an event has been on, if a link has copied it
 * DIR/headers/  the headers of an event, if it has some
 * DIR/keys/     the deduplication ids of the last minutes; `deliveries/` has those that last for days
 * DIR/later/    the delayed and the recurring events
 * DIR/work/     the work groups
 * DIR/cursors/  the paths of the subscribers' cursors
 * ```
 *
 * The layout and the names are those of the shell pair `inotify-pub` and `inotify-sub`. Each side receives the events
 * of the other. The directory is the queue: a subscription is a position in it. So a slow reader drops nothing, and
 * costs only a number. A payload is read when the subscriber asks for the event.
 *
 * @module
 */
import { AbstractBus } from "../../bus/abstract_bus.ts";
import type { Published, PublishOptions, SubscribeOptions, Subscription } from "../../bus/bus.ts";
import { type Capabilities, FILE_CAPABILITIES } from "../../bus/capabilities.ts";
import type { BusSummary, EventCatalog } from "../../bus/catalog.ts";
import type { DelayedEvents } from "../../bus/delayed.ts";
import type { LogQuery } from "../../bus/subscription/log.ts";
import { LogSubscription } from "../../bus/subscription/log_subscription.ts";
import { BusError } from "../../errors/bus_error.ts";
import { toErrorCode } from "../../errors/error_code.ts";
import { BusEvent, type EventParts } from "../../event/event.ts";
import { checkedPayload } from "../../event/payload.ts";
import { checkTopic } from "../../event/topic.ts";
import { followOwnLink } from "../../files/own_link.ts";
import { unlessMissing } from "../../files/paths.ts";
import { reasonOf } from "../../runtime/errors.ts";
import type { EventTable } from "../../store/event_table.ts";
import { type LoadEvent, TableLog } from "../../store/log.ts";
import { type Offset, parsePosition } from "../../store/position.ts";
import { SharedEvents } from "../../store/shared_events.ts";
import type { Clock } from "../../time/clock.ts";
import { StoredGroups } from "../../work/groups.ts";
import type { Jobs, WorkGroups, WorkOptions } from "../../work/work.ts";
import { Workers } from "../../work/workers.ts";
import { type Ask, DirectoryCatalog } from "./catalog.ts";
import { DueSchedule } from "./delayed/due_publisher.ts";
import { EventFiles } from "./event_files.ts";
import { directoryIdentity } from "./identity.ts";
import type { EventIndex } from "./index/event_index.ts";
import { indexInMemory, openPrivateIndex, openSharedIndex, trySharedIndex } from "./index/open.ts";
import { recordCursor } from "./known_cursors.ts";
import { checkPart } from "./layout.ts";
import { FILE_NAMES, isEventName } from "./name.ts";
import { CompletePublisher } from "./publish/complete_publisher.ts";
import { DirectoryReader } from "./reader.ts";
import { DirectoryHost } from "./work/directory_host.ts";

/** Options of a {@linkcode DirectoryBus}. */
export interface DirectoryBusOptions {
  /** Returns the time. `@default {systemClock}` */
  readonly clock?: Clock;
  /** The default of the option `sync`, of each event and each worker. `@default {true}` */
  readonly sync?: boolean;
  /**
   * Receives the progress while the index is brought up to date, which takes seconds in a large directory.
   *
   * @param doing the phase
   * @param done number of files that it has handled
   * @param total number of its files, if known
   */
  readonly onProgress?: (doing: "listing" | "indexing", done: number, total: number | undefined) => void;
}

/** A subscription that is not ready yet. */
interface Beginning {
  /** The first event that the bus has published meanwhile. The subscriber expects that one, too. */
  firstPublished: string | undefined;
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
  readonly #host: DirectoryHost;
  readonly #workers: Workers;
  readonly #path: string;
  readonly #sync: boolean | undefined;
  readonly #onProgress: DirectoryBusOptions["onProgress"];
  readonly #subscriptions = new Set<LogSubscription<Offset>>();
  readonly #beginnings = new Set<Beginning>();
  /** Reads through the shared index, or through one in memory if this process cannot use that. */
  readonly #reader: DirectoryReader;
  /** Reads through an index in memory while the shared one has stalled. */
  readonly #fallback: DirectoryReader;
  /** The readers with private indexes, by the queries of their subscriptions. */
  readonly #privateReaders = new Map<LogQuery, DirectoryReader>();
  #identity: string | undefined;
  #hasExisted = false;
  #dueSchedule: DueSchedule | undefined;
  #stopped: Promise<unknown> = Promise.resolve();

  /**
   * Creates no files yet. The first published event creates them.
   *
   * @param path the directory, which may be missing
   * @param options options of the bus
   */
  constructor(path: string, options: DirectoryBusOptions = {}) {
    super();
    this.#path = path;
    this.#sync = options.sync;
    this.#onProgress = options.onProgress;
    this.#reader = this.#newReader(async () => await trySharedIndex(path) ?? indexInMemory(path));
    this.#fallback = this.#newReader(() => Promise.resolve(indexInMemory(path)));
    this.#files = new EventFiles(path, (...read) => this.#reader.follower.index?.cache(...read));
    this.#events = new SharedEvents((row) => this.#files.read(row.id, row));
    this.catalog = new DirectoryCatalog(path, this.#files, this.#ask);
    this.#publisher = new CompletePublisher(path, {
      clock: options.clock,
      sync: options.sync,
      onRenamed: (event) => this.#reportOwnEvent(event),
    });
    this.later = this.#publisher.delayed;
    const isStalled = () => this.#reader.follower.stall !== undefined;
    this.#host = new DirectoryHost({
      path,
      isStalled,
      follower: () => (isStalled() ? this.#fallback : this.#reader).follower,
      update: () => this.#ask((index) => index),
      read: (name) => this.#files.read(name),
      publish: (topic, payload, options) => this.publish(topic, payload, options),
      subscribe: (filters, options) => this.#subscribe(filters, options, ({ id }) => this.#files.readHead(id)),
    });
    this.#workers = new Workers(this.#host);
    this.groups = new StoredGroups(this.#host);
  }

  /** All but `select`. */
  override get capabilities(): Capabilities {
    return FILE_CAPABILITIES;
  }

  /**
   * Publishes one event. It resolves when the event would survive a power cut. Concurrent calls share their syncs.
   *
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {TypeError} If the payload is neither a string nor a `Uint8Array`.
   * @throws {RefusedEventError} If the payload is longer than 10 MiB, or the headers or the time are not valid.
   * @throws {BusError} If the event cannot be written. Then no part of it is left.
   */
  override async publish(topic: string, payload: Uint8Array | string, options?: PublishOptions): Promise<Published> {
    return await this.#submit("publish", topic, payload, options);
  }

  /** Publishes one event of a series that must stop at its first error. It throws at once if it refuses the event. */
  enqueue(topic: string, payload: Uint8Array | string, options?: PublishOptions): Promise<Published> {
    return this.#submit("enqueue", topic, payload, options);
  }

  #submit(how: "publish" | "enqueue", topic: string, payload: Uint8Array | string, options?: PublishOptions) {
    checkTopic(topic);
    const bytes = checkedPayload(topic, payload);
    // The caller may change its bytes before they are written.
    const publishing = this.#publisher[how](topic, bytes === payload ? new Uint8Array(bytes) : bytes, options);
    const isDelayed = options?.due !== undefined || options?.cron !== undefined;
    return isDelayed ? publishing.finally(() => this.#dueSchedule?.look()) : publishing;
  }

  #reportOwnEvent(event: EventParts): void {
    this.#reader.follower.published(new BusEvent(event));
    for (const beginning of this.#beginnings) beginning.firstPublished ??= event.id;
  }

  /** Subscribes as any bus does, and records the path of a cursor for `ollie stat`. */
  override subscribe(filter: string | readonly string[], options: SubscribeOptions = {}): Subscription {
    const subscription = super.subscribe(filter, options);
    const { cursor } = options;
    // A failure reaches next(), too.
    if (typeof cursor === "string") subscription.ready.then(() => recordCursor(this.#path, cursor), () => {});
    return subscription;
  }

  /**
   * Subscribes. Live events come in order of arrival, so one may be dated before another that was delivered already.
   * Stored events come by date, unless the subscription is `resumable` or begins after an event.
   *
   * @throws {BusError} If `from` is not a position in a directory.
   */
  protected override subscribeTo(
    filters: readonly string[],
    options: SubscribeOptions,
    cursor?: SubscribeOptions["cursor"],
  ): Subscription {
    return this.#subscribe(filters, { ...options, cursor }, (row) => {
      const own = this.#reader.follower.findOwnEvent(row.id);
      // A single subscription reads each event only once.
      return own ?? (this.#subscriptions.size > 1 ? this.#events.load(row) : this.#files.read(row.id, row));
    });
  }

  /** Adds a worker to a work group. The directory is created if it is missing. */
  protected override workOn(group: string, filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    return this.#workers.work(group, filters, {
      worker: `process ${Deno.pid}`,
      ...options,
      sync: options.sync ?? this.#sync,
    });
  }

  #subscribe(filters: readonly string[], options: SubscribeOptions, load: LoadEvent): Subscription {
    const { from, signal } = options;
    if (typeof from === "object" && "after" in from && !isEventName(from.after)) parsePosition(from.after, FILE_NAMES);
    const beginning: Beginning = { firstPublished: undefined };
    this.#beginnings.add(beginning);
    this.#dueSchedule ??= new DueSchedule(this.#path);
    const subscription: LogSubscription<Offset> = new LogSubscription({
      filters,
      options,
      open: async (query) => {
        const reader = await this.#chooseReader(query, options);
        const findFirstLive = (index: EventTable) => index.findSeq(beginning.firstPublished ?? "");
        return new TableLog(query, { reader, load, isResumable: options.resumable === true, findFirstLive });
      },
      onEnd: (query) => this.#detach(subscription, query),
    });
    this.#subscriptions.add(subscription);
    subscription.ready.catch(() => {}).then(() => this.#beginnings.delete(beginning));
    if (signal?.aborted) subscription.end();
    return subscription;
  }

  /** Chooses the index of a subscription, and brings it up to date. */
  async #chooseReader(query: LogQuery, { cursor, resumable }: SubscribeOptions): Promise<DirectoryReader> {
    const { from, isLive, signal } = query;
    const resumes = typeof from === "object" && "after" in from;
    const needsUpdate = !isLive || (resumes ? isEventName(from.after) : from !== "now");
    const reader = typeof cursor === "string" ? this.#cursorReader(cursor, query) : this.#reader;
    await reader.add(query, needsUpdate);
    // A subscription without a position does not need the shared sequence numbers, so it need not wait for them.
    const hasPosition = cursor !== undefined || resumes || (resumable && isLive);
    if (reader.follower.stall === undefined || hasPosition || signal.aborted) return reader;
    reader.delete(query);
    await this.#fallback.add(query, needsUpdate);
    return this.#fallback;
  }

  /** Returns a reader whose positions outlast this process. Without the shared index, it has one beside the cursor. */
  #cursorReader(cursor: string, query: LogQuery): DirectoryReader {
    const directory = `${followOwnLink(cursor)}.index`;
    const isPrivate = unlessMissing(() => Deno.lstatSync(directory)) !== undefined;
    if (!isPrivate && this.#reader.follower.index?.database.directory !== undefined) return this.#reader;
    const reader = this.#newReader(async () =>
      (isPrivate ? undefined : await openSharedIndex(this.#path)) ?? await openPrivateIndex(this.#path, directory)
    );
    this.#privateReaders.set(query, reader);
    return reader;
  }

  #newReader(open: () => Promise<EventIndex>): DirectoryReader {
    return new DirectoryReader(this.#path, { open, onProgress: this.#onProgress });
  }

  readonly #ask: Ask = async (question) => {
    const answer = await this.#reader.ask(question);
    if (this.#reader.follower.stall === undefined) return answer;
    return await this.#fallback.ask(question);
  };

  /**
   * Counts the stored events by topic, as `ollie topics` does.
   *
   * @throws {BusError} If the directory cannot be read.
   */
  summary(): Promise<BusSummary> {
    return this.#ask((index) => index?.summary() ?? { topics: [], pruned: undefined });
  }

  /**
   * Returns the identity, which a file in the directory holds. It is created if it is missing.
   *
   * @throws {BusError} If the file cannot be read or written.
   */
  // deno-lint-ignore require-await -- so that an error becomes a rejection
  override async identity(): Promise<string> {
    return this.#identity ??= directoryIdentity(this.#path);
  }

  /** Checks that `events/` is there. It may be missing until a ping has found it, since the first event creates it. */
  // deno-lint-ignore require-await -- so that an error becomes a rejection
  override async ping(): Promise<void> {
    try {
      checkPart(this.#path, "events");
      this.#hasExisted = true;
    } catch (error) {
      const isMissing = error instanceof Deno.errors.NotFound;
      if (isMissing && !this.#hasExisted) return;
      const reason = isMissing ? "its directory is gone; restore it, or publish an event" : reasonOf(error, this.#path);
      throw new BusError(toErrorCode(error), `cannot use ${this.#path}: ${reason}`, { cause: error });
    }
  }

  /** Cancels all subscriptions. Published events stay. */
  protected override async closeBackend(): Promise<void> {
    await this.#workers.close();
    await this.#host.close();
    for (const subscription of this.#subscriptions) subscription.end();
    await this.#publisher.close();
    await Promise.all([this.#stopped, this.#reader.follower.close(), this.#fallback.follower.close()]);
  }

  #detach(subscription: LogSubscription<Offset>, query: LogQuery): void {
    this.#subscriptions.delete(subscription);
    const own = this.#privateReaders.get(query);
    this.#privateReaders.delete(query);
    for (const reader of [this.#reader, this.#fallback, own]) reader?.delete(query);
    const closing: unknown[] = own === undefined ? [this.#stopped] : [this.#stopped, own.follower.close()];
    if (this.#subscriptions.size === 0) {
      closing.push(this.#dueSchedule?.close());
      this.#dueSchedule = undefined;
    }
    if (closing.length > 1) this.#stopped = Promise.all(closing).then(() => {});
  }
}
