/**
 * The events of one call of `Spoke.subscribe`, for a `for await` loop.
 *
 * @module
 */
import type { StartPosition } from "../core/bus/position/position.ts";
import type { BusError } from "../platform/errors/bus_error.ts";
import type { SpokeEvent } from "./event.ts";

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
   * is called in their place among the other events, then the subscription continues. If it throws, `next()` rejects.
   *
   * @default a warning on the console, as on any bus
   */
  readonly onGap?: (gap: BusError) => void;
}

/**
 * The events of a subscription. Leaving a `for await` loop cancels it, and so does `await using`.
 *
 * @typeParam Detail type of the payloads
 */
export interface SpokeSubscription<Detail = unknown>
  extends AsyncIterableIterator<SpokeEvent<Detail>, undefined>, AsyncDisposable {
  /** Resolves once no event published from then on can be missed. Rejects if the subscription fails before that. */
  readonly ready: Promise<void>;

  /**
   * Returns the next event; `done` once the subscription is cancelled or the `Spoke` is closed.
   *
   * @throws {BusError} If the hub refuses the subscription or the token, or the connection is lost permanently. The
   * subscription then has no more events.
   * @throws {SlowConsumerError} If the bus keeps no events, and more than 16 MiB of them were waiting to be read.
   */
  next(): Promise<IteratorResult<SpokeEvent<Detail>, undefined>>;

  /** Cancels the subscription. */
  return(): Promise<IteratorResult<SpokeEvent<Detail>, undefined>>;
}
