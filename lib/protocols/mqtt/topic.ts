/**
 * Topics and filters of MQTT, as those of a bus. Levels are segments: `home/kitchen` is `home.kitchen`.
 *
 * A level can have characters that a segment cannot have, such as a dot or a space. They are percent-encoded, so each
 * topic name of MQTT has a topic of its own. A topic whose segment has a `/`, `+` or `#` has no name in MQTT.
 *
 * A dot in an id is a `/` too, since `sensor.aa:bb.temp` must be `sensor/aa:bb/temp` and can have only one name.
 *
 * @module
 */
import { DIRECT_TOPIC, percentEncode } from "../../core/event/topic.ts";
import { checkFilter } from "../../core/filter/filter.ts";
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
  return name.split("/").map(encodeLevel).join(".");
}

/**
 * Converts a topic to a topic name of MQTT.
 *
 * @param topic a topic such as `home.kitchen`
 * @returns the name; `undefined` if {@linkcode toBusTopic} converts no name to this topic
 */
export function toMqttTopicName(topic: string): string | undefined {
  if (PLAIN_TOPIC.test(topic)) return topic.replaceAll(".", "/");
  try {
    const name = topic.split(".").map(decodeSegment).join("/");
    return toBusTopic(name) === topic && !name.includes("\0") ? name : undefined;
  } catch (error) {
    // The decoded text is not UTF-8, or not a topic name.
    if (error instanceof URIError || error instanceof MqttError) return undefined;
    throw error;
  }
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
  const segments = (hasMultiLevelWildcard ? levels.slice(0, -1) : levels).map((level, index) =>
    level === "+" ? "*" : encodeLevel(level, index)
  );
  const parent = segments.join(".");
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

function encodeLevel(level: string, index: number): string {
  if (level === "") return EMPTY_LEVEL;
  if (level === EMPTY_LEVEL) return percentEncode(EMPTY_LEVEL);
  const segment = level.replace(CHARACTERS_TO_ENCODE, percentEncode);
  if (WILDCARD.test(segment)) return `${segment.slice(0, -1)}${percentEncode(segment.slice(-1))}`;
  return index === 0 && segment.startsWith("__") ? `${percentEncode("_")}${segment.slice(1)}` : segment;
}

function decodeSegment(segment: string): string {
  if (segment === EMPTY_LEVEL) return "";
  return segment.replace(/(?:%[0-9A-F]{2})+/g, decodeURIComponent);
}
