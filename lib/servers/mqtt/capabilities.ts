/**
 * Probes a bus for the capabilities that MQTT needs.
 *
 * @module
 */
import type { RawBus } from "../../core/bus/bus.ts";
import { trySubscribe } from "../../core/bus/subscription/probe.ts";

/** Capabilities of a bus besides delivering live events. */
export interface Capabilities {
  /** Whether the bus has the last retained event of each topic. */
  readonly hasRetained: boolean;
  /** Whether the bus's events are known to carry headers. A channel of Redis refuses them, also behind a hub. */
  readonly hasHeaders: boolean;
  /** Whether a subscription can begin at the position of an earlier one. */
  readonly canResume: boolean;
}

/** The topic of the trial subscriptions. They work with or without events. */
const PROBE_TOPIC = "mqtt";

/**
 * Probes a bus with trial subscriptions. Waits while the bus is unreachable.
 *
 * @throws {BusError} If the bus cannot be subscribed to.
 */
export async function probeCapabilities(bus: RawBus): Promise<Capabilities> {
  // Unless the bus can select events, the router reads all of them. The token of a hub must allow that.
  const { refusal } = await trySubscribe(bus, bus.capabilities.select ? PROBE_TOPIC : ">");
  if (refusal !== undefined) throw refusal;
  const retainedProbe = await trySubscribe(bus, PROBE_TOPIC, { from: "retained", until: "now" });
  // A passing fault must not turn retained messages off until the server restarts.
  const hasRetained = retainedProbe.refusal?.retryable ?? true;
  const canResume = (await trySubscribe(bus, PROBE_TOPIC, { resumable: true })).position !== undefined;
  // A server that is not ready reports no capabilities. Stored events show that it has headers.
  const isReported = await bus.ping().then(() => true, () => false);
  return { hasRetained, canResume, hasHeaders: isReported ? bus.capabilities.headers : hasRetained || canResume };
}
