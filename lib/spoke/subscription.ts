/**
 * The events of one call of `Spoke.subscribe`, for a `for await` loop.
 *
 * @module
 */
import type { HubClient } from "../backends/hub/hub_client.ts";
import type { Subscriber } from "../backends/hub/options.ts";
import type { ReceivedEnvelope } from "../backends/hub/received_envelope.ts";
import type { Position, StartPosition } from "../core/bus/position/position.ts";
import { Queue } from "../platform/async/queue.ts";
import { BusError, SlowConsumerError } from "../platform/errors/bus_error.ts";
import { SpokeEvent, toSpokeEvent } from "./event.ts";

/** Maximum characters of envelopes that are queued for a subscriber. */
const MAX_QUEUED_CHARACTERS = 16 * 1024 * 1024;

/** Options of {@linkcode Spoke.subscribe}. */
export interface SpokeSubscribeOptions {
  /**
   * The stored events to begin with: `"start"` for all, `"latest"` for the last of each topic, `{ last: 50 }`,
   * `{ since: time }` or `{ after: id }`. Live events follow, and none is missed or repeated in between. The bus must
   * keep its events.
   *
   * @default {"now"}
   */
  readonly from?: StartPosition;
  /** Cancels the subscription when it is aborted. */
  readonly signal?: AbortSignal;
  /**
   * Receives a gap: events were removed, could not be read, or may have been missed while the hub was unreachable. It
   * is called in their place among the other events, then the subscription continues.
   *
   * @default `next()` rejects with the error
   */
  readonly onGap?: (gap: BusError) => void;
}

/**
 * The events of a subscription. Leaving a `for await` loop cancels it.
 *
 * @typeParam Detail type of the payloads
 */
export interface SpokeSubscription<Detail = unknown> extends AsyncIterableIterator<SpokeEvent<Detail>, undefined> {
  /** Resolves once no event published from then on can be missed. Rejects if the subscription ends before that. */
  readonly ready: Promise<void>;

  /**
   * Returns the next event; `done` once the subscription is cancelled or the `Spoke` is closed.
   *
   * @throws {BusError} If the hub refuses the subscription or the token, the connection is lost permanently, or there
   * is a gap. The subscription then has no more events.
   * @throws {SlowConsumerError} If more than 16 MiB of live events were waiting to be read.
   */
  next(): Promise<IteratorResult<SpokeEvent<Detail>, undefined>>;

  /** Cancels the subscription. */
  return(): Promise<IteratorResult<SpokeEvent<Detail>, undefined>>;
}

/** An event or a gap that the subscriber has yet to read. */
interface QueueEntry {
  readonly item: SpokeEvent | BusError;
  readonly size: number;
}

/** Queues events, gaps and the final error in the order in which they happened. */
export class QueuedSubscription implements SpokeSubscription {
  readonly ready: Promise<void>;
  readonly #client: HubClient;
  readonly #eventType: string;
  readonly #options: SpokeSubscribeOptions;
  readonly #queue = new Queue<QueueEntry>();
  /** Cancel the subscription when one of them is aborted. */
  readonly #signals: readonly (AbortSignal | undefined)[];
  readonly #cancel = () => void this.return();
  #subscriber: Subscriber;
  /** Where to resume once the queue is empty, if the subscription has paused. */
  #resumePosition: Position | undefined;
  #queuedCharacters = 0;
  #hasEnded = false;
  #failure: unknown;
  /** Resolves at the next change. It exists only while a caller waits. */
  #changed: PromiseWithResolvers<void> | undefined;

  /**
   * @param closeSignal is aborted when the `Spoke` closes
   * @param name the `type` of the events
   * @param filter a valid filter
   */
  constructor(
    client: HubClient,
    closeSignal: AbortSignal,
    name: string,
    filter: string,
    options: SpokeSubscribeOptions,
  ) {
    this.#client = client;
    this.#eventType = name;
    this.#options = options;
    const ready = Promise.withResolvers<void>();
    this.#subscriber = {
      filter,
      from: options.from,
      onEvent: (topic, received, text) => {
        // The hub answers after the stored events, and the caller may want to read them meanwhile.
        // An event without a `ref` proves nothing, since it may have come for another filter.
        if (received.ref !== undefined) ready.resolve();
        this.#receive(topic, received, text.length);
      },
      onGap: (reason) => this.#handleGap(reason),
      onFailure: (error) => this.#fail(error),
    };
    client.subscribe(this.#subscriber);
    client.waitUntilSubscribed([this.#subscriber]).then(ready.resolve, ready.reject);
    this.ready = ready.promise;
    this.ready.catch((error) => this.#fail(error));
    this.#signals = [closeSignal, options.signal];
    for (const signal of this.#signals) signal?.addEventListener("abort", this.#cancel);
    if (options.signal?.aborted) queueMicrotask(this.#cancel);
  }

  /** Adds an event, whose envelope has `size` characters. */
  #receive(topic: string, received: ReceivedEnvelope, size: number): void {
    if (this.#queuedCharacters > MAX_QUEUED_CHARACTERS) {
      return this.#fail(
        new SlowConsumerError(
          `cannot keep up with ${JSON.stringify(this.#eventType)}: more than 16 MiB of events are unread; ` +
            "read faster, or cancel the subscription",
        ),
      );
    }
    this.#push(toSpokeEvent(this.#eventType, topic, received), size);
    if (
      this.#queuedCharacters <= MAX_QUEUED_CHARACTERS || (this.#options.from ?? "now") === "now" ||
      received.position === undefined
    ) return;
    // Unsubscribe, and resume from this position later. Pausing the shared connection would stall other subscriptions.
    this.#resumePosition = received.position;
    this.#client.unsubscribe(this.#subscriber);
  }

  #resume(after: Position): void {
    this.#resumePosition = undefined;
    this.#subscriber = { ...this.#subscriber, from: { after } };
    this.#client.subscribe(this.#subscriber);
    this.#client.waitUntilSubscribed([this.#subscriber]).catch((error) => this.#fail(error));
  }

  #handleGap(reason: string): void {
    const message = `cannot receive every event of ${JSON.stringify(this.#eventType)}: ${reason}`;
    if (this.#options.onGap === undefined) {
      this.#fail(new BusError("gap", `${message}; pass onGap to continue after a gap`));
    } else this.#push(new BusError("gap", message), 0);
  }

  /** Ends the subscription with an error, which follows the queued events. */
  #fail(error: unknown): void {
    if (this.#hasEnded) return;
    this.#failure = error;
    this.#end();
  }

  async next(): Promise<IteratorResult<SpokeEvent, undefined>> {
    while (this.#queue.size > 0 || !this.#hasEnded) {
      const queued = this.#queue.shift();
      if (queued === undefined) {
        if (this.#resumePosition !== undefined) this.#resume(this.#resumePosition);
        await (this.#changed ??= Promise.withResolvers()).promise;
        continue;
      }
      this.#queuedCharacters -= queued.size;
      if (queued.item instanceof SpokeEvent) return { done: false, value: queued.item };
      try {
        this.#options.onGap?.(queued.item);
      } catch (error) {
        this.return();
        throw error;
      }
    }
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure !== undefined) throw failure;
    return { done: true, value: undefined };
  }

  return(): Promise<IteratorResult<SpokeEvent, undefined>> {
    this.#queue.clear();
    this.#failure = undefined;
    if (!this.#hasEnded) this.#end();
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  #push(item: QueueEntry["item"], size: number): void {
    if (this.#hasEnded) return;
    this.#queue.push({ item, size });
    this.#queuedCharacters += size;
    this.#wake();
  }

  #end(): void {
    this.#hasEnded = true;
    for (const signal of this.#signals) signal?.removeEventListener("abort", this.#cancel);
    this.#client.unsubscribe(this.#subscriber);
    this.#wake();
  }

  #wake(): void {
    this.#changed?.resolve();
    this.#changed = undefined;
  }
}
