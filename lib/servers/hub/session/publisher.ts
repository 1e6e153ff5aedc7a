/**
 * Publishes the events of one client in the order in which it sent them. The events of a frame are one batch, unless
 * the client's rate divides them.
 *
 * The hub publishes a batch before the bus has answered the last one. So a bus in another process takes many events in
 * one round trip, and returns them together. The hub then sends them together, which costs less for each socket.
 *
 * @module
 */
import { createSkippedError, MAX_BATCH_SIZE } from "../../../core/bus/publish/batch.ts";
import { isScheduled } from "../../../core/bus/publish/options.ts";
import { getClient, isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import { Queue } from "../../../platform/async/queue.ts";
import { fitToWindow } from "../../../platform/async/semaphore.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { RefusedEventError, toErrorCode } from "../../../platform/errors/bus_error.ts";
import { formatPublicError } from "../../../platform/errors/public_error.ts";
import type { Timer } from "../../../platform/time/clock.ts";
import type { Receipt } from "../../../protocols/hub/message.ts";
import { findPriorityRefusal, formatClientName, scopeDeduplicationId } from "../../auth/access.ts";
import { type ClientEvent, measureEvent } from "../../auth/limiter.ts";
import type { HubContext } from "../context.ts";
import type { FanOut } from "../delivery/fan_out.ts";
import type { ClientSession } from "./session.ts";

/** Queued bytes beyond which the transport `ws` reads no further event from the client. */
const HIGH_WATER_BYTES = 1024 * 1024;

/** Interval of the answers to pings that the hub has not read. A worker on Iroh gives up after 8 s of silence. */
const PONG_INTERVAL_MS = 1000;

/** Maximum bytes of a batch before it is closed, so that the events of other clients come in between. */
const MAX_BATCH_BYTES = 64 * 1024;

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
  readonly #queue = new Queue<QueuedEvent>();
  #bytes = 0;
  #unconfirmedCount = 0;
  /** The batches that the bus has not answered. */
  readonly #inFlight = new Set<Promise<unknown>>();
  /** Resolves with the `ref` that an event may follow; `undefined` if the last chained event has failed. */
  #chainEnd: Promise<unknown> | undefined;
  #isDraining = false;
  /** Whether the queued events are beyond the client's rate limit. */
  exceedsRate = false;
  #drained: Promise<void> | undefined;
  /**
   * Controls the client's throttling; set once it has had to wait for its rate limit. Aborting it ends throttling for
   * good.
   */
  #throttle: AbortController | undefined;
  #pongTimer: Timer | undefined;
  #producerId: string | undefined;
  /** Whether the client has several producers, as a chained server has. Not all of them may send their events again. */
  #hasOtherProducers = false;

  constructor(session: ClientSession, fanOut: FanOut, context: HubContext) {
    this.#session = session;
    this.#fanOut = fanOut;
    this.#context = context;
  }

  /** Bytes of events that the bus has not answered. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Number of events that the bus has not answered, and whose client awaits no answer. It will not resend them. */
  get unconfirmedCount(): number {
    return this.#unconfirmedCount;
  }

  /** Resolves when the bus has taken the client's events; `undefined` while the client may send more. */
  get backpressure(): Promise<void> | undefined {
    return this.#bytes > HIGH_WATER_BYTES && this.#isDraining ? this.#drained : undefined;
  }

  /** Resolves when the bus has stored or refused every event that the client has sent so far. */
  async waitUntilSettled(): Promise<void> {
    await this.#drained;
    await Promise.all(this.#inFlight);
  }

  /** Drops the events that the bus has yet to accept. */
  dropQueued(): void {
    for (let event; (event = this.#queue.shift()) !== undefined;) this.#release(event);
  }

  #release({ bytes, ref }: QueuedEvent): void {
    this.#bytes -= bytes;
    if (ref === undefined) this.#unconfirmedCount--;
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
   * Records the client's producer id, and takes it over from an earlier connection that is throttled. The client
   * resends that connection's queue. Otherwise both would share the rate limit, and a bus without producers would store
   * each event twice.
   */
  claimProducer(id: string): void {
    if (!this.#isRestricted) return;
    const scopedId = scopeDeduplicationId(this.#session.access, id);
    if (this.#producerId === undefined) this.#context.throttledProducers.get(scopedId)?.();
    this.#producerId ??= scopedId;
    this.#hasOtherProducers ||= scopedId !== this.#producerId;
  }

  /** Queues an event for the next {@linkcode flush}. */
  add(event: QueuedEvent): void {
    this.#queue.push(event);
    this.#bytes += event.bytes;
    if (event.ref === undefined) this.#unconfirmedCount++;
    this.#context.messageQuota.add(event.bytes);
  }

  /** Publishes the queued events as soon as the client's limits allow it, and the bus has capacity. */
  flush(): void {
    if (!this.#isDraining && this.#queue.size > 0) this.#drained = this.#drainQueue();
    if (this.backpressure === undefined || !this.#isRestricted) return;
    // The client's pings wait behind its events, which its rate may delay for longer than its heartbeat allows.
    this.#pongTimer ??= setInterval(() => this.#session.sendHeartbeat(), PONG_INTERVAL_MS);
  }

  get #isRestricted(): boolean {
    return this.#session.access?.mayDoEverything === false;
  }

  /** Counts the next event towards the client's rate. Returns how long it must wait, in milliseconds. */
  #reserveEvent({ payload, options }: QueuedEvent): number {
    if (!this.#isRestricted) return 0;
    return this.#context.limiter.reserveEvent(this.#session.access, measureEvent(payload, options.headers));
  }

  async #drainQueue(): Promise<void> {
    const { throttledProducers } = this.#context;
    const supersede = () => {
      if (this.#hasOtherProducers) return;
      this.dropThrottled();
      this.#session.close(1013, "the client has another connection with this producer");
    };
    this.#isDraining = true;
    for (let first, delayMs; (first = this.#queue.first) !== undefined;) {
      delayMs ??= this.#reserveEvent(first);
      this.exceedsRate = delayMs > 0;
      if (delayMs > 0) {
        if (this.#producerId !== undefined) throttledProducers.set(this.#producerId, supersede);
        await sleep(delayMs, (this.#throttle ??= new AbortController()).signal);
      }
      // Meanwhile, the next events of the chain gather into one batch.
      const isChainBroken = typeof first.follows === "number" && first.follows !== await this.#chainEnd;
      while (this.#fanOut.isCongested) await this.#fanOut.waitForCapacity();
      // The events may have been dropped meanwhile.
      if (this.#queue.first !== first) break;
      this.#queue.shift();
      const batch = [first];
      let { bytes } = first;
      delayMs = undefined;
      for (let next; !isChainBroken && (next = this.#queue.first) && this.#canJoin(batch, bytes, next);) {
        if ((delayMs = this.#reserveEvent(next)) > 0) break;
        delayMs = undefined;
        this.#queue.shift();
        batch.push(next);
        bytes += next.bytes;
      }
      const answered = this.#publishBatch(batch, bytes, isChainBroken);
      this.#inFlight.add(answered);
      answered.then(() => this.#inFlight.delete(answered));
      if (first.follows !== undefined) this.#chainEnd = answered;
      // The batch may wait for its name's window, or for a count of schedules. No later event may overtake it.
      if (getClient()?.account.isLimited || (this.#isRestricted && isScheduled(first.options))) await answered;
      // Yield for fairness: other clients may have waited on the same backpressure.
      if (this.#queue.size > 0) await (isTurnOver() ? waitForTurn() : undefined);
    }
    if (this.#producerId !== undefined && throttledProducers.get(this.#producerId) === supersede) {
      throttledProducers.delete(this.#producerId);
    }
    clearInterval(this.#pongTimer);
    this.#pongTimer = undefined;
    this.#isDraining = false;
  }

  /** Whether an event may join a batch. A batch holds the events of one chain, or unchained events, or one schedule. */
  #canJoin(batch: readonly QueuedEvent[], bytes: number, next: QueuedEvent): boolean {
    const last = batch[batch.length - 1];
    if (batch.length >= fitToWindow(MAX_BATCH_SIZE) || bytes + next.bytes > MAX_BATCH_BYTES) return false;
    if ([last, next].some((event) => isScheduled(event.options) || this.#findRefusal(event))) return false;
    return last.follows === undefined ? next.follows === undefined : next.follows === (last.ref ?? NaN);
  }

  /**
   * Checks the permissions for an event again. A throttled event can wait for hours, in which the token may lose a
   * right.
   */
  #findRefusal({ topic, options }: QueuedEvent): Error | undefined {
    const { access } = this.#session;
    if (this.#throttle === undefined || access === undefined) return undefined;
    const action = isScheduled(options) ? "schedule" : "publish";
    const refusal = access.mayPublish(topic) && (action === "publish" || access.maySchedule(topic))
      ? findPriorityRefusal(options.headers, access)
      : `${formatClientName(access)} may not ${action} ${JSON.stringify(topic)} any more`;
    return refusal === undefined ? undefined : new RefusedEventError(refusal, { code: "forbidden" });
  }

  /** Publishes and answers a batch. Returns the `ref` of its last event, unless an event has failed. */
  async #publishBatch(batch: readonly QueuedEvent[], bytes: number, isChainBroken: boolean): Promise<unknown> {
    const [first] = batch;
    const { limiter, bus } = this.#context;
    const publish = () => this.#fanOut.publishBatch(batch, bytes, { stopOnFailure: first.follows !== undefined });
    const refusal = isChainBroken ? createSkippedError(first.topic) : this.#findRefusal(first);
    const results = refusal ? [refusal] : await limiter.limitBatch(this.#session.access, bus, batch, publish);
    for (const event of batch) this.#release(event);
    const receipts: Receipt[] = [];
    let lastRef = batch[batch.length - 1].ref;
    for (const [index, result] of results.entries()) {
      const { topic, ref } = batch[index];
      if (result instanceof Error) {
        lastRef = undefined;
        // A client rejects the rest of a series at its first error, so the earlier answers must come first.
        this.#session.sendReceipts(receipts.splice(0));
        const isRefused = result instanceof RefusedEventError;
        this.#session.sendError(toErrorCode(result), formatPublicError(result), topic, ref, isRefused);
      } else if (ref !== undefined) {
        receipts.push(result.duplicate ? [ref, result.id, result.time, true] : [ref, result.id, result.time]);
      }
    }
    this.#session.sendReceipts(receipts);
    // The answers to all batches of one commit share a write.
    if (this.#bytes === 0) this.#session.flushAnswers();
    return lastRef;
  }
}
