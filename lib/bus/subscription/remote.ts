/**
 * A subscription to a bus in another process. The events that the server has sent wait in memory, in order, until the
 * subscriber asks for them. Each waits with the position after it.
 *
 * @module
 */
import { Queue } from "../../async/queue.ts";
import type { BusEvent } from "../../event/event.ts";
import type { Position } from "../position/position.ts";
import { type Arrival, PulledSubscription, queuedBytes } from "./subscription.ts";

interface Queued {
  readonly arrival: Arrival;
  position: Position | undefined;
}

/** A queue of the events that a server has sent. */
export abstract class RemoteSubscription extends PulledSubscription {
  readonly #ahead = new Queue<Queued>();
  /** Whether the server has sent the last event. */
  #isWhole = false;
  #aheadBytes = 0;
  #position: Position | undefined;

  /** Bytes of the events that wait for the subscriber. */
  protected get aheadBytes(): number {
    return this.#aheadBytes;
  }

  /** The server may have further events, which are not known here. */
  override get caughtUp(): undefined {
    return undefined;
  }

  override get position(): Position | undefined {
    return this.#position;
  }

  /**
   * Adds an event or an error that the server has sent.
   *
   * @param position the position after it; without one, the position before it still holds
   */
  protected put(arrival: Arrival, position?: Position): void {
    this.#aheadBytes += queuedBytes(arrival);
    this.#ahead.push({ arrival, position });
    this.wake();
  }

  /** Adds a position that the server has sent without an event. It holds once the events before it have been taken. */
  protected putPosition(position: Position): void {
    if (this.#ahead.last === undefined) this.#position = position;
    else this.#ahead.last.position = position;
  }

  /** Records that the server has sent the last event of the subscription. */
  protected putEnd(): void {
    this.#isWhole = true;
    this.wake();
  }

  /** Always `false`: the server reports the end explicitly. */
  protected override get isDrained(): boolean {
    return false;
  }

  protected take(): BusEvent | undefined {
    const next = this.#ahead.shift();
    if (next === undefined) {
      if (this.#isWhole) this.end();
      return undefined;
    }
    const { arrival, position } = next;
    this.#position = position ?? this.#position;
    this.#aheadBytes -= queuedBytes(arrival);
    this.taken();
    if (arrival instanceof Error) throw arrival;
    return arrival;
  }

  /** Is called when the subscriber has taken an event, so that flow control can request more. */
  protected abstract taken(): void;

  protected release(): void {
    this.#ahead.clear();
    this.#aheadBytes = 0;
  }
}
