/**
 * Converts topics and filters to NATS subjects. Both are segments joined by dots, and `*` and `>` have the same
 * meaning. So most need no escapes: the topic `session.abc123.state` is the subject `PREFIX.session.abc123.state`.
 *
 * @see https://docs.nats.io/nats-concepts/subjects
 * @module
 */
import { percentEncode } from "../../core/event/topic.ts";
import { isIdWildcard } from "../../core/filter/filter.ts";

/** Characters that a subject cannot contain, or that have another meaning there. `%` begins an escape. */
// deno-lint-ignore no-control-regex
const ESCAPED_CHARACTERS = /[%*>\s\0-\x1f\x7f-\x9f]/g;

/** The pattern of nearly all topics. They need no escapes. */
const PLAIN_TOPIC_PATTERN = /^[\w.:-]+$/;

/**
 * Maximum length of a subject to subscribe to, in bytes. A server closes the connection after a line of more than 4096
 * bytes.
 */
const MAX_SUBJECT_BYTES = 1000;

/** Maximum number of subjects of a subscription. A server compares each event with each of them. */
const MAX_SUBJECTS = 16;

/** Maximum number of filters that are compared with each other. The time grows with the square. */
const MAX_COMPARED_FILTERS = 256;

const utf8 = new TextEncoder();

/**
 * Returns the subject of a topic.
 *
 * @param topic a valid topic
 *
 * @example
 * ```ts
 * import { topicToSubject } from "./subject.ts";
 * import assert from "node:assert/strict";
 *
 * assert.equal(topicToSubject("ollie", "rate.50%"), "ollie.rate.50%25");
 * ```
 */
export function topicToSubject(prefix: string, topic: string): string {
  return `${prefix}.${escapeSubject(topic)}`;
}

/** Returns a subject that no topic has. */
export function toUnusedSubject(prefix: string): string {
  return `${prefix}.%`;
}

/**
 * Returns the topic of a subject. Other programs may have chosen it.
 *
 * @param subject a subject that begins with the prefix and a dot
 */
export function subjectToTopic(prefix: string, subject: string): string {
  const escapedTopic = subject.slice(prefix.length + 1);
  if (!escapedTopic.includes("%")) return escapedTopic;
  // Decode only the escapes that topicToSubject() writes. Other programs may use similar text.
  return escapedTopic.replace(/%(25|2A|3E)/g, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
}

/**
 * Returns subjects that include all events for some filters, and few others. No event matches two of these subjects.
 *
 * @param filters valid filters
 */
export function filtersToSubjects(prefix: string, filters: readonly string[], maxSubjects = MAX_SUBJECTS): string[] {
  const catchAll = `${prefix}.>`;
  const candidates = new Set(filters.map((filter) => filterToSubject(prefix, filter)));
  if (candidates.size > MAX_COMPARED_FILTERS) return [catchAll];
  // An event must not arrive twice, and a server refuses overlapping subjects of a consumer.
  const subjects = [...candidates].filter((subject) =>
    ![...candidates].some((wide) => wide !== subject && coversSubject(wide, subject))
  );
  const hasOverlap = subjects.some((one, at) => subjects.slice(at + 1).some((other) => subjectsOverlap(one, other)));
  return hasOverlap || subjects.length > maxSubjects ? [catchAll] : subjects;
}

/**
 * Returns a subject that includes all events for a filter, and few others.
 *
 * @param filter a valid filter
 */
export function filterToSubject(prefix: string, filter: string): string {
  if (filter === "*") return `${prefix}.>`;
  const tokens = filter.split(".").map((segment, at, { length }) => {
    // A subject cannot select ids, and the last one may have dots. The subscription drops the events that do not match.
    if (isIdWildcard(segment)) return at === length - 1 ? ">" : "*";
    return segment === "*" || segment === ">" ? segment : escapeSubject(segment);
  });
  const subject = `${prefix}.${tokens.join(".")}`;
  return utf8.encode(subject).length > MAX_SUBJECT_BYTES ? `${prefix}.>` : subject;
}

/**
 * Whether the subject of a filter selects only the events of that filter.
 *
 * @param filter a valid filter
 */
export function hasExactSubject(prefix: string, filter: string): boolean {
  return filter === "*" || subjectToTopic(prefix, filterToSubject(prefix, filter)) === filter;
}

/**
 * Whether a subject includes all subjects of another.
 *
 * @param wide a subject, which may have wildcards
 * @param narrow a subject, which may have wildcards
 */
export function coversSubject(wide: string, narrow: string): boolean {
  const tokens = narrow.split(".");
  const patterns = wide.split(".");
  for (const [at, pattern] of patterns.entries()) {
    if (at >= tokens.length) return false;
    if (pattern === ">") return true;
    if (tokens[at] === ">" || (pattern !== "*" && pattern !== tokens[at])) return false;
  }
  return patterns.length === tokens.length;
}

/** Whether an event can have both subjects. */
export function subjectsOverlap(one: string, other: string): boolean {
  const tokens = other.split(".");
  const patterns = one.split(".");
  for (const [at, pattern] of patterns.entries()) {
    if (at >= tokens.length) return false;
    if (pattern === ">" || tokens[at] === ">") return true;
    if (pattern !== "*" && tokens[at] !== "*" && pattern !== tokens[at]) return false;
  }
  return patterns.length === tokens.length;
}

function escapeSubject(text: string): string {
  if (PLAIN_TOPIC_PATTERN.test(text)) return text;
  // The server reads each lone surrogate as U+FFFD, and refuses a consumer whose subjects are then equal.
  return text.toWellFormed().replace(ESCAPED_CHARACTERS, percentEncode);
}

/** Returns a name of at most 13 letters and digits. */
export function createRandomName(): string {
  const [high, low] = crypto.getRandomValues(new Uint32Array(2));
  return ((BigInt(high) << 32n) | BigInt(low)).toString(36);
}
