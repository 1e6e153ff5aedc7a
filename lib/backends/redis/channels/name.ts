/**
 * Converts between topics and the names of Redis channels. A channel is `type:id` as GraphQL Yoga writes it, so the id
 * is not encoded, and all that follows the first colon is the id.
 *
 * | topic | channel |
 * | --- | --- |
 * | `color` | `color` |
 * | `user:alice@example.com` | `user:alice@example.com` |
 * | `key:%2A` | `key:*` |
 *
 * @module
 */
import { eventNameToTopic, topicToTypeAndId } from "../../../core/event/topic.ts";

/** Returns the channel of a topic. */
export function topicToChannel(topic: string): string {
  const { type, id } = topicToTypeAndId(topic);
  return id === "" ? type : `${type}:${id}`;
}

/**
 * Returns the topic of a channel: the inverse of {@linkcode topicToChannel}. The channel of another program may have a
 * topic that breaks a rule.
 */
export function channelToTopic(channel: string): string {
  const hasId = /^[^:]+:./s.test(channel);
  return hasId ? eventNameToTopic(channel) : channel;
}

/** The wildcards of a filter, and its escapes: whether a channel has those decoded depends on the rest of the id. */
const VARIABLE_PARTS = /(?<=^|[.:])\*(?=\.|$)|(?<=^|\.)>$|(?:%[0-9A-F]{2})+/;

/** Characters that mean something else in a pattern. */
const GLOB_CHARACTERS = /[\\*?[]/g;

/**
 * Maximum number of wildcards in a pattern. If a filter has more, the last one of the pattern stands for the rest of
 * the filter. Redis before 7.0.9 takes seconds to compare a topic with a pattern that has many, and a client of a hub
 * may choose the filter.
 */
const MAX_WILDCARDS = 3;

/**
 * Returns a pattern that includes all channels for a filter. It may also select other topics than the filter, since its
 * `*` matches dots, too. So the bus matches each event again.
 *
 * @see https://redis.io/docs/latest/commands/psubscribe/
 * @param filter a valid filter with a wildcard
 *
 * @example
 * ```ts
 * import { filterToPattern } from "./name.ts";
 * import assert from "node:assert/strict";
 *
 * assert.equal(filterToPattern("is.it?.*.>"), "is.it\\?.*.*");
 * assert.equal(filterToPattern("*.room:a%20b"), "*.room:a*b");
 * ```
 */
export function filterToPattern(filter: string): string {
  const parts = filter.split(VARIABLE_PARTS).map((text) => text.replace(GLOB_CHARACTERS, "\\$&"));
  return (parts.length > MAX_WILDCARDS + 1 ? [...parts.slice(0, MAX_WILDCARDS), ""] : parts).join("*");
}
