/**
 * The starts of payloads, by which an operator tells the jobs of a list apart.
 *
 * @module
 */
import type { JobStatus, ListedJob, RawWorkGroups } from "../../../core/work/work.ts";
import { decodePreview } from "../../../platform/encoding/bytes.ts";

/** Maximum jobs with a preview. The limit is for each state, so that a backlog does not hide the dead jobs. */
const MAX_JOBS_PER_STATE = 200;

/** Stands for a payload that is binary or removed. A hub does not report which. */
const NO_TEXT = "(no text)";

/**
 * Returns a function that adds previews to a group's jobs. It reuses those of its last call, for `--watch`.
 *
 * @param order the end of a long list that gets previews
 */
export function createPreviewer(
  groups: RawWorkGroups,
  group: string,
  order: "oldest" | "newest",
): (jobs: readonly JobStatus[]) => Promise<ListedJob[]> {
  let previews = new Map<string, string | undefined>();
  return async (jobs) => {
    previews = new Map(jobs.filter(({ id }) => previews.has(id)).map(({ id }) => [id, previews.get(id)]));
    for (const [state, all] of Map.groupBy(order === "oldest" ? jobs : jobs.toReversed(), ({ state }) => state)) {
      const unread = all.slice(0, MAX_JOBS_PER_STATE).filter(({ id }) => !previews.has(id));
      if (unread.length === 0) continue;
      const listed = await groups.previews?.(group, state, order, MAX_JOBS_PER_STATE) ??
        await Array.fromAsync(groups.payloads(group, unread), ([job, payload]) => addPreview(job, payload));
      for (const { id, preview = NO_TEXT } of listed) previews.set(id, preview);
    }
    return jobs.map((job) => ({ ...job, preview: previews.get(job.id) }));
  };
}

function addPreview(job: JobStatus, payload: Uint8Array | undefined): ListedJob {
  return payload === undefined ? job : { ...job, preview: decodePreview(payload) };
}
