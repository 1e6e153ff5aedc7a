/**
 * The events that announce the end of a job, and the rules that keep groups from handling them in a loop.
 *
 * @module
 */
import { formatPortableJson } from "../../platform/encoding/json.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import type { RawEvent } from "../event/event.ts";
import { DIRECT_TOPIC, REPLY_PREFIX } from "../event/topic.ts";
import { compileFilters } from "../filter/filter.ts";
import type { GroupStatus, JobStatus } from "./work.ts";

/** The start of the topic of each announcement. */
export const ANNOUNCEMENT_PREFIX = "ollie.job.";

/** Number of bytes at the start of an announcement that hold its group, and the id, time and topic of its job. */
const HEAD_BYTES = 2048;

/** Whether events of a topic announce the ends of jobs. */
export function isAnnouncement(topic: string): boolean {
  return topic.startsWith(ANNOUNCEMENT_PREFIX);
}

/**
 * Returns the topic of the job that an announcement is about; `undefined` if it names none. A server calls this for
 * each of its clients, and a publisher can send megabytes on such a topic. So this does not parse the whole payload.
 */
export function findAnnouncedTopic(payload: Uint8Array): string | undefined {
  // Within a string, the quotes would have backslashes. A topic has no character that needs another escape.
  const head = new TextDecoder().decode(payload.subarray(0, HEAD_BYTES));
  return /,"topic":"((?:[^"\\]|\\["\\])*)"/.exec(head)?.[1].replace(/\\(.)/g, "$1");
}

/** Whether a filter of a group or a worker selects the announcements that it matches. */
export function asksForAnnouncements(filter: string): boolean {
  return filter.startsWith("ollie.");
}

/**
 * Returns whether a group handles a topic. A group for all events would not expect the ends of other groups' jobs, so
 * its filter must ask for them.
 */
export function compileSelector({ name, filters }: Pick<GroupStatus, "name" | "filters">): (topic: string) => boolean {
  const matches = compileFilters(filters);
  return (topic) => {
    if (!isAnnouncement(topic)) return matches(topic);
    if (topic.startsWith(`${ANNOUNCEMENT_PREFIX}${name}.`)) return false;
    return filters.some((filter) => asksForAnnouncements(filter) && compileFilters([filter])(topic));
  };
}

/**
 * Returns the event for the end of a job. Its `chain` names the groups whose ends have led to it. If the group is among
 * them, there is no event, which ends the loop of groups that handle each other's ends.
 *
 * @param readEvent reads the event of the job
 */
export function createAnnouncement(
  group: string,
  job: JobStatus,
  readEvent: () => RawEvent | undefined,
): { readonly topic: string; readonly payload: string } | undefined {
  const chain = isAnnouncement(job.topic) ? parseChain(readEvent) : [];
  if (chain.includes(group)) return undefined;
  // Every client that may subscribe to `>` receives all announcements, but not the events for a single client.
  const publicStatus = DIRECT_TOPIC.test(job.topic) || job.topic.startsWith(REPLY_PREFIX) ? { state: job.state } : job;
  return {
    topic: `${ANNOUNCEMENT_PREFIX}${group}.${job.state}`,
    payload: formatPortableJson({ group, ...publicStatus, chain: [...chain, group] }),
  };
}

function parseChain(readEvent: () => RawEvent | undefined): readonly unknown[] {
  // Any publisher can use such a topic, with any payload.
  const chain = tryOrUndefined(() => JSON.parse(readEvent()?.text() ?? "{}").chain);
  return Array.isArray(chain) ? chain : [];
}
