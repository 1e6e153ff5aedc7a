/**
 * Retained events: those that a publisher marks as the state of their topic, as MQTT does. A bus keeps the last one of
 * each topic, whatever else it removes. One with an empty payload clears the topic.
 *
 * `bus.subscribe(filter, { from: "retained" })` returns them, then live events.
 *
 * @see https://docs.oasis-open.org/mqtt/mqtt/v5.0/os/mqtt-v5.0-os.html#_Toc3901104
 * @module
 */
import type { EventHeaders } from "./event.ts";

/** The header that marks an event as retained, if its value is `true`. */
export const RETAIN_HEADER = "retain";

/** Whether the headers of an event mark it as retained. */
export function isRetained(headers: EventHeaders | undefined): boolean {
  return headers?.[RETAIN_HEADER] === "true";
}
