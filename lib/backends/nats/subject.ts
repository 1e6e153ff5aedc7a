/**
 * Converts topics and filters to NATS subjects. Both are segments joined by dots, and `*` and `>` have the same
 * meaning. But NATS matches only whole tokens, so the segment with a topic's first colon becomes three.
 *
 * | topic or filter    | subjects, after the prefix  |
 * | ------------------ | --------------------------- |
 * | `session.a7.state` | `session.a7.state`          |
 * | `order.placed:42`  | `order.placed:.:.42`        |
 * | `order.placed:*`   | `order.placed:.:.>`         |
 * | `order.*`          | `order.*` and `order.*.:.>` |
 *
 * The name keeps its colon, so that `order.placed.>` selects no `order.placed:42`. The token `:` shows that the three
 * are one segment. It also keeps the subjects of a filter such as `a.*.b.>` from overlapping, which servers refuse.
 *
 * NATS 2.9 allows a consumer one subject, so `order.*` reads `app.order.>` there.
 *
 * @see https://docs.nats.io/nats-concepts/subjects
 * @module
 */
import { percentEncode } from "../../core/event/topic.ts";
import { filterCovers, isIdWildcard } from "../../core/filter/filter.ts";

/** Characters that a subject cannot contain, and tokens that are wildcards. No valid topic has them. */
const FORBIDDEN_IN_SUBJECT = /[\0-\x20\x7f]|(?<=^|\.)[*>](?=\.|$)/g;

/** The pattern of nearly all topics. They need no escapes. */
const PLAIN_TOPIC_PATTERN = /^[\w.:-]+$/;

/** Matches the segment with a topic's first colon: the name and the id. A topic that ends with that colon has no id. */
const TOPIC_ID_PATTERN = /^((?:[^.:]*\.)*)([^.:]*):(?!$)([^.]*)/;
const SUBJECT_ID_PATTERN = /^((?:[^.:]*\.)*)([^.:]*):\.:\.([^.]*)/;

/**
 * Matches the text before or after that colon if it gets a `%` before it: it is empty or a wildcard, as in
 * `file:.profile` and `key:>`, or it looks like such an escape.
 */
const ESCAPED_PART_PATTERN = /^%*[*>]?$/;

/** Stands in a topic for the colons of a subject that no topic has. Other programs may publish to such a subject. */
const ESCAPED_COLON = "%3A";

/** The filters whose subjects may select further topics. */
const INEXACT_FILTERS = [
  // The token after a wildcard also matches the token `:`, as in `a.*.>`.
  /\*\.[*>]|\*\.:$/,
  // A subject selects ids only after the first colon.
  /[*:].*:\*/s,
  // After the first colon, the subject of a last `*` selects any further segments, and not only those of an id.
  /[*:].*\.\*$/s,
  // The subjects of `a:*.b` include that of `a:.b`.
  /:\*\./,
  // The subject may have a colon here, or the escape.
  /^[^:]*%3A[^:]*$/,
];

/**
 * Maximum length of a subject to subscribe to, in bytes. A server closes the connection after a line of more than 4096
 * bytes.
 */
const MAX_SUBJECT_BYTES = 1000;

/** Maximum number of filters whose subjects a consumer has. A server compares each event with each subject. */
const MAX_FILTERS = 16;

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
 * assert.equal(topicToSubject("app", "order.placed:42"), "app.order.placed:.:.42");
 * ```
 */
export function topicToSubject(prefix: string, topic: string): string {
  return `${prefix}.${escapeSubject(splitAtColon(topic))}`;
}

/** Returns a subject that no topic has. */
export function toUnusedSubject(prefix: string): string {
  return `${prefix}.:.unused`;
}

/**
 * Returns the topic of a subject. Other programs may have chosen it. With their subject `order.placed:42` as the topic,
 * an event would match filters whose subjects do not select it. So that topic is `order.placed%3A42`.
 *
 * @param subject a subject that begins with the prefix and a dot
 */
export function subjectToTopic(prefix: string, subject: string): string {
  const tokens = subject.slice(prefix.length + 1);
  if (!tokens.includes(":")) return tokens;
  const topic = tokens.replace(
    SUBJECT_ID_PATTERN,
    (_, head, name, id) => `${head}${unescapePart(name)}:${unescapePart(id)}`,
  );
  return escapeSubject(splitAtColon(topic)) === tokens ? topic : tokens.replaceAll(":", ESCAPED_COLON);
}

/**
 * Returns subjects that include all events for some filters, and few others. No two of them overlap: an event must not
 * arrive twice, and a server refuses such a consumer.
 *
 * @param filters valid filters
 * @param maxFilters the number of filters beyond which the subjects ignore ids, or else select all events
 */
export function filtersToSubjects(prefix: string, filters: readonly string[], maxFilters = MAX_FILTERS): string[] {
  const needed = selectWidest(filters, maxFilters) ?? selectWidest(filters.map(ignoreIds), maxFilters) ?? [">"];
  const subjects: string[] = [];
  for (let subject of needed.flatMap((filter) => filterToSubjects(prefix, filter))) {
    for (let at; (at = subjects.findIndex((other) => subjectsOverlap(subject, other))) >= 0;) {
      subject = mergeSubjects(subject, ...subjects.splice(at, 1));
    }
    subjects.push(subject);
  }
  return subjects;
}

/** Returns the filters that no other one covers; `undefined` if they are more than `max`. */
function selectWidest(filters: readonly string[], max: number): string[] | undefined {
  const selectsAll = (filter: string) => filter === "*" || filter.length > MAX_SUBJECT_BYTES;
  const distinct = [...new Set(filters.map((filter) => selectsAll(filter) ? ">" : filter))];
  if (distinct.length > MAX_COMPARED_FILTERS) return undefined;
  const widest = distinct.filter((filter) => !distinct.some((wide) => wide !== filter && filterCovers(wide, filter)));
  return widest.length > max ? undefined : widest;
}

/** Widens each `name:*` of a filter to any name. */
function ignoreIds(filter: string): string {
  const segments = filter.split(".");
  return segments.map((segment, at) => toWildcard(segment, at === segments.length - 1) ?? segment).join(".");
}

/**
 * Returns subjects that include all events for a filter, and few others: one for each segment that can have a topic's
 * first colon. They may overlap.
 *
 * @param filter a valid filter
 */
export function filterToSubjects(prefix: string, filter: string): string[] {
  const segments = filter === "*" ? [">"] : filter.split(".");
  const wildcards = segments.map((segment, at) => toWildcard(segment, at === segments.length - 1));
  const tokens = segments.map((segment, at) => wildcards[at] ?? escapeSubject(segment));
  const colon = segments.findIndex((segment) => segment.includes(":"));
  // No token shows a later colon, so a last `*` that follows the first one must accept any number of tokens.
  const splitSegment = (at: number, name: string, id: string) => {
    const split = tokens.toSpliced(at, 1, name, ":", id);
    return segments.at(-1) === "*" ? split.with(-1, ">") : split;
  };
  const variants: string[][] = [];
  if (colon < 0) {
    variants.push(tokens.map((token) => token.includes(ESCAPED_COLON) ? "*" : token));
  } else if (filter.indexOf(":") === filter.length - 1) {
    variants.push(tokens);
  } else {
    const [, name = "", id = ""] = /^([^:]*):(.*)/s.exec(segments[colon]) ?? [];
    const [nameToken, idToken] = [name, id].map((part) => escapeSubject(escapePart(part)));
    variants.push(splitSegment(colon, `${nameToken}:`, wildcards[colon] ?? idToken));
  }
  for (const [at, segment] of segments.slice(0, colon < 0 ? undefined : colon).entries()) {
    if (segment === "*") variants.push(splitSegment(at, "*", "*"));
  }
  const subjects = variants.map((variant) => `${prefix}.${variant.join(".")}`);
  if (subjects.some((subject) => utf8.encode(subject).length > MAX_SUBJECT_BYTES)) return [`${prefix}.>`];
  return subjects.filter((subject, at) => at === 0 || !coversSubject(subjects[0], subject));
}

/** Returns the narrowest wildcard of NATS that includes a segment of a filter; `undefined` for a literal one. */
function toWildcard(segment: string, isLast: boolean): string | undefined {
  if (isIdWildcard(segment)) return isLast ? ">" : "*";
  return segment === "*" || segment === ">" ? segment : undefined;
}

/**
 * Whether the subjects of a filter are sure to select no other topics.
 *
 * @param filter a valid filter
 */
export function hasExactSubjects(prefix: string, filter: string): boolean {
  if (filter === "*" || filter === ">") return true;
  return !INEXACT_FILTERS.some((pattern) => pattern.test(filter)) &&
    filterToSubjects(prefix, filter)[0] !== `${prefix}.>`;
}

/** Returns the narrowest subject that includes several. */
export function mergeSubjects(first: string, ...others: readonly string[]): string {
  let merged = first.split(".");
  for (const tokens of others.map((other) => other.split("."))) {
    const last = Math.min(merged.length, tokens.length) - 1;
    const isOpen = merged.length !== tokens.length || merged[last] === ">" || tokens[last] === ">";
    merged = merged.slice(0, last + 1).map((token, at) => token === tokens[at] ? token : "*");
    if (isOpen) merged[last] = ">";
  }
  return merged.join(".");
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

function splitAtColon(topic: string): string {
  if (!topic.includes(":")) return topic;
  return topic.replace(TOPIC_ID_PATTERN, (_, head, name, id) => `${head}${escapePart(name)}:.:.${escapePart(id)}`);
}

function escapePart(part: string): string {
  return ESCAPED_PART_PATTERN.test(part) ? `%${part}` : part;
}

function unescapePart(part: string): string {
  return ESCAPED_PART_PATTERN.test(part) ? part.slice(1) : part;
}

function escapeSubject(text: string): string {
  if (PLAIN_TOPIC_PATTERN.test(text)) return text;
  // The server reads each lone surrogate as U+FFFD, and refuses a consumer whose subjects are then equal.
  return text.toWellFormed().replace(FORBIDDEN_IN_SUBJECT, percentEncode);
}

/** Returns a name of at most 13 letters and digits. */
export function createRandomName(): string {
  const [high, low] = crypto.getRandomValues(new Uint32Array(2));
  return ((BigInt(high) << 32n) | BigInt(low)).toString(36);
}
