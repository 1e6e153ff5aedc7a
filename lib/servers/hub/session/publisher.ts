/**
 * Publishes the events of one client in the order in which it sent them. The events of a frame are one batch, unless
 * the client's rate divides them.
 *
 * The hub publishes a batch before the bus has answered the last one. So a bus in another process takes many events in
 * one round trip, and returns them together. The hub then sends them together, which costs less for each socket.
 *
 * @module
 */
import type { RawPublishOptions } from "../../../core/bus/bus.ts";
import {
  type BatchEvent,
  createSkippedError,
  MAX_BATCH_SIZE,
  type PublishResult,
} from "../../../core/bus/publish/batch.ts";
import { isScheduled } from "../../../core/bus/publish/options.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import { Queue } from "../../../platform/async/queue.ts";
import { fitToWindow } from "../../../platform/async/semaphore.ts";
import { RefusedEventError } from "../../../platform/errors/bus_error.ts";
import { toError } from "../../../platform/runtime/errors.ts";
import { realTime, type Timer } from "../../../platform/time/clock.ts";
import type { Receipt } from "../../../protocols/hub/message.ts";
import { scopeKey } from "../../../core/bus/publish/recurrence.ts";
import type { HubContext } from "../context.ts";
import type { ClientSession } from "./session.ts";
import { Throttle } from "./throttle.ts";

/**
 * Queued bytes beyond which the transport `ws` reads no further event from the client. So a hub with 512 MB slows down
 * some 250 clients that flood it with small events before it has to disconnect one.
 */
const HIGH_WATER_BYTES = 256 * 1024;

/** Interval of the answers to pings that the hub has not read. A worker on Iroh gives up after 8 s of silence. */
const PONG_INTERVAL_MS = 1000;

/** Maximum bytes of a batch before it is closed, so that the events of other clients come in between. */
const MAX_BATCH_BYTES = 64 * 1024;

/** An event of a client. */
export interface QueuedEvent extends BatchEvent {
  readonly options: RawPublishOptions;
  /** The reference that the answer repeats. Without it, the client gets no answer. */
  readonly ref: unknown;
  /** The field of the envelope that chains the event to an earlier one. */
  readonly follows?: number | null;
  /** The size of the event for the limits, in bytes. */
  readonly bytes: number;
}

/** Publishes the events of one client. Each passes the throttle and the queue, and goes to the bus in a batch. */
export class ClientPublisher {
  readonly #session: ClientSession;
  readonly #context: HubContext;
  readonly #throttle: Throttle<QueuedEvent>;
  /** The events that the rate allows, and that wait for their chain or for the bus. */
  readonly #queue = new Queue<QueuedEvent>();
  readonly #chain = new Chain();
  /** The batches that the bus has not answered. */
  readonly #inFlight = new Set<Promise<unknown>>();
  #bytes = 0;
  #unconfirmedCount = 0;
  #isDraining = false;
  #drained: Promise<void> | undefined;
  #pongTimer: Timer | undefined;
  #producerId: string | undefined;
  #isProducerOffered = false;
  /** Whether the client has several producers, as a chained server has. Not all of them may send their events again. */
  #hasOtherProducers = false;

  constructor(session: ClientSession, context: HubContext) {
    this.#session = session;
    this.#context = context;
    this.#throttle = new Throttle(session.visitor, (events) => {
      for (const event of events) this.#queue.push(event);
      this.flush();
    });
  }

  /** Bytes of events that the bus has not answered. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Number of events that the bus has not answered, and whose client awaits no answer. It will not resend them. */
  get unconfirmedCount(): number {
    return this.#unconfirmedCount;
  }

  /** Whether the queued events are beyond the client's rate limit. */
  get exceedsRate(): boolean {
    return this.#throttle.exceedsRate;
  }

  /** Resolves when the client may send more; `undefined` while it may. */
  get backpressure(): Promise<void> | undefined {
    if (this.#bytes <= HIGH_WATER_BYTES) return undefined;
    return this.#throttle.released ?? (this.#isDraining ? this.#drained : undefined);
  }

  /** Resolves when the bus has stored or refused every event that the client has sent so far. */
  async waitUntilSettled(): Promise<void> {
    await this.#throttle.released;
    await this.#drained;
    await Promise.all(this.#inFlight);
  }

  /** Drops the events that the bus has yet to accept. */
  dropQueued(): void {
    this.dropThrottled();
    for (let event; (event = this.#queue.shift()) !== undefined;) this.#release(event);
  }

  /** Drops the events beyond the client's rate. They could be published long after its token was revoked. */
  dropThrottled(): void {
    for (const event of this.#throttle.drop()) this.#release(event);
  }

  #release({ bytes, ref }: QueuedEvent): void {
    this.#bytes -= bytes;
    if (ref === undefined) this.#unconfirmedCount--;
  }

  /** Lets the queued events exceed the client's rate, since the hub stops. */
  stopThrottling(): void {
    this.#throttle.stop();
  }

  /** Queues an event for the next {@linkcode flush}, or refuses it. */
  add(event: QueuedEvent): void {
    try {
      this.#session.visitor.checkPublish(event);
    } catch (error) {
      return this.#sendError(event, toError(error));
    }
    this.#bytes += event.bytes;
    if (event.ref === undefined) this.#unconfirmedCount++;
    if (!this.#throttle.hold(event)) this.#queue.push(event);
    else if (this.#producerId !== undefined && !this.#isProducerOffered) this.#offerProducer(this.#producerId);
    this.#context.messageQuota.add(event.bytes);
  }

  /** Publishes the queued events as soon as the bus has capacity. */
  flush(): void {
    if (!this.#isDraining && this.#queue.size > 0) this.#drained = this.#drainQueue();
    if (this.backpressure !== undefined && this.#session.visitor.isRestricted) this.#sendPongs();
  }

  /** The client's pings wait behind its events, which its rate may delay for longer than its heartbeat allows. */
  #sendPongs(): void {
    if (this.#pongTimer !== undefined) return;
    this.#pongTimer = realTime.setInterval(() => this.#session.sendHeartbeat(), PONG_INTERVAL_MS);
    this.waitUntilSettled().then(() => {
      realTime.clearInterval(this.#pongTimer);
      this.#pongTimer = undefined;
    });
  }

  // Takeover. A client that reconnects resends its unanswered events. If its earlier connection is still throttled,
  // both would share the rate limit, and a bus without producers would store each event twice.

  /** Records the client's producer id, and takes it over from an earlier connection that is throttled. */
  claimProducer(id: string): void {
    const { visitor } = this.#session;
    if (!visitor.isRestricted) return;
    const scopedId = scopeKey(visitor, id);
    if (this.#producerId === undefined) this.#context.throttledProducers.get(scopedId)?.();
    this.#producerId ??= scopedId;
    this.#hasOtherProducers ||= scopedId !== this.#producerId;
  }

  /** Lets another connection take over the client's producer, for as long as the client is throttled. */
  async #offerProducer(id: string): Promise<void> {
    const { throttledProducers } = this.#context;
    const supersede = () => {
      if (this.#hasOtherProducers) return;
      this.dropQueued();
      this.#session.close(1013, "a newer connection of the client publishes with the same producer id");
    };
    throttledProducers.set(id, supersede);
    this.#isProducerOffered = true;
    while (this.#throttle.released !== undefined) await this.#throttle.released;
    this.#isProducerOffered = false;
    if (throttledProducers.get(id) === supersede) throttledProducers.delete(id);
  }

  // Batches.

  async #drainQueue(): Promise<void> {
    this.#isDraining = true;
    for (let first; (first = this.#queue.first) !== undefined;) {
      // Meanwhile, further events gather into the batch.
      const wait = this.#chain.waitForPredecessor(first) ?? this.#context.backpressure.waitForCapacity();
      if (wait !== undefined) {
        await wait;
        continue;
      }
      const batch = this.#takeBatch();
      const answered = this.#publishBatch(batch);
      // No later event may overtake the batch.
      if (this.#session.visitor.mayDelay(batch)) await answered;
      // Yield for fairness: other clients may have waited on the same backpressure.
      if (this.#queue.size > 0) await (isTurnOver() ? waitForTurn() : undefined);
    }
    this.#isDraining = false;
  }

  /** Takes the next events of one chain, the next unchained events, or one schedule. */
  #takeBatch(): QueuedEvent[] {
    const batch: QueuedEvent[] = [];
    const maxSize = fitToWindow(MAX_BATCH_SIZE);
    let bytes = 0;
    for (let next; batch.length < maxSize && (next = this.#queue.first) !== undefined;) {
      const last = batch.at(-1);
      bytes += next.bytes;
      if (last !== undefined && (bytes > MAX_BATCH_BYTES || !continuesBatch(last, next))) break;
      batch.push(next);
      this.#queue.shift();
    }
    return batch;
  }

  /** Publishes a batch. Resolves once the client has been answered. */
  #publishBatch(batch: readonly QueuedEvent[]): Promise<unknown> {
    const isChained = batch[0].follows !== undefined;
    const bytes = batch.reduce((sum, event) => sum + event.bytes, 0);
    const results = this.#chain.isBrokenAt(batch[0])
      ? Promise.resolve(batch.map(({ topic }) => createSkippedError(topic)))
      : this.#session.visitor.publish(batch, {
        isCharged: true,
        stopOnFailure: isChained,
        send: (events, options) => this.#context.backpressure.publishBatch(events, bytes, options),
      });
    const answered = results.then((settled) => {
      this.#inFlight.delete(answered);
      this.#answer(batch, settled);
    });
    this.#inFlight.add(answered);
    if (isChained) this.#chain.extend(batch, results);
    return answered;
  }

  #answer(batch: readonly QueuedEvent[], results: readonly PublishResult[]): void {
    for (const event of batch) this.#release(event);
    const receipts: Receipt[] = [];
    for (const [index, result] of results.entries()) {
      const { ref } = batch[index];
      if (result instanceof Error) {
        // A client rejects the rest of a series at its first error, so the earlier answers must come first.
        this.#session.sendReceipts(receipts.splice(0));
        this.#sendError(batch[index], result);
      } else if (ref !== undefined) {
        receipts.push(result.duplicate ? [ref, result.id, result.time, true] : [ref, result.id, result.time]);
      }
    }
    this.#session.sendReceipts(receipts);
    // The answers to all batches of one commit share a write.
    if (this.#bytes === 0) this.#session.flushAnswers();
  }

  #sendError({ topic, ref }: QueuedEvent, error: Error): void {
    const isRefused = error instanceof RefusedEventError;
    this.#session.sendFailure(error, topic, ref, isRefused);
  }
}

function continuesBatch(last: QueuedEvent, next: QueuedEvent): boolean {
  // A bus holds back the rest of a chain until it has stored a schedule, so the next batch would overtake that rest.
  if (isScheduled(last.options) || isScheduled(next.options)) return false;
  return last.follows === undefined ? next.follows === undefined : next.follows === (last.ref ?? NaN);
}

/** The chained events of a client. Each names its predecessor in `follows`, and fails if that one has failed. */
class Chain {
  /** Resolves when the bus has answered the last batch; `undefined` once it has. */
  #pending: Promise<void> | undefined;
  /** The `ref` that an event may follow; `undefined` if the last batch has failed. */
  #lastRef: unknown;

  /** Resolves when the result of an event's predecessor is known; `undefined` if the event need not wait. */
  waitForPredecessor({ follows }: QueuedEvent): Promise<void> | undefined {
    return typeof follows === "number" ? this.#pending : undefined;
  }

  /** Whether the predecessor of an event has failed, or was never sent. */
  isBrokenAt({ follows }: QueuedEvent): boolean {
    return typeof follows === "number" && follows !== this.#lastRef;
  }

  /** Makes a batch the end of the chain. */
  extend(batch: readonly QueuedEvent[], results: Promise<readonly PublishResult[]>): void {
    const pending: Promise<void> = this.#pending = results.then((settled) => {
      // The client may have begun another chain meanwhile.
      if (this.#pending !== pending) return;
      this.#pending = undefined;
      this.#lastRef = settled.some((result) => result instanceof Error) ? undefined : batch.at(-1)?.ref;
    });
  }
}
