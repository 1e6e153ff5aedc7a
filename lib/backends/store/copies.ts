/**
 * Finds the stored event that a copy repeats, in a directory or a SQLite bus.
 *
 * A copy is stored at the time of its origin, where the next one finds it. If another event of its topic has that time,
 * the table `origins` names it. A row is only a hint: the event itself decides, since a new one may have got its id.
 *
 * @module
 */
import type { Published } from "../../core/bus/bus.ts";
import {
  findOrigin,
  hasImpliedId,
  isSameEvent,
  markCopy,
  type Origin,
  readOrigin,
  removeOrigin,
  UNKNOWN_BUS,
} from "../../core/bus/publish/origin.ts";
import type { EventParts } from "../../core/event/event.ts";
import { tryParseJson } from "../../platform/encoding/json.ts";
import type { Sqlite } from "../../platform/sqlite/sqlite.ts";

/** The table. `original` is the id at the origin, and `id` that of the stored event. */
export const ORIGIN_SCHEMA: readonly string[] = [
  `CREATE TABLE origins (time TEXT, topic TEXT, original TEXT, id TEXT, PRIMARY KEY (time, topic, original, id))
    STRICT, WITHOUT ROWID`,
  "CREATE INDEX origins_by_id ON origins (id)",
];

/** The ids of NATS and Redis, as JSON. Their events have times that a clock has given. */
const STREAM_ID_PATTERN = /^"(?:\d+-[0-9a-z]{11,13}|\d{13}-\d+)"$/;

/** The other ids that a bus gives, and that do not follow from the time: in a SQLite bus, and of a script's file. */
const STORE_ID_PATTERN = /^"(?:\d{23}Z-|\d{4}-\d\d-\d\dT[^_]+_)/;

/** An event that is to be stored unless the store has its origin. */
export type Copy = Pick<EventParts, "topic" | "headers" | "via"> & { readonly origin: Origin };

/** The events of a store. */
export interface StoredEvents {
  /** Returns `undefined` if no readable event has the id, which may be any text. */
  read(id: string): Omit<EventParts, "payload"> | undefined;
  /** Returns the identity of the bus, which a directory gets at its first use. */
  readIdentity(): string;
}

/** Whether an event has an origin. */
export function isCopy<Event extends { readonly origin?: Origin }>(event: Event): event is Event & { origin: Origin } {
  return event.origin !== undefined;
}

/**
 * Makes this bus the first one of an imported row, unless the row comes from an export. The rows of two buses may have
 * the same ids, and must stay apart in their exports and links.
 */
export function adoptRow<Event extends Copy>(copy: Event, events: StoredEvents): Event {
  const { bus, id } = copy.origin;
  if (bus !== UNKNOWN_BUS || hasImpliedId(copy.origin) || STREAM_ID_PATTERN.test(id) || STORE_ID_PATTERN.test(id)) {
    return copy;
  }
  const origin = { ...copy.origin, bus: events.readIdentity() };
  return { ...copy, origin, ...markCopy(origin, copy.headers) };
}

/**
 * Returns the stored event that a copy repeats.
 *
 * @param idsAtTime the first events with the copy's time and topic
 * @param sql the ledger, if the store has one
 */
export function findOriginal(
  copy: Copy,
  idsAtTime: readonly string[],
  events: StoredEvents,
  sql: Sqlite | undefined,
): Published | undefined {
  const { topic, origin } = copy;
  const select = "SELECT id FROM origins WHERE time = ? AND topic = ? AND original = ?";
  const recordedIds = sql?.allArrays<[string]>(select, origin.time, topic, origin.id).flat() ?? [];
  // The copy may come from an export of this bus.
  const ownId = tryParseJson(origin.id)?.value;
  for (const id of [...recordedIds, ...idsAtTime, ...typeof ownId === "string" ? [ownId] : []]) {
    const event = events.read(id);
    if (event?.topic !== topic) continue;
    if (hasOrigin(event, copy, events)) return { id, time: event.time, duplicate: true };
  }
}

function hasOrigin(event: Omit<EventParts, "payload">, copy: Copy, events: StoredEvents): boolean {
  const { origin } = copy;
  const { via, headers, time } = event;
  const isExported = origin.bus === UNKNOWN_BUS;
  // In format 9, nothing but its time shows the origin of a copy. It has an id of its own, and may have further headers.
  const isDatedByClock = hasImpliedId(origin) || STREAM_ID_PATTERN.test(origin.id);
  if (isExported && isDatedByClock && (via ?? readOrigin(headers)) === undefined) return time === origin.time;
  const bus = isExported ? UNKNOWN_BUS : via?.[0] ?? events.readIdentity();
  return isSameEvent(
    { origin: findOrigin(hasImpliedId(origin) ? { ...event, id: undefined } : event, bus), via },
    copy,
  );
}

/**
 * Returns the parts of a copy without the header of its origin, if that follows from the others. It then keeps its
 * headers as they were, and a directory needs no file for each.
 */
export function implyOrigin({ topic, origin, ...copy }: Copy): Pick<EventParts, "headers" | "via"> | undefined {
  const parts = { headers: removeOrigin(copy.headers), via: copy.via ?? [UNKNOWN_BUS] };
  const implied = findOrigin({ time: origin.time, topic, ...parts }, origin.bus);
  return implied.id === origin.id && implied.bus === origin.bus ? parts : undefined;
}

/** Records the id of a copy that is not the first event with its time and topic. */
export function recordOrigin(sql: Sqlite, { topic, origin }: Copy, id: string): void {
  sql.run("INSERT OR IGNORE INTO origins VALUES (?, ?, ?, ?)", origin.time, topic, origin.id, id);
}

/** Returns the id of one of the recorded copies with the time and the topic of another. */
export function findRecordedId(sql: Sqlite, { topic, origin }: Copy): string | undefined {
  return sql.get<{ id: string }>("SELECT id FROM origins WHERE time = ? AND topic = ?", origin.time, topic)?.id;
}

/** Deletes the rows of removed events. */
export function releaseOrigins(sql: Sqlite, ids: readonly string[]): void {
  if (sql.get("SELECT 1 FROM origins") === undefined) return;
  sql.run("DELETE FROM origins WHERE id IN (SELECT value FROM json_each(?))", JSON.stringify(ids));
}
