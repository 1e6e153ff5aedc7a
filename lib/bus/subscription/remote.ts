/**
 * A subscription to a bus in another process. The events that the server has sent wait in memory, in order, until the
 * subscriber asks for them.
 *
 * A server also reports moments ({@linkcode Subscription.settled}, {@linkcode Subscription.listed}). They have their
 * place among the events, since each holds for the events before it.
 *
 * @module
 */
import { Queue } from "../../internal/async/queue.ts";
import type { SubscribeOptions } from "../bus.ts";
import { BusError } from "../errors.ts";
import type { BusEvent } from "../event/event.ts";
import { type Arrival, PulledSubscription, queuedBytes } from "./subscription.ts";

/** A moment that a server has reported: {@linkcode Subscription.settled} or {@linkcode Subscription.listed}. */
export interface Moment {
  readonly settled?: string;
  readonly listed?: string;
}

/**
 * Refuses a subscription that begins now and has a `windowMs`, since it asks which events there are already. Servers do
 * not report them.
 *
 * @param address address of the server
 * @param options options of the subscription
 * @throws {BusError} If `from` is `"now"` and `windowMs` is not 0.
 */
export function checkWindow(address: string, { from = "now", windowMs = 0 }: SubscribeOptions): void {
  if (from !== "now" || windowMs === 0) return;
  throw new BusError(
    `cannot subscribe to ${address} from now with a cursor or "windowMs": the server does not report the events ` +
      "before now; begin at the start or after an event",
  );
}

/** A queue of the events that a server has sent. */
export abstract class RemoteSubscription extends PulledSubscription {
  readonly #ahead = new Queue<Arrival | Moment>();
  /** Whether the server has sent the last event. */
  #isWhole = false;
  #aheadBytes = 0;
  /** The last moment before the next event. `listed` holds only as long as no other moment has come since. */
  #moment: Moment | undefined;

  /** Bytes of the events that wait for the subscriber. */
  protected get aheadBytes(): number {
    return this.#aheadBytes;
  }

  /** The server may have further events, which are not known here. */
  override get caughtUp(): undefined {
    return undefined;
  }

  override get settled(): string | undefined {
    for (let first; (first = this.#ahead.first) !== undefined && isMoment(first) && first.listed === undefined;) {
      this.#moment = first;
      this.#ahead.shift();
    }
    return this.#moment?.settled;
  }

  override get listed(): string | undefined {
    return this.settled === undefined ? this.#moment?.listed : undefined;
  }

  /** Adds an event or an error that the server has sent. */
  protected put(arrival: Arrival): void {
    this.#aheadBytes += queuedBytes(arrival);
    this.#ahead.push(arrival);
    this.wake();
  }

  /** Records that the server has sent the last event of the subscription. */
  protected putEnd(): void {
    this.#isWhole = true;
    this.wake();
  }

  /** Only the server knows. */
  protected override get isDrained(): boolean {
    return false;
  }

  /** Adds a moment that the server has reported after the last event. */
  protected putMoment(moment: Moment): void {
    this.#ahead.push(moment);
  }

  /**
   * Records that the next event comes from another connection, in another order. So the last moment does not go with
   * it.
   */
  protected reconnected(): void {
    this.#ahead.push({});
  }

  protected take(): BusEvent | undefined {
    let next = this.#ahead.shift();
    for (; next !== undefined && isMoment(next); next = this.#ahead.shift()) this.#moment = next;
    if (next === undefined) {
      if (this.#isWhole) this.end();
      return undefined;
    }
    this.#aheadBytes -= queuedBytes(next);
    this.taken();
    if (next instanceof Error) throw next;
    return next;
  }

  /** Is called when the subscriber has taken an event, so that there is room for more. */
  protected abstract taken(): void;

  protected release(): void {
    this.#ahead.clear();
    this.#aheadBytes = 0;
  }
}

function isMoment(item: Arrival | Moment): item is Moment {
  return !(item instanceof Error || "id" in item);
}
