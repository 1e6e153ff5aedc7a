/**
 * Topics and filters of MQTT, as those of a bus. Levels are segments: `home/kitchen` is `home.kitchen`.
 *
 * A level can have characters that a segment cannot have, such as a dot or a space. They are percent-encoded, so each
 * topic name of MQTT has a topic of its own.
 *
 * Some segments are not the encoding of any level, such as `sms:+49` and `a%41`. Their levels are escaped: `sms:%%2B49`
 * and `a%%2541`. The escape is not `%2B`, since devices put URL-encoded ids into their topics. No encoder writes `%%`.
 * A level counts as escaped only if it is exactly the name of such a segment, so no topic has two names.
 *
 * A dot in an id is a `/` too, since `sensor.aa:bb.temp` must be `sensor/aa:bb/temp` and can have only one name.
 *
 * @module
 */
import { DIRECT_TOPIC, percentEncode } from "../../core/event/topic.ts";
import { checkFilter } from "../../core/filter/filter.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { MqttError, Reason } from "./reason.ts";

/** Topic names and topics without a character to encode, as nearly all are. */
const PLAIN_NAME = /^(?!__)[\w:-]+(?:\/[\w:-]+)*$/;
const PLAIN_TOPIC = /^(?!__)[\w:-]+(?:\.[\w:-]+)*$/;

/**
 * The characters that are encoded anywhere in a level. A `%` is encoded only where it would look like the start of an
 * encoded character.
 */
// deno-lint-ignore no-control-regex
const CHARACTERS_TO_ENCODE = /%(?=[0-9A-F]{2})|[.\s\0-\x1f\x7f-\x9f]/g;

/** A segment that a bus would read as a wildcard. Its last character is encoded. */
const WILDCARD = /^[*>]$|:\*$/;

/** The characters that an escaped level replaces, and their escapes. */
const CHARACTERS_TO_ESCAPE = /[#%+/]/g;
const ESCAPES = /%%(2[35BF])/g;

/** Matches a text with a character that no level has, or that no segment has. */
const NOT_IN_LEVEL = /[#+/\0]/;
// deno-lint-ignore no-control-regex
const NOT_IN_SEGMENT = /[.\s\0-\x1f\x7f-\x9f]/;

/** The place of a level or a segment in its topic. */
interface Place {
  readonly isFirst: boolean;
  /** Whether there is no other. Then a level cannot be empty. */
  readonly isOnly: boolean;
  /** Whether the topic is `direct:NAME`, whose levels cannot have a dot. */
  readonly isDirect: boolean;
}

/** Stands for an empty level, since no segment is empty. */
const EMPTY_LEVEL = "%";

/**
 * Maximum characters of a topic name or a topic filter: as many as a filter of a bus may have. To convert the 64 KB
 * that a field can have would take up to 0.1 s.
 */
const MAX_CHARACTERS = 1000;

/**
 * Converts a topic name of MQTT to a topic.
 *
 * @param name a name such as `home/kitchen`
 * @returns the topic, which may be too long for a bus
 * @throws {MqttError} If the name is empty, much too long, has a wildcard, or is `direct:NAME` with a dot.
 */
export function toBusTopic(name: string): string {
  checkLength(name, Reason.topicNameInvalid);
  if (PLAIN_NAME.test(name)) return name.replaceAll("/", ".");
  const reason = name === "" ? "is empty" : /[+#]/.test(name) ? "has a wildcard" : undefined;
  if (reason !== undefined) {
    throw new MqttError(Reason.topicNameInvalid, `the topic name ${JSON.stringify(name)} ${reason}; use another one`);
  }
  // With its dot encoded, `direct:ann.lee` would reach a client that has signed up as `ann%2Elee`.
  if (DIRECT_TOPIC.test(name) && name.includes(".")) {
    throw new MqttError(Reason.topicNameInvalid, `the direct topic ${JSON.stringify(name)} has a dot; write / instead`);
  }
  return convertParts(name, "/", toSegment).join(".");
}

/**
 * Converts a topic to a topic name of MQTT.
 *
 * @param topic a topic such as `home.kitchen`
 * @returns the name; `undefined` if the text breaks the rules of topics, as a file name or a header can
 */
export function toMqttTopicName(topic: string): string | undefined {
  if (PLAIN_TOPIC.test(topic)) return topic.replaceAll(".", "/");
  const name = convertParts(topic, ".", toLevel).join("/");
  return !name.includes("\0") && tryOrUndefined(() => toBusTopic(name)) === topic ? name : undefined;
}

/** A topic filter of MQTT, as a bus has it. */
export interface BusFilters {
  /** Filters that match the same topics: `a/#` also matches `a`. */
  readonly filters: readonly string[];
  /** Whether a topic that matches these filters also matches in MQTT, whose wildcards match less. */
  readonly matches: (topic: string) => boolean;
  /** The name of the shared subscription, if the filter begins with `$share/NAME/`. */
  readonly shareName: string | undefined;
}

/**
 * Converts a topic filter of MQTT.
 *
 * @param text a filter such as `home/+/temperature`, `home/#` or `$share/workers/jobs/#`
 * @throws {MqttError} If the text is not a filter.
 * @throws {FilterError} If the filter is too long for a bus.
 */
export function toBusFilters(text: string): BusFilters {
  checkLength(text, Reason.topicFilterInvalid);
  const [prefix = "", shareName] = /^\$share\/([^/+#]+)\//.exec(text) ?? [];
  const filter = text.slice(prefix.length);
  const levels = filter.split("/");
  const isInvalid = filter === "" || filter.startsWith("$share/") ||
    levels.some((level, index) => /[+#]/.test(level) && level !== "+" && (level !== "#" || index < levels.length - 1));
  if (isInvalid) throw new MqttError(Reason.topicFilterInvalid, `${JSON.stringify(text)} is not a topic filter`);
  const hasMultiLevelWildcard = levels.at(-1) === "#";
  const segments = convertParts(filter, "/", (level, place) => level === "+" ? "*" : toSegment(level, place));
  const parent = (hasMultiLevelWildcard ? segments.slice(0, -1) : segments).join(".");
  const filters = !hasMultiLevelWildcard ? [parent] : parent === "" ? [">"] : [parent, `${parent}.>`];
  filters.forEach(checkFilter);
  return { filters, matches: createMatcher(filter), shareName };
}

/**
 * Returns the test for MQTT's narrower wildcards. None matches a `$` at the start of a topic. And `+` matches one
 * level, whereas a last `*` also takes an id with dots, and `*` alone matches all topics.
 */
function createMatcher(filter: string): BusFilters["matches"] {
  const allowsDollar = (topic: string) => !topic.startsWith("$") || filter.startsWith("$");
  if (!filter.endsWith("+")) return allowsDollar;
  const levelCount = filter.split("/").length;
  return (topic) => allowsDollar(topic) && countSegments(topic) === levelCount;
}

/** Counts the segments of a topic. This runs for each delivery, so it allocates nothing. */
function countSegments(topic: string): number {
  let count = 1;
  for (let dot = topic.indexOf("."); dot >= 0; dot = topic.indexOf(".", dot + 1)) count++;
  return count;
}

/** Refuses a topic name or a topic filter that is much too long, with one of {@linkcode Reason}. */
export function checkLength(text: string, reason: number): void {
  if (text.length <= MAX_CHARACTERS) return;
  throw new MqttError(
    reason,
    `${JSON.stringify(`${text.slice(0, 20)}...`)} has ${text.length} characters, and ${MAX_CHARACTERS} are allowed`,
  );
}

/** Converts each level of a topic name or a topic filter, or each segment of a topic. */
function convertParts(text: string, separator: string, convert: (part: string, place: Place) => string): string[] {
  const parts = text.split(separator);
  const [isOnly, isDirect] = [parts.length === 1, DIRECT_TOPIC.test(text)];
  return parts.map((part, index) => convert(part, { isFirst: index === 0, isOnly, isDirect }));
}

function toSegment(level: string, place: Place): string {
  return unescapeLevel(level, place) ?? encodeLevel(level, place);
}

function toLevel(segment: string, place: Place): string {
  return decodeSegment(segment, place) ?? escapeSegment(segment);
}

function encodeLevel(level: string, { isFirst }: Place): string {
  if (level === "") return EMPTY_LEVEL;
  if (level === EMPTY_LEVEL) return percentEncode(EMPTY_LEVEL);
  const segment = level.replace(CHARACTERS_TO_ENCODE, percentEncode);
  if (WILDCARD.test(segment)) return `${segment.slice(0, -1)}${percentEncode(segment.slice(-1))}`;
  return isFirst && segment.startsWith("__") ? `${percentEncode("_")}${segment.slice(1)}` : segment;
}

/** Returns the level that a segment encodes; `undefined` if there is none, so that the segment needs an escaped one. */
function decodeSegment(segment: string, place: Place): string | undefined {
  if (segment === EMPTY_LEVEL) return place.isOnly ? undefined : "";
  const level = tryOrUndefined(() => segment.replace(/(?:%[0-9A-F]{2})+/g, decodeURIComponent));
  if (level === undefined || NOT_IN_LEVEL.test(level) || (place.isDirect && level.includes("."))) return undefined;
  return toSegment(level, place) === segment ? level : undefined;
}

function escapeSegment(segment: string): string {
  return segment.replace(CHARACTERS_TO_ESCAPE, (character) => `%${percentEncode(character)}`);
}

/** Returns the segment that a level escapes; `undefined` if the level is not an escaped one. */
function unescapeLevel(level: string, place: Place): string | undefined {
  if (!level.includes("%%")) return undefined;
  const segment = level.replace(ESCAPES, (_, hex) => decodeURIComponent(`%${hex}`));
  // An escaped level must not become a wildcard, several segments, or a reserved topic.
  const isSegment = !NOT_IN_SEGMENT.test(segment) && !WILDCARD.test(segment) &&
    !(place.isFirst && segment.startsWith("__"));
  // The recursion ends, since each round halves the number of `%`.
  return isSegment && escapeSegment(segment) === level && decodeSegment(segment, place) === undefined
    ? segment
    : undefined;
}
