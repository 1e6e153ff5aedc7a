/**
 * Builds the permissions of a JSON Web Token from data, so that a name which a user chose cannot widen them.
 *
 * @module
 */
import { checkTopic, TopicError, type TypeAndId, typeAndIdToTopic } from "../core/event/topic.ts";
import { checkFilter, FilterError } from "../core/filter/filter.ts";
import { checkGroupName } from "../core/work/work.ts";

/** Topics or filters, by the action that they allow. */
export interface TopicPermissions<Topic> {
  /** Topics that the client may publish on. */
  readonly publish?: readonly Topic[] | undefined;
  /** Topics that the client may subscribe to. */
  readonly subscribe?: readonly Topic[] | undefined;
  /** Topics that the client may schedule events on. */
  readonly schedule?: readonly Topic[] | undefined;
}

/** The permissions of a token. Each entry is exactly one topic: a string, or a type and an id, which is escaped. */
export interface TokenPermissions extends TopicPermissions<string | TypeAndId> {
  /** Permissions with wildcards. Never build these from a user's input. */
  readonly filters?: TopicPermissions<string> | undefined;
  /** The highest priority that the client may give an event, from 0 to 100. `@default {0}` */
  readonly priority?: number | undefined;
  /** Names of work groups, or `true` for every group. */
  readonly work?: readonly string[] | true | undefined;
  /** Whether the client may link buses. */
  readonly link?: boolean | undefined;
}

const PREFIXES = [["publish", "pub="], ["subscribe", "sub="], ["schedule", "schedule="]] as const;

/**
 * Formats permissions as the claim `ollie` of a JSON Web Token. A hub refuses a token that has none.
 *
 * @throws {TopicError} If a topic is invalid, has a wildcard or a comma, or has an empty id.
 * @throws {FilterError} If a filter is invalid, or has white space or a comma.
 * @throws {BusError} If the name of a work group is invalid.
 *
 * @example
 * ```ts
 * import { formatPermissions, TopicError } from "@ollie/ollie/spoke";
 * import assert from "node:assert/strict";
 *
 * const claim = formatPermissions({ publish: ["chat:garden"], filters: { subscribe: ["news.>"] } });
 * assert.deepEqual(claim, ["pub=chat:garden", "sub=news.>"]);
 * assert.throws(() => formatPermissions({ subscribe: ["chat:*"] }), TopicError);
 * ```
 */
export function formatPermissions(permissions: TokenPermissions): string[] {
  const { filters, priority, work = [], link } = permissions;
  if (work !== true) work.forEach(checkGroupName);
  return [
    ...PREFIXES.flatMap(([action, prefix]) => [
      ...permissions[action]?.map((topic) => prefix + formatTopic(topic)) ?? [],
      ...filters?.[action]?.map((filter) => prefix + formatFilter(filter)) ?? [],
    ]),
    // Without `Number`, a string could add further permissions.
    ...priority === undefined ? [] : [`priority=${Number(priority)}`],
    ...(work === true ? ["*"] : work).map((group) => `work=${group}`),
    ...link ? ["link"] : [],
  ];
}

function formatTopic(name: string | TypeAndId): string {
  // Without an id, the topic would be the type itself.
  if (typeof name !== "string" && (typeof name.id !== "string" || name.id === "")) {
    throw new TopicError(`cannot allow ${JSON.stringify(name)}: it has no id; pass a string that is not empty`);
  }
  const topic = typeof name === "string" ? name : typeAndIdToTopic(name);
  checkTopic(topic);
  if (!topic.includes(",")) return topic;
  throw new TopicError(`cannot allow ${JSON.stringify(topic)}: it has a comma; use another name`);
}

function formatFilter(filter: string): string {
  checkFilter(filter);
  if (!/[\s,]/.test(filter)) return filter;
  throw new FilterError(
    `cannot allow ${JSON.stringify(filter)}: it has white space or a comma; list each filter apart`,
  );
}
