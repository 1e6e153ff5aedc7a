/**
 * The record of `event.json` with the position where a subscription begins, which `tell=position` requests:
 * `{"after":{"id","time"},"gone":{"id","time"},"listed":TIME}`. `after` is `null` if the bus has had no event yet, and
 * missing if the bus keeps none. `gone` is the last removed event, if there is one. `listed` is the moment of the
 * position, if the bus reports one. Older servers send neither.
 *
 * @module
 */
import type { Position } from "../../bus/position/position.ts";
import type { EventKey } from "../../bus/event/event.ts";

/**
 * Formats the record.
 *
 * @param position where the subscription begins; `undefined` if the bus keeps no events
 */
export function formatPosition(position: Position | undefined): Uint8Array {
  const after = position && (keyIn(position.after) ?? null);
  const record = { after, gone: keyIn(position?.gone), listed: position?.settled?.time };
  return new TextEncoder().encode(`${JSON.stringify(record)}\n`);
}

/**
 * Parses the record.
 *
 * @param line the line that a server sent
 * @returns the position; `"none"` if the bus keeps no events; `undefined` if the line is not such a record
 */
export function parsePosition(line: Uint8Array): Position | "none" | undefined {
  try {
    const said: unknown = JSON.parse(new TextDecoder().decode(line));
    if (typeof said !== "object" || said === null) return undefined;
    if (!("after" in said)) return "none";
    const after = keyIn(said.after);
    if (after === undefined && said.after !== null) return undefined;
    const settled = "listed" in said && typeof said.listed === "string" ? { settled: { time: said.listed } } : {};
    return { after, seen: [], gone: "gone" in said ? keyIn(said.gone) : undefined, ...settled };
  } catch {
    return undefined;
  }
}

/** Returns the id and the time in a value; `undefined` if it lacks them. */
function keyIn(value: unknown): EventKey | undefined {
  if (typeof value !== "object" || value === null || !("id" in value && "time" in value)) return undefined;
  const { id, time } = value;
  return typeof id === "string" && typeof time === "string" ? { id, time } : undefined;
}
