/**
 * The members of a topic, as a hub reports them in `__presence`.
 *
 * @module
 */
import { checkTopic } from "../../core/event/topic.ts";
import { isLiteral } from "../../core/filter/filter.ts";
import { EnvelopeError } from "./envelope.ts";
import { readFields } from "./message.ts";

/** A user that is present in a topic, on any number of connections. */
export interface PresenceMember {
  /** An opaque key, unique among the members. Each connection without a name is a member of its own. */
  readonly id: string;
  /** The name of the user's token, which is the `sub` of a JWT. Empty for a client without a token. */
  readonly name: string;
}

/**
 * Reads the topic of an `__enter` or an `__exit`.
 *
 * @throws {EnvelopeError} If the topic is missing, or has a wildcard.
 * @throws {TopicError} If the topic breaks a rule of topics.
 */
export function parsePresenceTopic(payload: unknown): string {
  const { topic } = readFields<"__enter" | "__exit">(payload);
  if (typeof topic !== "string" || !isLiteral(topic)) {
    throw new EnvelopeError('presence needs one "topic", without a wildcard');
  }
  checkTopic(topic);
  return topic;
}

/** Returns the members of a list that another one lacks. */
export function subtractMembers(list: readonly PresenceMember[], other: readonly PresenceMember[]): PresenceMember[] {
  const otherIds = new Set(other.map(({ id }) => id));
  return list.filter(({ id }) => !otherIds.has(id));
}
