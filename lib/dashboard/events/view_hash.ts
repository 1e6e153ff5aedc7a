/**
 * The view of the page as the hash of its URL, so that a link shows the same view:
 * `#search=red&topic=color.wall&since=2026-12-01T08:00:00.000Z`, or `#group=resize&job=ID`.
 *
 * @module
 */
import { checkFilter, isLiteral } from "../../core/filter/filter.ts";
import { JOB_STATES, type JobState } from "../../core/work/work.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { parseTime, restoreOffsetSign } from "../../platform/time/parse.ts";

/** The period of the listed events: ISO 8601, UTC. For live events, both times are `undefined`. */
export interface Period {
  /** Start of the period, inclusive. */
  readonly since: string | undefined;
  /** End of the period, exclusive. */
  readonly until: string | undefined;
}

/** The view of the page. */
export interface View extends Period {
  /** The text of the search field. */
  readonly search: string;
  /** The only topic whose events are listed, if the user has chosen one. */
  readonly topic: string | undefined;
  /** Id of the event whose dialog is open. `topic` and `since` are its topic and its time. */
  readonly event: string | undefined;
  /** The work group whose dialog is open. */
  readonly group: string | undefined;
  /** The state of the jobs that the group's dialog lists; `undefined` for the recent jobs. */
  readonly state: JobState | undefined;
  /** Id of the job that the group's dialog shows. */
  readonly job: string | undefined;
  /** Id of the scheduled event whose dialog is open. */
  readonly scheduled: string | undefined;
}

/**
 * Parses the hash of a URL, with its `#`. An invalid time or state is ignored. `10m` stands for ten minutes ago. A
 * topic that is a filter, or is invalid, becomes a part of the search.
 */
export function parseViewHash(hash: string): View {
  const parameters = new URLSearchParams(hash.slice(1));
  const [search, topic] = [parameters.get("search") ?? "", parameters.get("topic") ?? ""];
  const isTopic = tryOrUndefined(() => {
    checkFilter(topic);
    return isLiteral(topic);
  });
  const since = parseTime(restoreOffsetSign(parameters.get("since") ?? ""), "start");
  return {
    search: isTopic ? search : `${search} ${topic}`.trim(),
    topic: isTopic ? topic : undefined,
    since,
    until: parseTime(restoreOffsetSign(parameters.get("until") ?? ""), "end", since),
    event: parameters.get("event") || undefined,
    group: parameters.get("group") || undefined,
    state: JOB_STATES.find((state) => state === parameters.get("state")),
    job: parameters.get("job") || undefined,
    scheduled: parameters.get("scheduled") || undefined,
  };
}

/** Formats the hash of a URL: the inverse of {@linkcode parseViewHash}. */
export function formatViewHash(view: Partial<View>): string {
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(view)) if (value) parameters.set(name, value);
  return `#${parameters}`;
}
