/**
 * Publishes the delayed events of a directory that are due.
 *
 * One rename moves an event from `later/` into `events/`. So exactly one process publishes it, and a kill at any moment
 * neither loses nor repeats it. The event is dated when it is published, as any other. So no subscriber that resumes
 * can miss it, however late it is.
 *
 * @module
 */
import type { PublishOptions } from "../../../core/bus/bus.ts";
import type { DelayedEvent } from "../../../core/bus/delayed.ts";
import { encodeTopic } from "../../../core/event/topic.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { errorMessage, warn } from "../../../platform/runtime/errors.ts";
import {
  type Clock,
  formatTime,
  MAX_SKEW_MS,
  parseEpochMs,
  systemClock,
  type Timer,
} from "../../../platform/time/clock.ts";
import { EventFiles } from "../event_files.ts";
import { MTIME_GRANULARITY_MS } from "../layout.ts";
import { formatName } from "../name.ts";
import { findOrigin } from "../publish/event_writer.ts";
import { DirectoryPublisher } from "../publish/publisher.ts";
import { DirectoryDelayedEvents } from "./delayed_events.ts";

/** Number of failures after which a call publishes no more. Most have the same reason, such as a full disk. */
const MAX_FAILURES = 100;

/** Number of events that share their syncs. */
const SYNC_BATCH_SIZE = 100;

/** Callbacks of a {@linkcode DuePublisher}. */
export interface DueListener {
  /** An event has been published. Receives its id. */
  readonly onPublished?: (id: string) => void;
  /** An event is due, but cannot be published now. */
  readonly onFailure?: (error: unknown) => void;
}

/** Publishes the delayed events of one directory. */
export class DuePublisher extends DirectoryPublisher {
  /** The delayed events. */
  readonly delayed: DirectoryDelayedEvents;
  readonly #files: EventFiles;
  readonly #listener: DueListener;
  readonly #clock: Clock;

  /** @param listener receives the results */
  constructor(busPath: string, listener: DueListener = {}, clock: Clock = systemClock) {
    super(busPath, { clock });
    this.#clock = clock;
    this.delayed = new DirectoryDelayedEvents(busPath, clock);
    this.#files = new EventFiles(this.delayed.path);
    this.#listener = listener;
  }

  /**
   * Publishes the events that are due. Yields to the event loop after each time slice.
   *
   * @param events They must be in order. The call removes those that it has tried to publish, and moves a recurring one
   * to its next time.
   * @param isCancelled whether to stop early
   * @returns whether each event that is due has been published, by this process or another
   */
  async publishDue(events: DelayedEvent[], isCancelled: () => boolean = () => false): Promise<boolean> {
    const recurring: DelayedEvent[] = [];
    let failures = 0;
    const publish = async (event: DelayedEvent) => {
      try {
        if (event.cron === undefined) return await this.#publishDelayed(event.id);
        const time = await this.#publishOccurrence(event.id);
        if (time !== undefined) recurring.push({ ...event, time });
      } catch (error) {
        failures++;
        this.#listener.onFailure?.(this.wrapError(error));
      }
    };
    const inFlight: Promise<void>[] = [];
    let attempted = 0;
    for (; attempted < events.length && failures < MAX_FAILURES && !isCancelled(); attempted++) {
      const event = events[attempted];
      if (event.time > formatTime(this.#clock())) break;
      inFlight.push(publish(event));
      // An occurrence takes several steps, so a later event would overtake it.
      if (event.cron !== undefined || inFlight.length === SYNC_BATCH_SIZE) await Promise.all(inFlight.splice(0));
      if (isTimeSliceOver()) await yieldToEventLoop();
    }
    await Promise.all(inFlight);
    events.splice(0, attempted);
    for (const event of recurring) events.splice(events.findLastIndex(({ time }) => time <= event.time) + 1, 0, event);
    return failures === 0;
  }

  async #publishDelayed(name: string): Promise<void> {
    const resolvePayloadPath = () => {
      // Another user may have replaced the directory with a symbolic link since the listing.
      this.delayed.statDirectory();
      return `${this.delayed.path}/events/${name}`;
    };
    if (!isFile(resolvePayloadPath())) return;
    const options = this.#files.readSidecars(name);
    if (options.headers === undefined) ignoreNotFound(() => this.delayed.checkHeadersReadable(name));
    // The rest of the name stays as it is: a script may have written any topic.
    if (await this.#publishFile(resolvePayloadPath, name.slice(name.indexOf("_") + 1), options)) {
      this.delayed.removeSidecars(name);
    }
  }

  /** Returns when the next occurrence is due; `undefined` if the event has been cancelled. */
  #publishOccurrence(id: string): Promise<string | undefined> {
    return this.delayed.recurring.advance(id, async ({ resolvePayloadPath, topic, ...options }) => {
      await this.#publishFile(resolvePayloadPath, encodeTopic(topic), options);
    });
  }

  /** Moves a file into `events/`. Returns `false` if another process has published or cancelled it. */
  async #publishFile(
    resolvePayloadPath: () => string,
    encodedTopic: string,
    { via, headers }: PublishOptions,
  ): Promise<boolean> {
    const nextName = () => formatName(this.nextTimeNs(), "", findOrigin({ via, headers })) + encodedTopic;
    const names = { next: () => ({ value: nextName() }) };
    try {
      await this.writer.write({
        payload: resolvePayloadPath,
        via,
        headers,
        names,
        onRenamed: (name) => this.#listener.onPublished?.(name),
      });
      return true;
    } catch (error) {
      if (error instanceof Deno.errors.NotFound && !isFile(resolvePayloadPath())) return false;
      throw error;
    }
  }
}

function isFile(path: string): boolean {
  return ignoreNotFound(() => Deno.lstatSync(path))?.isFile === true;
}

/** Interval between polls of the directory, in milliseconds. */
const POLL_INTERVAL_MS = 1000;

/**
 * Pause after a listing for each of its events, in milliseconds. It keeps listings to a small share of the CPU. The
 * duration of a listing would not do: that includes all other work of a busy process.
 */
const LISTING_PAUSE_MS = { delayed: 0.2, recurring: 5 };

/** Time until events that could not be published are tried again, in milliseconds. */
const RETRY_DELAY_MS = 5000;

/**
 * Publishes the delayed events of a directory for as long as a process runs.
 *
 * A timer waits for the next event that is due. Other processes may add earlier ones. A watch would report them at
 * once, but it takes one of the 128 inotify instances that Linux allows each user. So the scheduler polls the
 * modification time of the directory once a second, which takes some microseconds.
 */
export class DueScheduler implements AsyncDisposable {
  readonly #publisher: DuePublisher;
  /** The delayed events that the last listing showed, in order. */
  #events: DelayedEvent[] = [];
  /**
   * Latest modification time of the directories at the last listing, in milliseconds since 1970; `undefined` if a later
   * change may have the same time.
   */
  #listedMtime: number | undefined;
  /** When the directory may be listed again, on the clock of `performance.now()`. */
  #nextListingAt = -Infinity;
  /** Time of the last poll, in milliseconds since 1970. */
  #polledAt = 0;
  /** The failures of the last listing, which have been reported. */
  #warnings = new Set<string>();
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #isClosed = false;

  /**
   * @param busPath the directory of the bus, which may be missing
   * @param listener receives the results
   */
  constructor(busPath: string, listener: DueListener = {}) {
    this.#publisher = new DuePublisher(busPath, listener);
    this.poll();
  }

  /** Polls immediately. Call it when this process has added one. */
  poll(): void {
    if (this.#isClosed || this.#running !== undefined) return;
    clearTimeout(this.#timer);
    this.#running = this.#run().finally(() => {
      this.#running = undefined;
      if (!this.#isClosed) this.#timer = setTimeout(() => this.poll(), this.#computePollDelay());
    });
  }

  /** Stops publishing. Events that are due stay for other processes. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    await this.#running;
    await this.#publisher.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #run(): Promise<void> {
    try {
      await this.#listIfChanged();
      if (await this.#publisher.publishDue(this.#events, () => this.#isClosed)) return;
    } catch {
      // The directory cannot be read. Subscribers to the bus get an error about that, so nothing is reported here.
    }
    this.#listedMtime = undefined;
    this.#nextListingAt = performance.now() + RETRY_DELAY_MS;
  }

  /** Lists the events if there may be new ones. */
  async #listIfChanged(): Promise<void> {
    const { delayed } = this.#publisher;
    const mtimes = [delayed.statDirectory(), delayed.recurring.statDirectory()].flatMap((info) =>
      info?.mtime?.getTime() ?? []
    );
    const latestMtime = mtimes.length === 0 ? undefined : Math.max(...mtimes);
    if (latestMtime === undefined) this.#events = [];
    // The times of the recurring events come from a clock that has been set back since.
    if (this.#polledAt - Date.now() > MAX_SKEW_MS) this.#listedMtime = undefined;
    this.#polledAt = Date.now();
    if (latestMtime === undefined || latestMtime === this.#listedMtime || performance.now() < this.#nextListingAt) {
      return;
    }
    this.#listedMtime = Math.abs(Date.now() - latestMtime) > MTIME_GRANULARITY_MS ? latestMtime : undefined;
    const warnings = new Set<string>();
    this.#events = await delayed.list((error) => {
      // The next listing may be able to read the event.
      this.#listedMtime = undefined;
      // A private event is for its owner's processes to publish.
      if (error instanceof Error && error.cause instanceof Deno.errors.PermissionDenied) return;
      warnings.add(errorMessage(error));
    });
    for (const message of warnings.difference(this.#warnings)) warn({ message });
    this.#warnings = warnings;
    this.#nextListingAt = performance.now();
    for (const { cron } of this.#events) {
      this.#nextListingAt += LISTING_PAUSE_MS[cron === undefined ? "delayed" : "recurring"];
    }
  }

  /** Returns the time until the next event is due, or until the next poll, in milliseconds. */
  #computePollDelay(): number {
    const [next] = this.#events;
    const dueInMs = next === undefined ? Infinity : parseEpochMs(next.time) + 1 - Date.now();
    return Math.max(0, Math.min(POLL_INTERVAL_MS, dueInMs));
  }
}
