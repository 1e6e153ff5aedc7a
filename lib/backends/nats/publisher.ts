/**
 * Publishes events on NATS, and keeps them until they are acknowledged. After a reconnect it sends them again. A stream
 * recognizes an event that it has already; without a stream, subscribers may receive it twice.
 *
 * While a cluster elects the leader of a stream, it loses some events and refuses others. So the publisher pauses until
 * the stream answers again. Then it sends all events again, in order.
 *
 * @module
 */
import type { Published, PublishOptions } from "../../bus/bus.ts";
import { BusError, RefusedEventError } from "../../bus/errors.ts";
import { type Clock, formatTime, increasing, systemClock } from "../../bus/event/time.ts";
import { unlessThrown } from "../../internal/errors.ts";
import type { Msg } from "./library.ts";
import { natsReason } from "./error_reason.ts";
import type { ServerConnection } from "./server_connection.ts";
import { formatEventId } from "./event_id.ts";
import { asHeaders, encodeHeaders, type HeaderLine, repeatableMessageId } from "./headers.ts";
import { storedEvent } from "./message.ts";
import { randomName } from "./subject.ts";
import type { Stream } from "./stream/stream.ts";

/** Maximum time until an event is acknowledged, in milliseconds. */
export const PATIENCE_MS = 120_000;
/** Time without an acknowledgement after which an event is sent again, in milliseconds. */
const RESEND_MS = 5000;
/** Time without any answer after which the stream may have no leader, in milliseconds. */
const SILENCE_MS = 1000;
/** Time between two checks of these limits, in milliseconds. */
const LOOK_MS = 250;
/** Approximate memory of a queued event besides its payload, in bytes. */
const WAITING_BYTES = 256;

/** JetStream's error code for a cluster without a leader. */
const NOT_AVAILABLE = 10_008;

/** JetStream's error code for an event that is longer than the stream accepts. */
const TOO_LONG = 10_054;

/** A queued event. */
interface Waiting {
  readonly subject: string;
  readonly headers: Uint8Array;
  readonly payload: Uint8Array;
  readonly id: string;
  readonly time: string;
  /** Whether an event of an earlier call may have the same message id. */
  readonly isRepeatable: boolean;
  /** Number of checks since it was queued. */
  looks: number;
  /** Number of checks since it was first sent, and since it was last sent; `undefined` if it was not sent. */
  first: number | undefined;
  last: number | undefined;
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
  readonly error?: { readonly err_code?: number; readonly description?: string };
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
  #bytes = 0;
  #count = 0;
  #timer: ReturnType<typeof setInterval> | undefined;
  #isFlushing = false;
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
        callback: (error, message) => error === null ? this.#answered(message) : this.#fail(this.#refused(error)),
      });
    }
    connection.add({
      up: () => stream === undefined ? this.#sendAll() : this.#pause(stream),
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
    options: PublishOptions = {},
    reserved?: readonly HeaderLine[],
  ): Promise<Published> {
    const { via, headers: own, time: originalTime, deduplicationId } = options;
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
        `cannot publish to ${address}: the queue is full (${this.#waiting.size} events, ${this.#bytes} bytes unacknowledged); ` +
          "publish more slowly or raise maxQueueBytes",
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
        looks: 0,
        first: undefined,
        last: undefined,
        resolve,
        reject,
      };
      const token = ++this.#count;
      this.#waiting.set(token, waiting);
      this.#bytes += bytes;
      this.#timer ??= setInterval(() => this.#look(), LOOK_MS);
      if (this.#connection.isUp && !this.#isPaused) this.#send(token, waiting);
    });
  }

  /** Resolves when the queue is empty. */
  async settled(): Promise<void> {
    if (this.#waiting.size > 0) await this.#settled.promise;
  }

  /** Rejects all queued events. */
  close(): void {
    this.#fail(new BusError(`the bus at ${this.#connection.address} was closed before it had acknowledged the event`));
  }

  #send(token: number, waiting: Waiting): void {
    waiting.first ??= 0;
    waiting.last = 0;
    const { subject, headers, payload } = waiting;
    const reply = this.#stream === undefined ? undefined : `${this.#inbox}${token}`;
    try {
      this.#connection.nats.publish(subject, payload, { headers: asHeaders(headers), reply });
    } catch (error) {
      const failed = new BusError(`cannot publish to ${this.#connection.address}: ${natsReason(error)}`, {
        cause: error,
      });
      return this.#settle(token, waiting, failed);
    }
    if (this.#stream === undefined && !this.#isFlushing) {
      this.#isFlushing = true;
      queueMicrotask(() => this.#flush());
    }
  }

  #sendAll(): void {
    for (const [token, waiting] of this.#waiting) this.#send(token, waiting);
  }

  /** Sends no events until the stream answers, and then all of them again. Each check asks it anew. */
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
    this.#silentLooks = 0;
    this.#sendAll();
  }

  /** Pings the server. Its answer acknowledges all events that were sent before. */
  async #flush(): Promise<void> {
    this.#isFlushing = false;
    const last = this.#count;
    try {
      await this.#connection.nats.flush();
    } catch {
      // The events are sent again after the reconnect.
      return;
    }
    for (const [token, waiting] of this.#waiting) {
      if (token > last) return;
      if (waiting.last !== undefined) this.#settle(token, waiting, { id: waiting.id, time: waiting.time });
    }
  }

  #answered(message: Msg): void {
    this.#silentLooks = 0;
    const token = Number(message.subject.slice(this.#inbox.length));
    const waiting = this.#waiting.get(token);
    // An event that was sent twice is answered twice.
    if (waiting === undefined) return;
    const { seq, duplicate = false, error } = unlessThrown(() => message.json<Answer>()) ?? {};
    // Status 503: the server has just started, or the stream has no leader yet.
    if (message.headers?.code === 503 || error?.err_code === NOT_AVAILABLE) {
      if (this.#stream !== undefined && !this.#isPaused) this.#pause(this.#stream);
    } else if (error !== undefined || typeof seq !== "number") {
      const reason = error?.description ?? "JetStream sent no sequence number";
      const kind = error?.err_code === TOO_LONG ? RefusedEventError : BusError;
      this.#settle(token, waiting, new kind(`${this.#connection.address} did not take the event: ${reason}`));
    } else if (!duplicate && seq <= (this.#last?.sequence ?? 0)) {
      // The sequence numbers have begun again, so the stream was replaced and has another id.
      this.#last = undefined;
      this.#stream?.info().catch(() => {}).finally(() => this.#acknowledged(token, waiting, seq));
    } else if (duplicate && waiting.isRepeatable) {
      this.#repeated(token, waiting, seq);
    } else {
      this.#acknowledged(token, waiting, seq);
    }
  }

  /** Settles an event that the stream had already. The stored event has a time of its own. */
  async #repeated(token: number, waiting: Waiting, sequence: number): Promise<void> {
    if (this.#stream === undefined) return;
    // The event is there, whether the stream shows it or not.
    const first = await storedEvent(this.#stream, { seq: sequence }).catch(() => undefined);
    this.#acknowledged(token, { ...waiting, time: first?.time ?? waiting.time }, sequence);
  }

  #acknowledged(token: number, waiting: Waiting, sequence: number): void {
    if (this.#stream === undefined) return;
    const { time } = waiting;
    const { id: streamId } = this.#stream;
    if (sequence > (this.#last?.sequence ?? 0)) this.#last = { sequence, streamId };
    this.#settle(token, waiting, { id: formatEventId({ sequence, streamId }), time });
  }

  /** Sends events again that were sent long ago, and rejects those that have waited too long. */
  #look(): void {
    const patience = Math.min(PATIENCE_MS, this.#stream?.duplicateWindowMs ?? Infinity);
    const stream = this.#connection.isUp ? this.#stream : undefined;
    if (stream !== undefined && (this.#isPaused || ++this.#silentLooks * LOOK_MS >= SILENCE_MS)) this.#pause(stream);
    for (const [token, waiting] of this.#waiting) {
      waiting.looks++;
      if (waiting.first !== undefined) waiting.first++;
      if (waiting.last !== undefined) waiting.last++;
      if (waiting.looks * LOOK_MS >= PATIENCE_MS || (waiting.first ?? 0) * LOOK_MS >= patience) {
        this.#settle(token, waiting, this.#tooLate(waiting));
      } else if (stream !== undefined && !this.#isPaused && (waiting.last ?? Infinity) * LOOK_MS >= RESEND_MS) {
        this.#send(token, waiting);
      }
    }
  }

  #tooLate({ looks, first }: Waiting): BusError {
    const seconds = Math.ceil(looks * LOOK_MS / 1000);
    const fate = first === undefined ? "it was not sent" : "the server may or may not have received it";
    return new BusError(`${this.#connection.address} has not acknowledged the event in ${seconds} seconds: ${fate}`);
  }

  #settle(token: number, waiting: Waiting, outcome: Published | BusError): void {
    if (!this.#waiting.delete(token)) return;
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
    return new BusError(`${this.#connection.address} does not acknowledge events: ${natsReason(error)}`, {
      cause: error,
    });
  }

  #fail(error: BusError): void {
    for (const [token, waiting] of this.#waiting) this.#settle(token, waiting, error);
  }
}
