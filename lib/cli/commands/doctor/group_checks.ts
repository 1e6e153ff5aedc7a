/**
 * The check of `ollie doctor` for work groups. Retention keeps the event of each unfinished job, so a group that does
 * not advance fills the disk.
 *
 * @module
 */
import type { RawBus } from "../../../core/bus/bus.ts";
import type { GroupStatus } from "../../../core/work/work.ts";
import { pluralize } from "../../../platform/encoding/plural.ts";
import { errorMessage, hasCode } from "../../../platform/runtime/errors.ts";
import { parseEpochMs } from "../../../platform/time/clock.ts";
import { formatDuration } from "../../../platform/time/duration.ts";
import { errorToFinding, type Finding, note } from "./finding.ts";

/** Age of the oldest job from which a group with workers gets a note, in milliseconds. */
const STALLED_AGE_MS = 60_000;

/**
 * Returns a note for each cause that keeps a group from finishing its jobs.
 *
 * @param now the current time, in milliseconds since 1970
 */
export async function checkGroups(bus: RawBus, now = Date.now()): Promise<Finding[]> {
  try {
    const groups = await bus.groups?.list() ?? [];
    const findings = groups.flatMap((group) => [checkBacklog(group, now), checkDeadJobs(group)]);
    return findings.filter((finding) => finding !== undefined);
  } catch (error) {
    // A token may have no access to groups, and the bus of a hub may have none.
    if (hasCode(error, "forbidden", "unsupported")) return [];
    return [errorToFinding("jobs", errorMessage(error), "run ollie jobs BUS")];
  }
}

function checkBacklog(
  { name, jobs, workers, paused, unserved, oldest }: GroupStatus,
  now: number,
): Finding | undefined {
  const count = jobs.waiting + jobs.running + jobs.retrying;
  if (count === 0) return undefined;
  const report = (cause: string, remedy: string) =>
    note("jobs", `the group ${name} blocks retention with ${pluralize(count, "job")}, since ${cause}`, remedy);
  if (paused) return report("it is paused", `run ollie jobs resume -g ${name} BUS`);
  if (workers === 0) {
    const remedy = `restart its workers, or discard all its jobs with ollie jobs delete -g ${name} BUS`;
    return report("it has no worker", remedy);
  }
  const ageMs = oldest === undefined ? 0 : now - parseEpochMs(oldest);
  if (ageMs < STALLED_AGE_MS) return undefined;
  if (unserved !== undefined && jobs.running === 0) {
    const remedy =
      `start such a worker, or discard the filter's jobs with ollie jobs remove-filter -g ${name} -e FILTER BUS`;
    return report(`no worker has the group's filter ${unserved.join(" or ")}`, remedy);
  }
  const remedy = `start more workers, or restart a hung job with ollie jobs retry -g ${name} BUS ID`;
  return report(`its oldest job is ${formatDuration(ageMs)} old`, remedy);
}

function checkDeadJobs({ name, jobs }: GroupStatus): Finding | undefined {
  if (jobs.dead === 0) return undefined;
  const remedy = `run ollie jobs retry -g ${name} BUS, or discard them with ollie jobs drop -g ${name} BUS`;
  return note(
    "jobs",
    `the group ${name} has ${pluralize(jobs.dead, "dead job")}, which retention does not remove`,
    remedy,
  );
}
