/**
 * The check of `ollie doctor` for stored MQTT sessions.
 *
 * @module
 */
import type { RawBus } from "../../../core/bus/bus.ts";
import { pluralize } from "../../../platform/encoding/plural.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { errorToFinding, type Finding, ok } from "./finding.ts";

/** Returns the number of the sessions, if the bus has any. */
export async function checkSessions(bus: RawBus): Promise<Finding[]> {
  try {
    const sessions = await bus.sessions?.list() ?? [];
    if (sessions.length === 0) return [];
    const offline = sessions.filter(({ disconnected }) => disconnected !== undefined).length;
    const count = pluralize(sessions.length, "MQTT session");
    return [ok("sessions", `${count}, ${offline} of them offline; ollie sessions BUS lists them`)];
  } catch (error) {
    return [errorToFinding("sessions", errorMessage(error), "run ollie sessions BUS")];
  }
}
