/**
 * The names of event files in a directory: `<time>_<topic>`, as the shell pair `inotify-pub` and `inotify-sub` writes
 * them. A name is the event's id, also after a move to a SQLite bus.
 *
 * @module
 */
import { decodeTopic, encodeTopic } from "../../core/event/topic.ts";
import { formatTime } from "../../platform/time/clock.ts";
import type { IdFormat } from "./event_table.ts";

/** The parts of a name. */
export interface EventName {
  /** Time of publication, such as `2026-05-08T12:34:56.123456789Z`. */
  readonly time: string;
  /** The decoded topic. It may break the rules for topics, since scripts can write any. */
  readonly topic: string;
}

/**
 * The output of `date --iso-8601=ns` in UTC, with each spelling of that zone. Other programs write `.` or fewer digits.
 * A `/` does not match: with it, a name that another user has written into a file could lead out of the directory.
 */
const NAME_PATTERN =
  /^(\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])T(?:[01]\d|2[0-3]):[0-5]\d:(?:[0-5]\d|60))(?:[,.](\d{1,9}))?(?:\+00:?00|Z)_([^/\0]{0,255})$/;

/** Position of the time zone in a name. */
const ZONE_INDEX = "2026-05-08T12:34:56,123456789".length;

/**
 * The spellings of the time zone, which all programs that read names accept. They encode which sidecar files an event
 * has. So a reader need not search for files that an event does not have.
 */
const ZONE_SPELLINGS = {
  /** The event has no sidecar file. */
  published: "+00:00",
  /** The event has a file in `headers/`. */
  headed: "+0000",
  /** A link or an import has copied the event: a file in `via/`, and perhaps one in `headers/`. */
  linked: "Z",
} as const;

/** How an event was published, which decides how its name spells the time zone. */
export type Spelling = keyof typeof ZONE_SPELLINGS;

/** All spellings. */
export const SPELLINGS: readonly Spelling[] = ["published", "headed", "linked"];

/**
 * Formats the name of an event.
 *
 * @param timeNs nanoseconds since 1970-01-01T00:00:00Z
 * @param topic a valid topic
 * @param spelling `"headed"` if the event has headers, and `"linked"` if a link has copied it
 * @returns a name such as `2026-05-08T12:34:56,123456789+00:00_color`
 */
export function formatName(timeNs: bigint, topic: string, spelling: Spelling = "published"): string {
  return `${formatTime(timeNs).replace(".", ",").replace("Z", ZONE_SPELLINGS[spelling])}_${encodeTopic(topic)}`;
}

/** Whether an event may be a copy with `via`, by its name. If so, `via/` may have a file that lists its buses. */
export function mayBeCopiedByLink(name: string): boolean {
  return name.startsWith("Z_", ZONE_INDEX);
}

/** Whether `headers/` may have a file with the headers of an event, by its name. */
export function mayHaveHeaders(name: string): boolean {
  return name.startsWith("+0000_", ZONE_INDEX) || mayBeCopiedByLink(name);
}

/** Whether a name has the comma that Ollie writes. Otherwise its time zone promises no sidecar file. */
export function isSpeltByOllie(name: string): boolean {
  return name[19] === ",";
}

/**
 * Parses a name.
 *
 * @param name a file's name, without its directory
 * @returns `undefined` if it is not the name of an event
 */
export function parseName(name: string): EventName | undefined {
  const match = NAME_PATTERN.exec(name);
  if (match === null) return undefined;
  const [, second, fraction = "", topic] = match;
  return { time: `${second}.${fraction.padEnd(9, "0")}Z`, topic: decodeTopic(topic) };
}

/** Whether a name is that of an event. */
export function isEventName(name: string): boolean {
  return NAME_PATTERN.test(name);
}

/** Returns the topic in the name of an event. It takes a tenth of the time of {@linkcode parseName}. */
export function parseNameTopic(name: string): string {
  return decodeTopic(name.slice(name.indexOf("_") + 1));
}

/** Returns the time in the name of an event. */
export function parseNameTime(name: string): string {
  return parseName(name)?.time ?? "";
}

/** Whether {@linkcode formatName} would spell a name like this. Such names are ordered by their characters. */
function isCanonical(name: string): boolean {
  return isSpeltByOllie(name) && (name.startsWith("+00:00_", ZONE_INDEX) || mayHaveHeaders(name));
}

/**
 * Returns the key that sorts an event by date: its time, then the whole name. If all names are spelt alike, that is
 * the order of `LC_ALL=C ls`.
 */
export function toSortKey(name: string): string {
  return isCanonical(name) ? name : `${toLowerBoundKey(parseNameTime(name))}+00:00/${name}`;
}

/** Returns the name in a key. It has no `/`, so it cannot lead out of a directory. */
export function sortKeyToName(key: string): string {
  return key.slice(key.lastIndexOf("/") + 1);
}

/**
 * Returns a key that sorts after the keys of the events dated before a time, and before all others.
 *
 * @param time a time such as `2026-05-08T12:34:56.123456789Z`
 */
export function toLowerBoundKey(time: string): string {
  return time.replace(".", ",").slice(0, -1);
}

/** The names as the ids of a table. */
export const FILE_NAME_ID_FORMAT: IdFormat = {
  store: "a directory",
  example: "2026-05-08T12:34:56,123456789+00:00_color",
  isId: isEventName,
  toKey: toSortKey,
  toId: sortKeyToName,
  parseTime: parseNameTime,
  parseTopic: parseNameTopic,
  toKeyPrefix: toLowerBoundKey,
};
