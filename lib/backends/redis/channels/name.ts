/**
 * Converts between topics and the names of Redis channels. A channel is `type:id` as GraphQL Yoga writes it, so the id
 * is not encoded, and all that follows the first colon is the id.
 *
 * | topic | channel |
 * | --- | --- |
 * | `color` | `color` |
 * | `user:alice@example%2Ecom` | `user:alice@example.com` |
 * | `key:%2A` | `key:*` |
 * | `session:7%2Estate` | `session:7.state` |
 * | `session:7.state` | `session 7.state` |
 *
 * A colon before the last segment of a topic begins no id. The channel has a space in its place, which no topic has.
 *
 * @module
 */
import { topicToTypeAndId, typeAndIdToTopic } from "../../../core/event/topic.ts";
import { isLiteral } from "../../../core/filter/filter.ts";

/** Returns the channel of a topic. */
export function topicToChannel(topic: string): string {
  const { type, id } = topicToTypeAndId(topic);
  const name = replaceBeforeLastSegment(type, ":", " ");
  return id === "" ? name : `${name}:${id}`;
}

/**
 * Returns the topic of a channel: the inverse of {@linkcode topicToChannel}. The channel of another program may have a
 * topic that breaks a rule.
 */
export function channelToTopic(channel: string): string {
  const colon = channel.indexOf(":");
  const hasId = colon > 0 && colon < channel.length - 1;
  const type = replaceBeforeLastSegment(hasId ? channel.slice(0, colon) : channel, " ", ":");
  return typeAndIdToTopic({ type, id: hasId ? channel.slice(colon + 1) : "" });
}

function replaceBeforeLastSegment(name: string, from: string, to: string): string {
  const lastSegmentStart = name.lastIndexOf(".") + 1;
  return `${name.slice(0, lastSegmentStart).replaceAll(from, to)}${name.slice(lastSegmentStart)}`;
}

/** The wildcards of a filter before its last segment. */
const INNER_WILDCARD_PATTERN = /(?<=^|[.:])\*(?=\.)/;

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
 * assert.equal(filterToPattern("*.key:%2A"), "*.key:\\*");
 * ```
 */
export function filterToPattern(filter: string): string {
  const lastSegmentStart = filter.lastIndexOf(".") + 1;
  const literals = filter.slice(0, lastSegmentStart).split(INNER_WILDCARD_PATTERN).map((text) =>
    text.replaceAll(":", " ")
  );
  const lastLiteral = literals.pop();
  if (isLiteral(filter.slice(lastSegmentStart))) {
    literals.push(`${lastLiteral}${topicToChannel(filter).slice(lastSegmentStart)}`);
  } // Whether a % encodes a character depends on the rest of the id.
  else literals.push(`${lastLiteral}${filter.slice(lastSegmentStart, -1).split("%", 1)[0]}`, "");
  const parts = literals.map((text) => text.replace(GLOB_CHARACTERS, "\\$&"));
  return (parts.length > MAX_WILDCARDS + 1 ? [...parts.slice(0, MAX_WILDCARDS), ""] : parts).join("*");
}
