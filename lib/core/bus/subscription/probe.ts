/**
 * Probes the capabilities of a bus with a subscription that is cancelled at once. A bus in another process has no other
 * way to report that.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import type { RawBus, RawSubscribeOptions } from "../bus.ts";
import type { Position } from "../position/position.ts";
import { REJECT_ON_LOSS } from "./subscription.ts";

/** The outcome of a probe. */
export interface SubscriptionProbe {
  /** The error, if the bus has refused the subscription or cannot be reached. */
  readonly refusal?: BusError;
  /** The position of the probing subscription. A resumable subscription has one if the bus keeps events. */
  readonly position?: Position;
}

/**
 * Subscribes, and cancels the subscription once it is ready. Waits while the bus is unreachable.
 *
 * @param filters the filters to try; they need not match any event
 * @param options the subscription options to try. With `until: "now"`, the probe also reads the first event, since a
 *   refusal may come only then
 */
export async function trySubscribe(
  bus: RawBus,
  filters: string | readonly string[],
  options: RawSubscribeOptions = {},
): Promise<SubscriptionProbe> {
  try {
    await using subscription = bus.subscribe(filters, { ...options, ...REJECT_ON_LOSS });
    await (options.until === "now" ? subscription.next() : subscription.ready);
    return { position: subscription.position };
  } catch (error) {
    if (error instanceof BusError) return { refusal: error };
    throw error;
  }
}
