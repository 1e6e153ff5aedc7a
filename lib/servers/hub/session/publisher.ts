/**
 * Publishes the events of one client in the order in which it sent them.
 *
 * It publishes an event before the bus has answered the last one. So a bus in another process takes many events in one
 * round trip, and returns them together. The hub then sends them together, which costs less for each socket.
 *
 * @module
 */
import { isScheduled } from "../../../core/bus/delayed.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { Queue } from "../../../platform/async/queue.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { RefusedEventError } from "../../../platform/errors/bus_error.ts";
import { toErrorCode } from "../../../platform/errors/error_code.ts";
import { formatPublicError } from "../../../platform/errors/public_error.ts";
import { scopeDeduplicationId } from "../../auth/access.ts";
import { checkMaySchedule } from "../../auth/client_access.ts";
import { type ClientEvent, measureEvent } from "../../auth/limiter.ts";
import type { HubContext } from "../context.ts";
import type { FanOut } from "../delivery/fan_out.ts";
import { EventChain } from "./chain.ts";
import type { ClientSession } from "./session.ts";

/** Beyond so many bytes, the transport `ws` reads no further event from the client. */
const HIGH_WATER_BYTES = 1024 * 1024;

/** An event of a client. */
export interface QueuedEvent extends ClientEvent {
  /** The reference that the answer repeats. Without it, the client gets no answer. */
  readonly ref: unknown;
  /** The member of the envelope that chains the event to an earlier one. */
  readonly follows?: number | null;
  /** The size of the event for the limits, in bytes. */
  readonly bytes: number;
}

/** Publishes the events of one client. */
export class ClientPublisher {
  readonly #session: ClientSession;
  readonly #fanOut: FanOut;
  readonly #context: HubContext;
  readonly #chain: EventChain;
  readonly #queue = new Queue<QueuedEvent>();
  #bytes = 0;
  /** Number of events that the bus has not answered. */
  #inFlightCount = 0;
  /** Resolves when the bus has answered all its events. It exists only while a caller waits for it. */
  #allSettled: PromiseWithResolvers<void> | undefined;
  #draining: Promise<void> | undefined;
  /** Exists once the client has had to wait for its rate. Aborting it ends that for good. */
  #throttle: AbortController | undefined;
  #producerId: string | undefined;
  /** Whether the client has several producers, as a relay has. Not all of them may send their events again. */
  #hasOtherProducers = false;

  /**
   * @param session the session of the client, which receives the answers
   * @param fanOut publishes the events
   * @param context state that all sessions use
   */
  constructor(session: ClientSession, fanOut: FanOut, context: HubContext) {
    this.#session = session;
    this.#fanOut = fanOut;
    this.#context = context;
    this.#chain = new EventChain(context.bus);
  }

  /** Bytes of events that the bus has not answered. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Resolves when the bus has taken the client's events; `undefined` while the client may send more. */
  get backpressure(): Promise<void> | undefined {
    return this.#bytes > HIGH_WATER_BYTES ? this.#draining : undefined;
  }

  /** Resolves when the bus has stored or refused every event that the client has sent so far. */
  async waitUntilSettled(): Promise<void> {
    await this.#draining;
    if (this.#inFlightCount > 0) await this.#waitForInFlight();
  }

  /** Drops the events that the bus has yet to accept. */
  dropQueued(): void {
    for (let event; (event = this.#queue.shift()) !== undefined;) this.#bytes -= event.bytes;
  }

  /** Lets the queued events exceed the client's rate, since the hub stops. */
  stopThrottling(): void {
    (this.#throttle ??= new AbortController()).abort();
  }

  /** Drops the queue of a throttled client. It could go on publishing long after its token was revoked. */
  dropThrottled(): void {
    if (this.#throttle === undefined) return;
    this.dropQueued();
    this.#throttle.abort();
  }

  /**
   * Records the client's producer, and takes it over from a throttled earlier connection. The client sends the queue of
   * that again. Both would share the rate, and a bus without deduplication would have each event twice.
   */
  claimProducer(id: string): void {
    if (!this.#isRestricted) return;
    const scopedId = scopeDeduplicationId(this.#session.access, id);
    if (this.#producerId === undefined) this.#context.throttledProducers.get(scopedId)?.();
    this.#producerId ??= scopedId;
    this.#hasOtherProducers ||= scopedId !== this.#producerId;
  }

  /** Publishes an event as soon as the client's limits allow it, and the bus has capacity. */
  publish(event: QueuedEvent): void {
    this.#bytes += event.bytes;
    this.#context.messageQuota.add(event.bytes);
    if (this.#draining !== undefined) return this.#enqueue(event);
    const delayMs = this.#reserveEvent(event);
    if (delayMs === 0 && this.#fanOut.backpressure === undefined && !this.#mustCountSchedules(event)) {
      this.#publishNow(event);
    } else {
      this.#enqueue(event);
      this.#draining = this.#drainQueue(delayMs);
    }
  }

  get #isRestricted(): boolean {
    return this.#session.access?.mayDoEverything === false;
  }

  #enqueue(event: QueuedEvent): void {
    // A short text may be a slice that keeps its whole batch in memory, so a queue that can last has copies.
    const mustCopy = this.#isRestricted && typeof event.payload === "string";
    this.#queue.push(mustCopy ? { ...event, payload: JSON.parse(JSON.stringify(event.payload)) } : event);
  }

  #reserveEvent({ payload, options }: QueuedEvent): number {
    return this.#context.limiter.reserveEvent(this.#session.access, measureEvent(payload, options.headers));
  }

  /** Counting takes time, in which no later event may overtake this one. */
  #mustCountSchedules({ options }: QueuedEvent): boolean {
    return isScheduled(options) && this.#isRestricted;
  }

  /** @param delayMs is the result of the first event's reservation */
  async #drainQueue(delayMs: number): Promise<void> {
    const { throttledProducers } = this.#context;
    const supersede = () => {
      if (this.#hasOtherProducers) return;
      this.dropThrottled();
      this.#session.close(1013, "the client has another connection with this producer");
    };
    while (this.#queue.size > 0) {
      if (delayMs > 0) {
        if (this.#producerId !== undefined) throttledProducers.set(this.#producerId, supersede);
        await sleep(delayMs, (this.#throttle ??= new AbortController()).signal);
      }
      for (let backpressure; (backpressure = this.#fanOut.backpressure) !== undefined;) await backpressure;
      const next = this.#queue.shift();
      if (next === undefined) break;
      const answered = this.#publishNow(next);
      if (this.#mustCountSchedules(next)) await answered;
      // Yield for fairness: other clients may have waited on the same backpressure.
      await (isTimeSliceOver() ? yieldToEventLoop() : undefined);
      if (this.#queue.first !== undefined) delayMs = this.#reserveEvent(this.#queue.first);
    }
    if (this.#producerId !== undefined && throttledProducers.get(this.#producerId) === supersede) {
      throttledProducers.delete(this.#producerId);
    }
    this.#draining = undefined;
  }

  /** An event can wait for hours, in which the token may lose its topic. */
  #recheckAccess({ topic, options }: QueuedEvent): void {
    const { access } = this.#session;
    checkMaySchedule(access, topic, options);
    if (access?.mayPublish(topic) !== false) return;
    throw new RefusedEventError(`${access.name} may not publish ${JSON.stringify(topic)} any more`, {
      code: "forbidden",
    });
  }

  #waitForInFlight(): Promise<void> {
    this.#allSettled ??= Promise.withResolvers();
    return this.#allSettled.promise;
  }

  async #publishNow(event: QueuedEvent): Promise<void> {
    const { topic, payload, options, ref, follows, bytes } = event;
    const submit = follows === undefined ? undefined : this.#chain.publish.bind(this.#chain, ref, follows);
    this.#inFlightCount++;
    try {
      if (this.#throttle !== undefined) this.#recheckAccess(event);
      const { limiter, bus } = this.#context;
      const publish = () => this.#fanOut.publish(topic, payload, options, submit);
      const { id, time } = await limiter.limitSchedules(this.#session.access, bus, event, publish);
      if (ref !== undefined) this.#session.sendControl("__published", { ref, at: id, time });
    } catch (error) {
      // Do not count this error against the client: the bus has failed, or does not store such an event.
      this.#session.sendError(
        toErrorCode(error),
        formatPublicError(error),
        topic,
        ref,
        error instanceof RefusedEventError,
      );
    }
    this.#bytes -= bytes;
    if (--this.#inFlightCount > 0) return;
    this.#allSettled?.resolve();
    this.#allSettled = undefined;
  }
}
