/**
 * The events and the jobs that an application receives: in a loop, in a handler, and in a listener.
 *
 * @module
 */
import type { BusError } from "../../platform/errors/bus_error.ts";
import { checkOptions, MILLISECONDS, type OptionRules, TEXT } from "../../platform/runtime/options.ts";
import { readLossyText } from "../event/charset.ts";
import type { EventHeaders, EventParts } from "../event/event.ts";
import { PUBLISHED_BY } from "../event/headers.ts";
import { topicToTypeAndId, type TypeAndId } from "../event/topic.ts";
import type { RawJob, RetryOptions } from "../work/job.ts";
import { decodeValue } from "./values.ts";

/**
 * An event of a bus.
 *
 * @typeParam Detail type of the value
 */
export interface BusEvent<Detail = unknown> {
  /** Id of the event, which is unique within its bus. A server of the basic protocol reports none. */
  readonly id: string;
  /** Time of publication: ISO 8601, UTC, nanoseconds. A server of the basic protocol reports none. */
  readonly time: string;
  /** Topic of the event, where an id may be percent-encoded: `room:Living%20Room`. */
  readonly topic: string;
  /** Type and id as the application published them: `{ type: "room", id: "Living Room" }`. */
  readonly name: TypeAndId;
  /** The type in `name`. Comparing it narrows an event of several types. */
  readonly type: string;
  /**
   * The value, which is not checked: JSON, or else a string. A `content-type` other than JSON makes any text a string.
   * It is `null` for bytes that are not text.
   */
  readonly detail: Detail;
  /** The stored bytes. Subscribers share them, so none may change them. */
  readonly payload: Uint8Array;
  /** Headers of the event, by names in lower case, such as `content-type`. */
  readonly headers: EventHeaders;
  /** The user who published the event, if a server with tokens has received it. No client can set it. */
  readonly publisher: string | undefined;
  /** Decodes the payload in the charset of its `content-type`, or else as UTF-8. Invalid bytes become U+FFFD. */
  text(): string;
  /**
   * Records that the event has been handled, where its subscription has a cursor.
   *
   * @throws {BusError} If the cursor cannot be written, or the subscription has been cancelled.
   */
  ack(): Promise<void>;
}

/**
 * An event that this worker handles for its group. No other worker of the group has it meanwhile.
 *
 * A job takes one answer: `ack`, `retry`, `fail` or `release`. A handler need not give one, since returning
 * acknowledges the job, and throwing retries it. An answer rejects with a {@linkcode BusError} if the job has had
 * another one, or is not this worker's any more.
 *
 * @typeParam Detail type of the value
 */
export interface Job<Detail = unknown> extends BusEvent<Detail> {
  /** Name of the group. */
  readonly group: string;
  /** Number of this attempt, from 1 on. Attempts that were released do not count. */
  readonly attempt: number;
  /**
   * Aborted when the handler should stop, so pass it on to `fetch` and other long calls. The reason is a
   * {@linkcode JobCancelledError} if an operator has cancelled the job. It is another {@linkcode BusError} after
   * `timeoutMs` or `closeTimeoutMs`, or if the worker has lost the job with its connection.
   */
  readonly signal: AbortSignal;
  /** Records that the job is done. No worker of the group receives it again. */
  ack(): Promise<void>;
  /** Records that this attempt has failed. The job waits for the next one, or is dead after the last. */
  retry(options?: RetryOptions): Promise<void>;
  /**
   * Records that no attempt can succeed. The job is dead: it waits for an operator, who can retry or drop it.
   *
   * @param reason an explanation for the operator, who sees its last 4000 characters
   */
  fail(reason?: string): Promise<void>;
  /** Gives the job back without counting the attempt. */
  release(options?: RetryOptions): Promise<void>;
  /** Restarts the acknowledgement timeout of NATS. Elsewhere, a worker keeps its job for as long as it lives. */
  extend(): Promise<void>;
  /**
   * Adds text to the output of this attempt, which `ollie jobs logs` prints. The group keeps the last 65,536
   * characters. NATS keeps none.
   *
   * @param text the text to append; no newline is added
   */
  log(text: string): void;
}

/** An event as a backend has it. It has a `detail` if its payload has arrived as a value. */
export interface SourceEvent extends EventParts {
  readonly detail?: unknown;
  ack?(): Promise<void>;
}

/** An event with its name and its value. These are properties, so that a log or a copy of the event has them. */
export class TypedEvent implements BusEvent {
  readonly id: string;
  readonly time: string;
  readonly topic: string;
  readonly name: TypeAndId;
  readonly type: string;
  readonly detail: unknown;
  readonly headers: EventHeaders;
  readonly publisher: string | undefined;
  readonly #source: SourceEvent;

  constructor(source: SourceEvent) {
    this.#source = source;
    this.id = source.id;
    this.time = source.time;
    this.topic = source.topic;
    this.name = topicToTypeAndId(source.topic);
    this.type = this.name.type;
    this.detail = "detail" in source ? source.detail : decodeValue(source);
    this.headers = source.headers ?? {};
    this.publisher = this.headers[PUBLISHED_BY];
  }

  get payload(): Uint8Array {
    return this.#source.payload;
  }

  text(): string {
    return readLossyText(this.payload, this.headers);
  }

  async ack(): Promise<void> {
    await this.#source.ack?.();
  }
}

const RETRY_RULES: OptionRules<RetryOptions> = { delayMs: MILLISECONDS, reason: TEXT };

/** A job as its handler sees it. */
export class TypedJob extends TypedEvent implements Job {
  readonly group: string;
  readonly attempt: number;
  readonly signal: AbortSignal;
  readonly #job: RawJob;

  constructor(job: RawJob, signal: AbortSignal = job.signal) {
    super(job);
    this.#job = job;
    this.group = job.group;
    this.attempt = job.attempt;
    this.signal = signal;
  }

  retry(options: RetryOptions = {}): Promise<void> {
    checkOptions("retry a job", options, RETRY_RULES);
    return this.#job.retry(options);
  }

  fail(reason?: string): Promise<void> {
    checkOptions("fail a job", { reason }, RETRY_RULES);
    return this.#job.fail(reason);
  }

  release(options: RetryOptions = {}): Promise<void> {
    checkOptions("release a job", options, RETRY_RULES);
    return this.#job.release(options);
  }

  extend(): Promise<void> {
    return this.#job.extend();
  }

  log(text: string): void {
    this.#job.log(String(text));
  }
}

/**
 * An event as a listener receives it, from a `Spoke` or a `State`. It has the members of a {@linkcode BusEvent}, but
 * its `type` is the one that the listener was added for.
 *
 * @typeParam Detail type of the value
 *
 * @example
 * ```ts
 * import type { SpokeEvent } from "@ollie/ollie/spoke";
 *
 * function show({ topic, time, detail }: SpokeEvent<{ text: string }>): void {
 *   console.log(`${time} ${topic}: ${detail.text}`);
 * }
 * ```
 */
export class SpokeEvent<Detail = unknown> extends CustomEvent<Detail> {
  /** {@linkcode BusEvent.id}. */
  readonly id: string;
  /** {@linkcode BusEvent.time}. */
  readonly time: string;
  /** {@linkcode BusEvent.topic}. */
  readonly topic: string;
  /** {@linkcode BusEvent.name}. */
  readonly name: TypeAndId;
  /** {@linkcode BusEvent.headers}. */
  readonly headers: EventHeaders;
  /** {@linkcode BusEvent.publisher}. */
  readonly publisher: string | undefined;
  readonly #event: BusEvent<Detail>;

  /**
   * Wraps an event for the listeners of a type.
   *
   * @param type name or filter of the listeners
   */
  constructor(type: string, event: BusEvent<Detail>) {
    super(type, { detail: event.detail });
    this.#event = event;
    this.id = event.id;
    this.time = event.time;
    this.topic = event.topic;
    this.name = event.name;
    this.headers = event.headers;
    this.publisher = event.publisher;
  }

  /** {@linkcode BusEvent.payload}. */
  get payload(): Uint8Array {
    return this.#event.payload;
  }

  /** {@linkcode BusEvent.text}. */
  text(): string {
    return this.#event.text();
  }
}

/** The `detail` of a `Spoke`'s status events, and of the `error` of a `State`. */
export interface SpokeStatus {
  /** A description for a person. */
  readonly reason: string;
  /** The topic or filter that the hub refused. */
  readonly topic?: string | undefined;
  /** The close code of RFC 6455 that the hub sent. */
  readonly code?: number | undefined;
  /** The error, if a filter or the renewal of a token has failed. A missing permission has the `code` `forbidden`. */
  readonly error?: BusError | undefined;
}

/** A listener, as a function or an object. */
export type SpokeListener<EventType extends Event> = ((event: EventType) => unknown) | {
  handleEvent(event: EventType): unknown;
};

/** Options of `addEventListener`. The types of Node have no name for them. */
export type ListenerOptions = Parameters<EventTarget["addEventListener"]>[2];
