/**
 * The workers of one group: the running jobs and the last heartbeat of each.
 *
 * @module
 */
import type { JobStatus, WorkerStatus } from "../../core/work/work.ts";
import { formatAge, formatCount, formatFullTime, formatRelativeTime } from "../format.ts";
import { currentTime } from "../state.ts";
import { LoadNote } from "../status.tsx";
import { TruncatedName } from "../widgets/controls.tsx";
import { Scroller } from "../widgets/scroller.tsx";

/** Maximum number of workers in the table. */
const MAX_ROWS = 200;

/**
 * Returns the workers in the order in which they joined. The hub reports workers and jobs in separate responses, and a
 * job may start or end in between. So a worker that was reported as idle gets a running job that names it.
 *
 * @param jobs the jobs that the page shows beside the workers
 */
export function mergeRunningJobs(workers: readonly WorkerStatus[], jobs: readonly JobStatus[]): WorkerStatus[] {
  // NATS reports its workers in the order of their responses.
  const merged = workers.toSorted((a, b) => a.since.localeCompare(b.since) || a.name.localeCompare(b.name));
  for (const job of jobs) {
    if (job.state !== "running" || merged.some(({ jobs }) => jobs.some(({ id }) => id === job.id))) continue;
    const index = merged.findIndex(({ name, running }) => name === job.worker && running === 0);
    if (index >= 0) merged[index] = { ...merged[index], running: 1, jobs: [job] };
  }
  return merged;
}

/** The table of workers, which are `undefined` until the hub has responded. */
export function Workers(
  { workers, error }: { workers: readonly WorkerStatus[] | undefined; error: string | undefined },
) {
  return (
    <Scroller id="workers" label="Workers">
      <table>
        <thead>
          <tr>
            <th>Worker</th>
            <th class="number minor">Jobs</th>
            <th class="payload">Working on</th>
            <th>Heartbeat</th>
            <th class="number minor" title="Time since the worker joined">Since</th>
          </tr>
        </thead>
        <tbody id="workers">
          {workers?.slice(0, MAX_ROWS).map((worker, index) => <Row key={index} worker={worker} />)}
        </tbody>
      </table>
      <LoadNote id="workers-note" isLoading={workers === undefined} error={error}>
        {workers && formatNote(workers.length)}
      </LoadNote>
    </Scroller>
  );
}

function formatNote(count: number): string | undefined {
  if (count === 0) return "No workers. Jobs wait until a worker connects.";
  return count > MAX_ROWS ? `Showing the first ${MAX_ROWS} of ${formatCount(count)} workers.` : undefined;
}

function Row({ worker: { name, address, since, running, jobs, lease } }: { worker: WorkerStatus }) {
  const now = currentTime.value;
  const labels = jobs.map(({ topic, since }) => since === undefined ? topic : `${topic} (${formatAge(since)})`);
  if (running > jobs.length) {
    labels.push(`${formatCount(running - jobs.length)} on topics that your token may not read`);
  }
  const heartbeat = lease === undefined
    ? "connected"
    : `${formatRelativeTime(lease.renewed, now)}, lease ends ${formatRelativeTime(lease.expires, now)}`;
  return (
    <tr>
      <th scope="row">
        <TruncatedName name={[name || "unnamed", address].filter(Boolean).join(" at ")} />
      </th>
      <td class="number minor">{formatCount(running)}</td>
      <td class={running === 0 ? "note" : "code cut"} title={labels.join("\n")}>{labels.join(", ") || "idle"}</td>
      <td class={lease === undefined ? "cut good" : "cut"} title={heartbeat}>{heartbeat}</td>
      <td class="number minor" title={formatFullTime(since)}>{formatAge(since)}</td>
    </tr>
  );
}
