/**
 * The names that stand for erased topics. An erasure replaces the id in `user:ann@example.com` by one of 1,000 numbers,
 * as in `user:erased-417`. So a tombstone does not identify Ann, and yet nearly no subscriber of another id gets a gap.
 *
 * @module
 */
import { encodeTopic } from "../../core/event/topic.ts";
import { isLiteral } from "../../core/filter/filter.ts";
import { computeHashPair } from "../../platform/encoding/hash.ts";
import { isEventName, parseNameTopic } from "./event_name.ts";

/** Number of the ids that stand for erased ones. With more, a guess of an id could be confirmed. */
const ERASED_IDS = 1000;

const ERASED_ID_PATTERN = /^erased-\d{1,3}$/;

/** Whether a topic has the form that an erasure leaves. */
export function isRedacted(topic: string): boolean {
  return ERASED_ID_PATTERN.test(topic.slice(topic.indexOf(":") + 1 || topic.length));
}

/** Returns a topic as an erasure leaves it. One without an id stays as it is. */
export function redactTopic(topic: string): string {
  const idStart = topic.indexOf(":") + 1;
  if (idStart <= 1 || isRedacted(topic)) return topic;
  return `${topic.slice(0, idStart)}erased-${computeHashPair(topic)[0] % ERASED_IDS}`;
}

/** Returns the id of an event as an erasure leaves it. Only the name of a file has a topic. */
export function redactId(id: string): string {
  if (!isEventName(id)) return id;
  const topic = parseNameTopic(id);
  const redacted = redactTopic(topic);
  return redacted === topic ? id : id.slice(0, id.indexOf("_") + 1) + encodeTopic(redacted);
}

/** Redacts the id of an event if that names an erased topic. */
export function redactErasedId(id: string, isErased: (topic: string) => boolean): string {
  return isEventName(id) && isErased(parseNameTopic(id)) ? redactId(id) : id;
}

/** Returns a test of whether some filters may have matched a topic, for the result of {@linkcode redactTopic}. */
export function compileErasedMatcher(filters: readonly string[]): (redacted: string) => boolean {
  const literals = new Set(filters.filter(isLiteral).map(redactTopic));
  const prefixes = filters.filter((filter) => !isLiteral(filter)).map((filter) => filter.split(/[*>]/)[0]);
  return (redacted) => {
    const type = redacted.slice(0, redacted.indexOf(":") + 1);
    return literals.has(redacted) || prefixes.some((prefix) => type.startsWith(prefix) || prefix.startsWith(type));
  };
}
