/**
 * The ids in a stream of Server-Sent Events. An `EventSource` that reconnects sends only the last one. So each holds
 * all that it takes to resume there: `ID settled=TIME`, or `ID listed=TIME` during a replay. To a client it is opaque.
 *
 * @module
 */
import type { Subscription } from "../bus/bus.ts";
import { BEFORE_ALL, type Position, resumeAfter } from "../bus/position/position.ts";

/** The id of the position before the first event, for an `EventSource` that has received none. */
const START = "__start";

const ID = /^(.*) (settled|listed)=(\S*)$/s;

/**
 * Writes an id.
 *
 * @param id of the last event; `undefined` is the position before the first event
 * @param moments that the subscription reports with that event
 * @returns `undefined` if the id has a character that cannot be in a line
 */
export function formatStreamId(
  id: string | undefined,
  { settled, listed }: Partial<Pick<Subscription, "settled" | "listed">>,
): string | undefined {
  const event = id ?? START;
  if (/[\r\n\0]/.test(event)) return undefined;
  if (settled !== undefined) return `${event} settled=${settled}`;
  if (listed !== undefined) return `${event} listed=${listed}`;
  // An event's id may itself end in " listed=...".
  return ID.test(event) ? `${event} listed=` : event;
}

/**
 * Replaces the moment of an id, for a client that has received no event since.
 *
 * @param id an id with a moment; any other is returned as it is
 * @param settled the new moment
 */
export function withSettled(id: string, settled: string): string {
  const [, event, name] = ID.exec(id) ?? [];
  return event === undefined || name !== "settled" ? id : `${event} settled=${settled}`;
}

/**
 * Reads an id.
 *
 * @param text an id of a stream, or of an event
 */
export function parseStreamId(text: string): Position | { readonly after: string } {
  const [, id = text, name, time = ""] = ID.exec(text) ?? [];
  const moments = time === "" || name === undefined ? {} : { [name]: time };
  return id === START ? BEFORE_ALL : resumeAfter(id, moments);
}
