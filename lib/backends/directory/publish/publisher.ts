/**
 * Publishes into a directory. A program that only publishes loads nothing else of the bus.
 *
 * @module
 */
import type { Published, Publisher, RawPublishOptions } from "../../../core/bus/bus.ts";
import type { QueueOptions } from "../../../core/bus/publish/batch.ts";
import { correctCharset } from "../../../core/event/charset.ts";
import type { EventParts } from "../../../core/event/event.ts";
import { toPayloadBytes } from "../../../core/event/payload.ts";
import { checkTopic } from "../../../core/event/topic.ts";
import { BusError, locateText, wrapError } from "../../../platform/errors/bus_error.ts";
import { PinnedPath } from "../../../platform/files/pinned_path.ts";
import { errorReason } from "../../../platform/runtime/errors.ts";
import type { Clock } from "../../../platform/time/clock.ts";
import { formatName, parseNameTime } from "../../store/event_name.ts";
import { DirectoryClock } from "../clock_steps.ts";
import { mayBeRefusedName, NO_COLONS_REASON, refusesColons } from "../layout.ts";
import { type BatchLedger, chooseSpelling, type EventFile, EventWriter } from "./event_writer.ts";

/** Options of a {@linkcode DirectoryPublisher}. */
export interface DirectoryPublisherOptions {
  /** Returns the time. If it repeats itself, the next event is dated a nanosecond later. `@default {systemClock}` */
  readonly clock?: Clock;
  /** The default of {@linkcode RawPublishOptions.sync}. `@default {true}` */
  readonly sync?: boolean;
  /** Receives each new event once it is in `events/`, in order. `stored` settles with its acknowledgement. */
  readonly onRenamed?: (event: EventParts, stored: Promise<unknown>) => void;
}

/** The parts of an event that depend on the name that it gets. */
export type FileParts = { -readonly [Name in "via" | "headers" | "entry"]?: EventFile[Name] };

/**
 * Publishes new events into one directory. Missing directories are created. {@linkcode CompletePublisher} takes the
 * other options of an event, too. A payload must not change until its event is published.
 */
export class DirectoryPublisher implements Publisher {
  protected readonly bus: PinnedPath;
  protected readonly dates: DirectoryClock;
  readonly #sync: boolean;
  protected readonly writer: EventWriter;
  readonly #onRenamed: DirectoryPublisherOptions["onRenamed"];
  readonly #pendingWrites = new Set<Promise<Published>>();

  constructor(path: string | PinnedPath, options: DirectoryPublisherOptions = {}, ledger?: BatchLedger) {
    const { clock, sync = true, onRenamed } = options;
    this.bus = PinnedPath.from(path);
    this.dates = new DirectoryClock(this.bus, clock);
    this.#sync = sync;
    this.writer = new EventWriter(this.bus, ledger);
    this.#onRenamed = onRenamed;
  }

  /**
   * Publishes one event, of any length.
   *
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {TypeError} If the payload is neither a string nor a `Uint8Array`.
   * @throws {BusError} If the event cannot be written. Then no part of it is left. This error can also mean that the
   * event was published but may not survive a power cut. The message says so.
   */
  async publish(topic: string, payload: Uint8Array | string, options?: RawPublishOptions): Promise<Published> {
    return await this.#track(this.startPublish(topic, payload, options));
  }

  enqueue(topic: string, payload: Uint8Array | string, options?: RawPublishOptions): Promise<Published> {
    return this.#track(this.startPublish(topic, payload, { ...options, isChained: true }));
  }

  /**
   * Checks an event, and begins to write it.
   *
   * @param options only `sync`, `via` and `headers` apply; the caller has checked the headers
   */
  protected startPublish(topic: string, payload: Uint8Array | string, options: QueueOptions = {}): Promise<Published> {
    checkTopic(topic);
    const corrected = { ...options, headers: correctCharset(payload, options.headers) };
    return this.write(topic, toPayloadBytes(topic, payload), corrected, () => this.generateNames(topic, options));
  }

  async #track(writing: Promise<Published>): Promise<Published> {
    this.#pendingWrites.add(writing);
    try {
      return await writing;
    } catch (error) {
      if (error instanceof BusError) throw error;
      if (mayBeRefusedName(error) && refusesColons(this.bus.path)) {
        throw wrapError(error, locateText(this.bus.name, (bus) => `cannot publish to ${bus}: ${NO_COLONS_REASON}`));
      }
      const isDenied = error instanceof Deno.errors.PermissionDenied;
      const remedy = isDenied ? "; ollie doctor checks the permissions of a bus" : "";
      throw wrapError(error, `cannot publish to ${this.bus.name}: ${errorReason(error, this.bus.path)}${remedy}`);
    } finally {
      this.#pendingWrites.delete(writing);
    }
  }

  /** Yields names with the current time. */
  protected *generateNames(topic: string, options: RawPublishOptions): Generator<string, never> {
    for (;;) yield formatName(this.dates.next(), topic, chooseSpelling(options));
  }

  /**
   * Writes an event whose options have been checked.
   *
   * @param chooseNames returns the event's names. Before it yields one, it may adapt the other parts to that name
   */
  protected write(
    topic: string,
    payload: Uint8Array,
    { sync = this.#sync, via, headers, isChained, entry }: QueueOptions & Pick<EventFile, "entry">,
    chooseNames: (parts: FileParts) => EventFile["names"],
  ): Promise<Published> {
    const file = { payload, sync, via, headers, isChained, entry };
    const onRenamed = (id: string, stored: Promise<unknown>) =>
      this.#onRenamed?.({ id, time: parseNameTime(id), topic, payload, via: file.via, headers: file.headers }, stored);
    return this.writer.write(Object.assign(file, { onRenamed, names: chooseNames(file) }));
  }

  /** Waits for the events that are being written. */
  async close(): Promise<void> {
    await Promise.allSettled(this.#pendingWrites);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
