/**
 * Finds out what a bus can do for MQTT clients.
 *
 * @module
 */
import type { Bus, SubscribeOptions } from "../bus/bus.ts";
import { BusError } from "../bus/errors.ts";
import { REJECT } from "../bus/subscription/subscription.ts";

/** Capabilities of a bus besides delivering live events. */
export interface Capabilities {
  /** Whether it has the last retained event of each topic. */
  readonly hasRetained: boolean;
  /** Whether its events are known to carry headers. A channel of Redis refuses them, also behind a hub. */
  readonly hasHeaders: boolean;
  /** Whether a subscription can begin at the position of an earlier one. */
  readonly canResume: boolean;
}

/** The topic of the trial subscriptions. They work with or without events. */
const TOPIC = "mqtt";

/**
 * Finds out what a bus can do. Waits while the bus is away.
 *
 * @param bus any bus
 * @throws {BusError} If the bus cannot be subscribed to.
 */
export async function capabilitiesOf(bus: Bus): Promise<Capabilities> {
  {
    await using live = bus.subscribe(TOPIC);
    await live.ready;
  }
  const hasRetained = await succeeds(bus, { from: "retained", until: "now" }, (subscription) => subscription.next());
  const canResume = await succeeds(bus, { resumable: true }, async (subscription) => {
    await subscription.ready;
    return subscription.position !== undefined;
  });
  return { hasRetained, canResume, hasHeaders: hasRetained || canResume || bus.keepsPublisher !== false };
}

/** Tries a subscription with these options. Returns false if the bus refuses it, or if `use` returns false. */
async function succeeds(
  bus: Bus,
  options: SubscribeOptions,
  use: (subscription: ReturnType<Bus["subscribe"]>) => Promise<unknown>,
): Promise<boolean> {
  try {
    await using subscription = bus.subscribe(TOPIC, { ...options, ...REJECT });
    return await use(subscription) !== false;
  } catch (error) {
    if (error instanceof BusError) return false;
    throw error;
  }
}
