/**
 * Publishes events on NATS, and keeps them until they are acknowledged. After a reconnect it sends them again. A stream
 * recognizes an event that it has already; without a stream, subscribers may receive it twice.
 *
 * While a cluster elects the leader of a stream, it loses some events and refuses others. So the publisher pauses until
 * the stream answers again. A new leader must not store an event whose predecessor was lost:
 *
 * - One batch is in flight at a time. After a failure it has one event, and then doubles.
 * - A replicated stream stores a batch atomically, if it allows that (NATS ADR-50).
 * - Elsewhere a leader may take over in the middle of a batch. An event that would be out of order is then rejected.
 *
 * @module
 */
import type { Published } from "../../bus/bus.ts";
import type { QueueOptions } from "../../bus/publish/in_order.ts";
import { BusError, RefusedEventError } from "../../errors/bus_error.ts";
import type { ErrorCode } from "../../errors/error_code.ts";
import { PUBLISH_TIMEOUT_MS } from "../../network/answer_timeout.ts";
import { unlessThrown } from "../../runtime/errors.ts";
import { type Clock, formatTime, increasing, systemClock } from "../../time/clock.ts";
import { CLUSTER_UNAVAILABLE, STREAM_OFFLINE } from "./cluster.ts";
import { classifyNatsError, natsReason } from "./error_reason.ts";
import { formatEventId } from "./event_id.ts";
import { appendHeaders, asHeaders, encodeHeaders, type HeaderLine, repeatableMessageId } from "./headers.ts";
import { errors, type Msg } from "./library.ts";
import { storedEvent } from "./message.ts";
import type { ServerConnection } from "./server_connection.ts";
import type { Stream } from "./stream/stream.ts";
import { randomName } from "./subject.ts";

/** Time after a timeout in which new events fail at once, in milliseconds. They have waited in the caller's queue. */
const FAIL_FAST_MS = 1000;
/** Maximum number of events in a batch, which is NATS' default limit, and the bytes at which a batch ends. */
const MAX_BATCH = 1000;
const BATCH_BYTES = 1024 * 1024;
/** Upper bound of the headers that an atomic batch adds to an event, in bytes. */
const BATCH_HEADER_BYTES = 128;
/** Time without any answer after which the stream may have no leader, in milliseconds. */
const SILENCE_MS = 1000;
/** Time between two checks of these limits, in milliseconds. */
const LOOK_MS = 250;
/** Approximate memory of a queued event besides its payload, in bytes. */
const WAITING_BYTES = 256;

/** JetStream's error code for an overloaded stream. */
const OVERLOADED = 10_167;

/** JetStream's error code for a message id whose first event waits for a quorum. */
const IN_PROCESS = 10_158;

/** The errors of a node that stops or steps down. They have no codes of their own. */
const STEPPING_DOWN = /store is closed|stream closed|^raft:/;

/** JetStream's error code for an event that is longer than the stream accepts. */
const TOO_LONG = 10_054;

/** JetStream's error codes for a subject whose last sequence is not the expected one. */
const WRONG_LAST_SEQUENCE = [10_071, 10_164];

/** A queued event. */
interface Waiting {
  /** Its number among the events of this publisher. */
  readonly token: number;
  readonly isChained: boolean;
  readonly subject: string;
  readonly headers: Uint8Array;
  readonly payload: Uint8Array;
  readonly id: string;
  readonly time: string;
  /** Whether an event of an earlier call may have the same message id. */
  readonly isRepeatable: boolean;
  /** When it was queued, as `performance.now()`. */
  readonly queuedAt: number;
  /** When it was first sent; `Infinity` until then. */
  sentAt: number;
  /** Number of times that it was sent and not refused. */
  attempts: number;
  /** Whether the leader has reported since the last attempt that it has the event. */
  isInLog: boolean;
  resolve(published: Published): void;
  reject(error: BusError): void;
}

/** The position of an event that was published. */
export interface PublishedPosition {
  /** Its number in the stream. */
  readonly sequence: number;
  /** The id of the stream. It changes if the stream is created again. */
  readonly streamId: string;
}

/** JetStream's answer to an event. */
interface Answer {
  readonly seq?: number;
  readonly duplicate?: boolean;
  readonly error?: { readonly err_code: number; readonly description: string };
}

/** Publishes on one connection. */
export class NatsPublisher {
  readonly #connection: ServerConnection;
  readonly #stream: Stream | undefined;
  readonly #maxBytes: number;
  readonly #clock: Clock;
  /** Unique name of this publisher. */
  readonly #name = randomName();
  readonly #inbox: string;
  readonly #waiting = new Map<number, Waiting>();
  /** The unsettled events of the current batch. */
  readonly #inFlight = new Set<Waiting>();
  /** The last atomic batch, until it is answered. */
  #atomic: { readonly reply: string; readonly events: readonly Waiting[] } | undefined;
  #batchLimit = MAX_BATCH;
  #batches = 0;
  /** The last event that the stream has appended. */
  #appended = { token: 0, sequence: 0 };
  #failFastUntil = 0;
  #bytes = 0;
  #count = 0;
  #timer: ReturnType<typeof setInterval> | undefined;
  #isScheduled = false;
  /** Number of checks since the stream has answered last. */
  #silentLooks = 0;
  /** Whether events wait until the stream answers. */
  #isPaused = false;
  #settled = Promise.withResolvers<void>();
  /** The last event that the stream has acknowledged. */
  #last: PublishedPosition | undefined;

  /**
   * @param connection the connection to publish on
   * @param stream the stream that acknowledges events; without one, the server's answer to the next ping does
   * @param maxBytes maximum bytes in the queue; each event counts as its payload and 256 bytes
   * @param clock returns the time
   */
  constructor(connection: ServerConnection, stream: Stream | undefined, maxBytes: number, clock: Clock = systemClock) {
    this.#connection = connection;
    this.#stream = stream;
    this.#maxBytes = maxBytes;
    this.#clock = increasing(clock);
    this.#inbox = `_INBOX.${this.#name}.`;
    if (stream !== undefined) {
      connection.nats.subscribe(`${this.#inbox}*`, {
        callback: (error, message) =>
          error === null ? this.#answered(stream, message) : this.#fail(this.#refused(error)),
      });
      this.#rejectForbidden();
    }
    connection.add({
      up: () => {
        this.#failFastUntil = 0;
        if (stream !== undefined) this.#pause(stream);
        else for (const waiting of this.#waiting.values()) this.#send(waiting);
        this.#schedule();
      },
      lost: (error) => this.#fail(error),
    });
  }

  /** The last event that the stream has acknowledged. */
  get last(): PublishedPosition | undefined {
    return this.#last;
  }

  /**
   * Publishes one event.
   *
   * @param reserved further headers of NATS or Ollie
   * @throws {RefusedEventError} If the event is longer than the server accepts.
   * @throws {BusError} If the queue is full, the event is refused, or it is not acknowledged in time.
   */
  publish(
    subject: string,
    payload: Uint8Array,
    options: QueueOptions = {},
    reserved?: readonly HeaderLine[],
  ): Promise<Published> {
    const { via, headers: own, time: originalTime, deduplicationId, isChained = false } = options;
    const { maxPayload, address } = this.#connection;
    const time = formatTime(this.#clock());
    const id = `${time}-${this.#name}`;
    const isRepeatable = this.#stream !== undefined && deduplicationId !== undefined;
    const headers = encodeHeaders(isRepeatable ? repeatableMessageId(deduplicationId) : id, {
      time: isRepeatable || originalTime !== undefined ? time : undefined,
      originalTime,
      via,
      headers: own,
    }, reserved);
    if (payload.length + headers.length > maxPayload) {
      throw new RefusedEventError(
        `the event has ${payload.length} bytes: ${address} takes at most ${maxPayload}, of which ${headers.length} are for its headers`,
      );
    }
    const bytes = payload.length + WAITING_BYTES;
    if (this.#waiting.size > 0 && this.#bytes + bytes > this.#maxBytes) {
      throw new BusError(
        "overloaded",
        `cannot publish to ${address}: the queue is full (${this.#waiting.size} events, ${this.#bytes} bytes unacknowledged); ` +
          "publish more slowly or raise maxQueueBytes",
      );
    }
    const queuedAt = performance.now();
    if (queuedAt < this.#failFastUntil) {
      throw new BusError(
        "unavailable",
        `cannot publish to ${address}: it has stopped acknowledging events; this one was not sent`,
      );
    }
    return new Promise((resolve, reject) => {
      const waiting: Waiting = {
        subject,
        headers,
        payload,
        id,
        time,
        isRepeatable,
        token: ++this.#count,
        isChained,
        queuedAt,
        sentAt: Infinity,
        attempts: 0,
        isInLog: false,
        resolve,
        reject,
      };
      this.#waiting.set(waiting.token, waiting);
      this.#bytes += bytes;
      this.#timer ??= setInterval(() => this.#look(), LOOK_MS);
      if (this.#stream === undefined && this.#connection.isUp) this.#send(waiting);
      this.#schedule();
    });
  }

  /** Resolves when the queue is empty. */
  async settled(): Promise<void> {
    if (this.#waiting.size > 0) await this.#settled.promise;
  }

  /** Rejects all queued events. */
  close(): void {
    this.#fail(
      new BusError("closed", `the bus at ${this.#connection.address} was closed before it had acknowledged the event`),
    );
  }

  /** Sends in the next microtask, so that events published together share a batch. */
  #schedule(): void {
    if (this.#isScheduled || this.#inFlight.size > 0) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      if (!this.#connection.isUp || this.#isPaused || this.#waiting.size === 0) return;
      if (this.#stream === undefined) this.#flush();
      else if (this.#inFlight.size === 0) this.#sendBatch(this.#stream);
    });
  }

  #sendBatch(stream: Stream): void {
    this.#rejectExpired(stream);
    const events = this.#takeBatch(stream);
    this.#batchLimit = Math.min(MAX_BATCH, 2 * this.#batchLimit);
    this.#silentLooks = 0;
    for (const waiting of events) this.#inFlight.add(waiting);
    if (events.length < 2 || !stream.admission.isAtomic) {
      for (const waiting of events) this.#send(waiting, `${this.#inbox}${waiting.token}`);
      return;
    }
    const id = `${this.#name}-${++this.#batches}`;
    const reply = `${this.#inbox}batch-${this.#batches}`;
    this.#atomic = { reply, events };
    for (const [at, waiting] of events.entries()) {
      const lines: HeaderLine[] = [["Nats-Batch-Id", id], ["Nats-Batch-Sequence", `${at + 1}`]];
      const isLast = at === events.length - 1;
      if (isLast) lines.push(["Nats-Batch-Commit", "1"]);
      this.#send(waiting, isLast ? reply : undefined, appendHeaders(waiting.headers, lines));
    }
  }

  #takeBatch({ admission }: Stream): Waiting[] {
    const { address, maxPayload } = this.#connection;
    const maxSize = Math.min(maxPayload, admission.maxMessageBytes) - BATCH_HEADER_BYTES;
    const events: Waiting[] = [];
    let bytes = 0;
    for (const waiting of this.#waiting.values()) {
      if (waiting.token < this.#appended.token && !waiting.isInLog) {
        this.#reject(
          waiting,
          addFate(
            waiting,
            new BusError("unknown-outcome", `${address} has acknowledged a later event, but not this one`),
          ),
        );
        continue;
      }
      const size = waiting.headers.length + waiting.payload.length;
      // An event that the stream may refuse goes alone, so that those behind it can still be held back.
      if (size > maxSize || (waiting.isChained && admission.refusesWhenFull && !admission.isAtomic)) {
        return events.length === 0 ? [waiting] : events;
      }
      bytes += size;
      if (events.push(waiting) === this.#batchLimit || bytes >= BATCH_BYTES) break;
    }
    return events;
  }

  #send(waiting: Waiting, reply?: string, headers = waiting.headers): void {
    if (!this.#waiting.has(waiting.token)) return;
    try {
      this.#connection.nats.publish(waiting.subject, waiting.payload, { headers: asHeaders(headers), reply });
      if (waiting.attempts++ === 0) waiting.sentAt = performance.now();
      waiting.isInLog = false;
    } catch (cause) {
      this.#reject(
        waiting,
        new BusError(classifyNatsError(cause), `cannot publish to ${this.#connection.address}: ${natsReason(cause)}`, {
          cause,
        }),
      );
    }
  }

  /** Abandons the current batch, and resends from its first event. */
  #retry(): void {
    this.#inFlight.clear();
    this.#batchLimit = 1;
    this.#schedule();
  }

  /** Sends no events until the stream answers. Each timeout check probes it again. */
  async #pause(stream: Stream): Promise<void> {
    this.#isPaused = true;
    const known = this.#last;
    try {
      const { last } = await stream.info();
      // The server has lost its last events, unless it has acknowledged a newer one meanwhile.
      if (this.#last === known && last < (known?.sequence ?? 0)) this.#last = undefined;
    } catch {
      return;
    }
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#retry();
  }

  /** Pings the server. Its answer acknowledges all events that were sent before. */
  async #flush(): Promise<void> {
    const last = this.#count;
    try {
      await this.#connection.nats.flush();
    } catch {
      // The events are sent again after the reconnect.
      return;
    }
    for (const [token, waiting] of this.#waiting) {
      if (token > last) return;
      if (waiting.attempts > 0) this.#settle(waiting, { id: waiting.id, time: waiting.time });
    }
  }

  /** Rejects the events that this user may not publish. They get no answer, and would hold up all others. */
  async #rejectForbidden(): Promise<void> {
    for await (const status of this.#connection.nats.status()) {
      const cause = status.type === "error" ? status.error : undefined;
      if (!(cause instanceof errors.PermissionViolationError) || cause.operation !== "publish") continue;
      const denied = this.#inFlight.values().find(({ subject }) => subject === cause.subject);
      if (denied === undefined) continue;
      if (this.#atomic?.events.includes(denied)) this.#abortAtomic();
      else this.#refuse(denied, natsReason(cause), "forbidden");
    }
  }

  /** Retries the events of an atomic batch of which the stream has stored none. */
  #abortAtomic(): void {
    for (const waiting of this.#atomic?.events ?? []) waiting.attempts--;
    this.#atomic = undefined;
    this.#retry();
  }

  #answered(stream: Stream, message: Msg): void {
    this.#silentLooks = 0;
    const { seq, duplicate = false, error } = unlessThrown(() => message.json<Answer>()) ?? {};
    if (message.subject === this.#atomic?.reply) {
      // The error does not name its event. The retry in smaller batches isolates it.
      if (error !== undefined || !seq) return this.#abortAtomic();
      const { events } = this.#atomic;
      this.#atomic = undefined;
      this.#acknowledgeAppended(stream, events, seq - events.length + 1);
      return;
    }
    const waiting = this.#waiting.get(Number(message.subject.slice(this.#inbox.length)));
    // An event that was sent twice is answered twice.
    if (waiting === undefined) return;
    if (error?.err_code === IN_PROCESS || (duplicate && seq === 0)) {
      waiting.isInLog = true;
      this.#isPaused = true;
    } else if (isTemporary(message, error)) {
      this.#isPaused = true;
    } else if (error !== undefined && WRONG_LAST_SEQUENCE.includes(error.err_code)) {
      this.#refuse(waiting, error.description, "conflict");
    } else if (error !== undefined || typeof seq !== "number") {
      const code = error?.err_code === TOO_LONG ? "refused" : "failed";
      this.#refuse(waiting, error?.description ?? "JetStream sent no sequence number", code);
    } else if (duplicate) {
      this.#acknowledgeDuplicate(stream, waiting, seq);
    } else {
      this.#acknowledgeAppended(stream, [waiting], seq);
    }
  }

  /** Settles events that the stream has appended, with consecutive sequences from `first`. */
  async #acknowledgeAppended(stream: Stream, events: readonly Waiting[], first: number): Promise<void> {
    for (const [at, waiting] of events.entries()) {
      waiting.isInLog = true;
      if (waiting.token > this.#appended.token) this.#appended = { token: waiting.token, sequence: first + at };
    }
    if (first <= (this.#last?.sequence ?? 0)) {
      // The sequence numbers have begun again, so the stream was replaced and has another id.
      this.#last = undefined;
      await stream.info().catch(() => {});
    }
    for (const [at, waiting] of events.entries()) this.#acknowledge(stream, waiting, first + at);
  }

  /** Settles an event that the stream had already. If that is from an earlier call, it has a time of its own. */
  async #acknowledgeDuplicate(stream: Stream, waiting: Waiting, sequence: number): Promise<void> {
    waiting.isInLog = true;
    // More duplicates are likely, and each would fail a whole batch.
    if (stream.admission.isAtomic) this.#batchLimit = 1;
    const hasOvertaken = waiting.token > this.#appended.token && sequence < this.#appended.sequence;
    // The event is stored even if this request fails.
    const first = waiting.isRepeatable ? await storedEvent(stream, { seq: sequence }).catch(() => undefined) : waiting;
    if (hasOvertaken && first?.time === waiting.time) {
      const id = formatEventId({ sequence, streamId: stream.id });
      this.#reject(
        waiting,
        new BusError(
          "unknown-outcome",
          `published ${id}, but ${this.#connection.address} has stored it before an earlier event`,
        ),
      );
    } else {
      this.#acknowledge(stream, waiting, sequence, first?.time);
    }
  }

  #acknowledge({ id: streamId }: Stream, waiting: Waiting, sequence: number, time = waiting.time): void {
    if (sequence > (this.#last?.sequence ?? 0)) this.#last = { sequence, streamId };
    this.#settle(waiting, { id: formatEventId({ sequence, streamId }), time });
  }

  /** Rejects the events that have waited too long, and probes a stream that has stopped acknowledging. */
  #look(): void {
    const { isUp } = this.#connection;
    const stream = this.#stream;
    const [first] = this.#waiting.values();
    if (performance.now() - first.queuedAt >= PUBLISH_TIMEOUT_MS) {
      this.#failFastUntil = performance.now() + FAIL_FAST_MS;
      this.#fail(this.#createTimeoutError(PUBLISH_TIMEOUT_MS));
    } else if (stream !== undefined && (this.#isPaused || ++this.#silentLooks * LOOK_MS >= SILENCE_MS)) {
      this.#rejectExpired(stream);
      if (isUp) this.#pause(stream);
    }
  }

  /** Rejects the events that were sent so long ago that the stream would store a retry as a new event. */
  #rejectExpired({ duplicateWindowMs }: Stream): void {
    for (const waiting of this.#waiting.values()) {
      if (performance.now() - waiting.sentAt < duplicateWindowMs) return;
      this.#reject(waiting, addFate(waiting, this.#createTimeoutError(duplicateWindowMs)));
    }
  }

  #createTimeoutError(ms: number): BusError {
    return new BusError(
      "unavailable",
      `${this.#connection.address} has not acknowledged the event in ${Math.ceil(ms / 1000)} seconds`,
    );
  }

  /** Rejects an event whose last attempt the server has refused. */
  #refuse(waiting: Waiting, reason: string, code: ErrorCode): void {
    const doubt = --waiting.attempts > 0 ? "; it may or may not have stored an earlier attempt" : "";
    const message = `${this.#connection.address} did not take the event: ${reason}${doubt}`;
    if (code === "refused") this.#reject(waiting, new RefusedEventError(message));
    // After a conflict, the caller reads the subject again, and finds an earlier attempt there.
    else {this.#reject(
        waiting,
        new BusError(waiting.attempts > 0 && code !== "conflict" ? "unknown-outcome" : code, message),
      );}
  }

  /** Rejects an event, and those in the queue that are chained to it. */
  #reject(waiting: Waiting, error: BusError): void {
    this.#settle(waiting, error);
    if (!waiting.isChained) return;
    const stopped = new BusError(
      "unavailable",
      `cannot publish to ${this.#connection.address} after an event has failed`,
      {
        cause: error,
      },
    );
    for (const later of this.#waiting.values()) {
      if (later.isChained && later.token > waiting.token && !this.#inFlight.has(later)) {
        this.#settle(later, addFate(later, stopped));
      }
    }
  }

  #settle(waiting: Waiting, outcome: Published | BusError): void {
    if (!this.#waiting.delete(waiting.token)) return;
    if (this.#inFlight.delete(waiting) && this.#waiting.size > 0) this.#schedule();
    this.#bytes -= waiting.payload.length + WAITING_BYTES;
    if (outcome instanceof BusError) waiting.reject(outcome);
    else waiting.resolve(outcome);
    if (this.#waiting.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.#settled.resolve();
    this.#settled = Promise.withResolvers();
  }

  #refused(error: Error): BusError {
    return new BusError(
      classifyNatsError(error),
      `${this.#connection.address} does not acknowledge events: ${natsReason(error)}`,
      {
        cause: error,
      },
    );
  }

  #fail(error: BusError): void {
    for (const waiting of this.#waiting.values()) this.#settle(waiting, addFate(waiting, error));
  }
}

/** Whether a retry may succeed. The status 503 means that the stream has no leader, and 429 that it is overloaded. */
function isTemporary({ headers }: Msg, error: Answer["error"]): boolean {
  if (error === undefined) return headers?.code === 503 || headers?.code === 429;
  return [CLUSTER_UNAVAILABLE, STREAM_OFFLINE, OVERLOADED].includes(error.err_code) ||
    STEPPING_DOWN.test(error.description);
}

/** Adds to an error whether the event may be stored. */
function addFate({ attempts }: Waiting, { code, message, cause }: BusError): BusError {
  const fate = attempts === 0 ? "it was not published" : "the server may or may not have stored it";
  return new BusError(attempts === 0 ? code : "unknown-outcome", `${message}: ${fate}`, { cause });
}
