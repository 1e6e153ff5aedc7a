/**
 * The events that a client has published and the hub has not acknowledged. The client sends them again if the
 * connection closes.
 *
 * @module
 */
import type { Published } from "../../core/bus/bus.ts";
import { BusError, RefusedEventError, toUnacknowledgedError } from "../../platform/errors/bus_error.ts";

/** Maximum bytes in flight. They bound the `bufferedAmount` of the socket, and the load of a hub whose bus is slow. */
const MAX_IN_FLIGHT_BYTES = 256 * 1024;

const utf8 = new TextEncoder();

/** An event in the queue. */
interface PendingEvent {
  readonly topic: string;
  readonly frame: string;
  readonly bytes: number;
  readonly isChained: boolean;
  resolve(published: Published): void;
  reject(error: BusError): void;
}

/** A queue of published events. */
export class PublishQueue {
  readonly #hubName: string;
  readonly #maxBytes: number;
  /** By their numbers, in order. The number is the `ref` of the envelope. */
  readonly #events = new Map<number, PendingEvent>();
  #lastRef = 0;
  /** Number of the first event that has not been sent on this connection. */
  #nextUnsentRef = 1;
  /** Number of the last event that has been sent on any connection. */
  #lastSentRef = 0;
  /** Number of the last chained event that has been sent on this connection. */
  #lastChained = 0;
  #bytes = 0;
  #inFlightBytes = 0;
  #sendsOneAtATime = false;
  #drained: PromiseWithResolvers<void> | undefined;

  /**
   * @param hub name of the hub in errors
   * @param maxBytes maximum bytes of the frames
   */
  constructor(hub: string, maxBytes: number) {
    this.#hubName = hub;
    this.#maxBytes = maxBytes;
  }

  /** Number of events. */
  get size(): number {
    return this.#events.size;
  }

  /** Resolves when the queue is empty. */
  get drained(): Promise<void> {
    if (this.size === 0) return Promise.resolve();
    this.#drained ??= Promise.withResolvers();
    return this.#drained.promise;
  }

  /**
   * Adds an event.
   *
   * @param topic topic of the event, for errors
   * @param isChained whether it fails if an earlier chained event does
   * @returns id and time of the event, once the hub has acknowledged it
   * @throws {BusError} If the queue is full.
   */
  add(topic: string, envelope: string, isChained = false): Promise<Published> {
    const ref = this.#lastRef + 1;
    // The `ref` comes last. There a hub finds it even in an envelope that is too large to parse.
    const frame = `${envelope.slice(0, -1)},"ref":${ref}}`;
    const bytes = utf8.encode(frame).length;
    if (bytes > this.#maxBytes) {
      const prefix = this.#formatErrorPrefix(topic);
      throw new RefusedEventError(
        `${prefix}: it has ${bytes} bytes, and the queue holds ${this.#maxBytes}; raise maxQueueBytes`,
      );
    }
    if (this.#bytes + bytes > this.#maxBytes) {
      const prefix = this.#formatErrorPrefix(topic);
      throw new BusError(
        "overloaded",
        `${prefix}: the queue is full (${this.size} events, ${this.#bytes} bytes unacknowledged); ` +
          "publish more slowly or raise maxQueueBytes",
      );
    }
    this.#lastRef = ref;
    this.#bytes += bytes;
    const { promise, resolve, reject } = Promise.withResolvers<Published>();
    this.#events.set(ref, { topic, frame, bytes, isChained, resolve, reject });
    return promise;
  }

  /** Sends events until the maximum is in flight. */
  flush(send: (frame: string, topic: string, ref: number) => void): void {
    for (; this.#nextUnsentRef <= this.#lastRef; this.#nextUnsentRef++) {
      const event = this.#events.get(this.#nextUnsentRef);
      if (event === undefined) continue;
      if (
        this.#inFlightBytes > 0 && (this.#sendsOneAtATime || this.#inFlightBytes + event.bytes > MAX_IN_FLIGHT_BYTES)
      ) return;
      this.#inFlightBytes += event.bytes;
      this.#lastSentRef = Math.max(this.#lastSentRef, this.#nextUnsentRef);
      send(event.isChained ? this.#chainFrame(event.frame) : event.frame, event.topic, this.#nextUnsentRef);
    }
  }

  /**
   * Settles the promise of an event with the hub's acknowledgement or error.
   *
   * @param ref `ref` of the request
   * @param result id and time of the event, or the reason for which the hub refused it
   * @returns whether the request was an event of this queue
   */
  settle(ref: unknown, result: Published | BusError): boolean {
    if (typeof ref !== "number" || ref >= this.#nextUnsentRef) return false;
    const event = this.#events.get(ref);
    if (event === undefined) return false;
    this.#inFlightBytes -= event.bytes;
    this.#remove(ref, event);
    if (result instanceof BusError) this.#reject(ref, event, result);
    else event.resolve(result);
    return true;
  }

  /**
   * Marks all events for retransmission after a disconnect.
   *
   * @param wasTooLarge whether the hub closed it for a frame that is too large. To find the event, the queue then sends
   * one at a time
   */
  reset(wasTooLarge: boolean): void {
    const [first] = this.#events.keys();
    const event = this.#events.get(first);
    if (event !== undefined && wasTooLarge && this.#inFlightBytes === event.bytes) {
      this.#remove(first, event);
      const reason = `its ${event.bytes} bytes are more than the hub accepts`;
      this.#reject(first, event, new RefusedEventError(`${this.#formatErrorPrefix(event.topic)}: ${reason}`));
    }
    this.#lastChained = 0;
    this.#sendsOneAtATime ||= wasTooLarge;
    this.#inFlightBytes = 0;
    const [next = this.#lastRef + 1] = this.#events.keys();
    this.#nextUnsentRef = next;
  }

  /**
   * Rejects the events in flight, so that they are not sent again.
   *
   * @param reason why they may not have arrived, and the remedy
   */
  rejectInFlight(reason: string): void {
    for (const [ref, { topic }] of this.#events) {
      if (ref < this.#nextUnsentRef) {
        this.settle(ref, new BusError("unknown-outcome", `${this.#formatErrorPrefix(topic)}: ${reason}`));
      }
    }
  }

  /** Rejects all events. */
  fail(error: BusError): void {
    for (const [ref, event] of this.#events) {
      this.#remove(ref, event);
      event.reject(ref <= this.#lastSentRef ? toUnacknowledgedError(error) : error);
    }
  }

  /** Adds `follows` to the frame that is sent next. */
  #chainFrame(frame: string): string {
    const follows = this.#events.has(this.#lastChained) ? this.#lastChained : null;
    this.#lastChained = this.#nextUnsentRef;
    return `{"follows":${follows},${frame.slice(1)}`;
  }

  /** Rejects an event that has been removed, and the events that are chained to it. */
  #reject(failedRef: number, failed: PendingEvent, error: BusError): void {
    failed.reject(error);
    if (!failed.isChained) return;
    for (const [ref, event] of this.#events) {
      if (ref < failedRef || !event.isChained) continue;
      if (ref < this.#nextUnsentRef) this.#inFlightBytes -= event.bytes;
      this.#remove(ref, event);
      event.reject(error);
    }
  }

  #formatErrorPrefix(topic: string): string {
    return `cannot publish ${JSON.stringify(topic)} to ${this.#hubName}`;
  }

  #remove(ref: number, event: PendingEvent): void {
    this.#events.delete(ref);
    this.#bytes -= event.bytes;
    if (this.size > 0) return;
    this.#sendsOneAtATime = false;
    this.#drained?.resolve();
    this.#drained = undefined;
  }
}
