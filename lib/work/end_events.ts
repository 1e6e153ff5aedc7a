/**
 * The events that announce the end of a job, and the rules that keep groups from handling them in a loop.
 *
 * @module
 */
import type { BusEvent } from "../bus/event/event.ts";
import type { JobStatus } from "../bus/work.ts";
import { compileFilters } from "../filter/filter.ts";
import { formatJson } from "../internal/text/json.ts";
import type { GroupPlace } from "./group_host.ts";

const PREFIX = "ollie.job.";

/**
 * Returns whether a group handles a topic. A group for all events would not expect the ends of other groups' jobs, so
 * its filter must ask for them.
 */
export function selectorOf({ name, filters }: Omit<GroupPlace, "position">): (topic: string) => boolean {
  const matches = compileFilters(filters);
  return (topic) => {
    if (!topic.startsWith(PREFIX)) return matches(topic);
    if (topic.startsWith(`${PREFIX}${name}.`)) return false;
    return filters.some((filter) => filter.startsWith("ollie.") && compileFilters([filter])(topic));
  };
}

/**
 * Returns the event for the end of a job. Its `chain` names the groups whose ends have led to it. If the group is among
 * them, there is no event, which ends the loop of groups that handle each other's ends.
 *
 * @param read reads the event of the job
 */
export function endEvent(
  group: string,
  job: JobStatus,
  read: () => BusEvent | undefined,
): { readonly topic: string; readonly payload: string } | undefined {
  const chain = job.topic.startsWith(PREFIX) ? chainOf(read) : [];
  if (chain.includes(group)) return undefined;
  return {
    topic: `${PREFIX}${group}.${job.state}`,
    payload: formatJson({ group, ...job, chain: [...chain, group] }),
  };
}

function chainOf(read: () => BusEvent | undefined): readonly unknown[] {
  try {
    const { chain } = JSON.parse(read()?.text() ?? "{}");
    return Array.isArray(chain) ? chain : [];
  } catch {
    // Any publisher can use such a topic.
    return [];
  }
}
