/**
 * The ids of a SQLite bus's events. They include those of a directory, so a stream of NATS reads each moved id by them.
 *
 * @module
 */
import { isEventName, parseNameTime } from "./event_name.ts";
import type { IdFormat } from "./event_table.ts";

const ID_PATTERN = /^\d{23}Z(?:-[0-9a-z]{8,11}(?:-o)?)?$/;

/**
 * The ids of a SQLite bus. An id is the digits of its time and a Z, and is its own key. It is short because the table
 * has each key twice.
 *
 * An event that has moved here from a directory keeps the name of its file as its id. Its key is the id that its time
 * would have, a slash, and that name.
 */
export const DATABASE_ID_FORMAT: IdFormat = {
  store: "a SQLite bus",
  example: "20260508123456123456789Z",
  isId: (text) => ID_PATTERN.test(text) || isEventName(text),
  toKey: (id) => isFileName(id) ? `${formatId(parseNameTime(id))}/${id}` : id,
  toId: (key) => key.slice(key.indexOf("/") + 1),
  parseTime(id) {
    if (isFileName(id)) return parseNameTime(id);
    const day = `${id.slice(0, 4)}-${id.slice(4, 6)}-${id.slice(6, 8)}`;
    return `${day}T${id.slice(8, 10)}:${id.slice(10, 12)}:${id.slice(12, 14)}.${id.slice(14, 23)}Z`;
  },
  toKeyPrefix(time) {
    const day = time.slice(0, 4) + time.slice(5, 7) + time.slice(8, 10);
    return day + time.slice(11, 13) + time.slice(14, 16) + time.slice(17, 19) + time.slice(20, 29);
  },
};

/** Returns the id of an event that this bus has dated. */
export function formatId(time: string): string {
  return `${DATABASE_ID_FORMAT.toKeyPrefix(time)}Z`;
}

/**
 * Returns the id of a backdated event. It keeps its time, which other events may have, too.
 *
 * @param impliesOrigin whether the event is a copy whose origin follows from its time. The id then ends in `-o`
 */
export function formatCopyId(time: string, seq: number, impliesOrigin = false): string {
  return `${formatId(time)}-${seq.toString(36).padStart(8, "0")}${impliesOrigin ? "-o" : ""}`;
}

/** Whether the id of an event is from a directory. */
export function isFileName(id: string): boolean {
  return id[4] === "-";
}

/** Whether an id, or its key, is that of an event from another bus: a copy, or one that has moved here. */
export function isCopyId(id: string): boolean {
  return id.includes("-");
}
