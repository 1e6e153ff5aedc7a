/**
 * The origin of an event, by which a bus recognizes a copy. Two events of a topic are the same if they have the same
 * time and id on the same first bus. A line of an export may not name its bus, and then matches each.
 *
 * A copy has its origin in a header, which passes through each store, server and export.
 *
 * @module
 */
import { type JsonText, stringifyJson } from "../../../platform/encoding/json.ts";
import type { EventParts } from "../../event/event.ts";
import { ORIGIN_HEADER } from "../../event/headers.ts";
import { encodeTopic } from "../../event/topic.ts";
import type { RawPublishOptions } from "../bus.ts";
import { hashScheduleKey } from "./recurrence.ts";

/** Where an event was stored first. */
export interface Origin {
  readonly time: string;
  /** The identity of the bus, or {@linkcode UNKNOWN_BUS}. */
  readonly bus: string;
  /** The id as JSON. An id that follows from the time and the topic is one of {@linkcode IMPLIED_IDS}. */
  readonly id: string;
}

/** The parts of an event from which its origin follows. Without an `id`, that follows from the time and the topic. */
export type Identifiable = Pick<EventParts, "time" | "topic" | "headers" | "via"> & { readonly id?: string | JsonText };

/** The first bus of an imported line. It has the form of an identity, so that `via` can hold it. */
export const UNKNOWN_BUS = "f".repeat(32);

/** A directory can have two events with one time and topic, if only one of them has headers. */
const IMPLIED_IDS = { withoutHeaders: "plain", withHeaders: "headed" } as const;

/** An id that a header can hold. The longest is the name of a file. */
const SHORT_ID_PATTERN = /^\P{Cc}{1,400}$/u;

const HEADER_PATTERN = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z) (-|[0-9a-f]{32}) (.{1,800})$/s;

/**
 * Returns the origin of an event.
 *
 * @param bus the identity of the bus that has the event
 */
export function findOrigin({ id, time, topic, headers, via }: Identifiable, bus: string): Origin {
  const recorded = readOrigin(headers);
  if (recorded !== undefined) return recorded;
  if (id === undefined || followsFromTime(id, time, topic)) {
    return { time, bus: via?.[0] ?? bus, id: headers ? IMPLIED_IDS.withHeaders : IMPLIED_IDS.withoutHeaders };
  }
  const json = stringifyJson(id);
  return { time, bus: via?.[0] ?? bus, id: SHORT_ID_PATTERN.test(json) ? json : hashScheduleKey("", json) };
}

/** Whether an id is one that a directory or a SQLite bus gives to only one event with its time and topic. */
function followsFromTime(id: string | JsonText, time: string, topic: string): boolean {
  if (typeof id !== "string") return false;
  const [, digits] = /^(\d{23})Z(?:-\w+-o)?$/.exec(id) ?? [];
  if (digits !== undefined) return digits === time.replace(/\D/g, "");
  const [, date, name] = /^(.{19},\d{9})(?:\+00:?00|Z)_(.*)$/s.exec(id) ?? [];
  return date === time.slice(0, -1).replace(".", ",") && name === encodeTopic(topic);
}

/** Whether the id of an origin follows from its time and topic. */
export function hasImpliedId({ id }: Origin): boolean {
  return id === IMPLIED_IDS.withoutHeaders || id === IMPLIED_IDS.withHeaders;
}

/** An event with its origin. */
type Located = Pick<EventParts, "via"> & { readonly origin: Origin };

/**
 * Whether two events of one topic are the same. An unknown bus matches a known one only if links have brought the event
 * from there. Otherwise, both may come from one export, in which they were two events.
 */
export function isSameEvent(a: Located, b: Located): boolean {
  const standsFor = (line: Located, { origin, via }: Located) =>
    line.origin.bus === UNKNOWN_BUS && origin.bus === via?.[0];
  return a.origin.time === b.origin.time && a.origin.id === b.origin.id &&
    (a.origin.bus === b.origin.bus || standsFor(a, b) || standsFor(b, a));
}

/** Returns the origin in the headers of an event, if they have one. */
export function readOrigin(headers: EventParts["headers"]): Origin | undefined {
  const text = headers?.[ORIGIN_HEADER];
  const match = text === undefined ? null : HEADER_PATTERN.exec(text);
  return match === null ? undefined : { time: match[1], bus: match[2] === "-" ? UNKNOWN_BUS : match[2], id: match[3] };
}

/** Returns the options with which an event is published as a copy. */
export function markCopy(origin: Origin, headers: EventParts["headers"]): Pick<EventParts, "time" | "headers"> {
  const { time, bus, id } = origin;
  return { time, headers: { ...headers, [ORIGIN_HEADER]: `${time} ${bus === UNKNOWN_BUS ? "-" : bus} ${id}` } };
}

/**
 * Gives a backdated event that has no origin one of its own. Its id would not do: another bus, or this one after a
 * prune, may give that id to another event with the same time.
 */
export function ensureOrigin<Options extends RawPublishOptions>(options: Options): Options {
  const { time, headers } = options;
  if (time === undefined || readOrigin(headers)?.time === time) return options;
  return { ...options, ...markCopy({ time, bus: UNKNOWN_BUS, id: `"${crypto.randomUUID()}"` }, headers) };
}

/** Returns the headers without the origin; `undefined` if no others remain. */
export function removeOrigin(headers: EventParts["headers"]): EventParts["headers"] {
  const { [ORIGIN_HEADER]: _origin, ...others } = headers ?? {};
  return Object.keys(others).length === 0 ? undefined : others;
}
