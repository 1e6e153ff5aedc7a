/**
 * The workers of one group: the jobs that each has, and its last sign of life.
 *
 * @module
 */
import type { WorkerStatus } from "../../core/work/work.ts";
import { formatAge, formatCount, formatFullTime, formatRelativeTime } from "../format.ts";
import { usePoll } from "../poll.ts";
import { connection, currentTime } from "../state.ts";
import { TruncatedName } from "../widgets/controls.tsx";
import { Scroller } from "../widgets/scroller.tsx";

/** Time between two requests for the workers, in milliseconds. */
const POLL_INTERVAL_MS = 1000;

/** Maximum number of workers in the table. */
const MAX_ROWS = 200;

/** The table of workers. */
export function Workers({ group }: { group: string }) {
  const { value: workers, error } = usePoll(() => connection.groups.workers(group), () => POLL_INTERVAL_MS);
  return (
    <Scroller id="workers" label="Workers">
      <table>
        <thead>
          <tr>
            <th>Worker</th>
            <th class="number minor">Jobs</th>
            <th class="payload">Working on</th>
            <th>Heartbeat</th>
            <th class="number minor">Since</th>
          </tr>
        </thead>
        <tbody id="workers">
          {workers?.slice(0, MAX_ROWS).map((worker, index) => <Row key={index} worker={worker} />)}
        </tbody>
      </table>
      <p id="workers-note" class="empty">{error ?? (workers && formatNote(workers.length))}</p>
    </Scroller>
  );
}

function formatNote(count: number): string | undefined {
  if (count === 0) return "No workers. Jobs wait until one joins.";
  return count > MAX_ROWS ? `These are the first ${MAX_ROWS} of ${formatCount(count)}.` : undefined;
}

function Row({ worker: { name, address, since, running, jobs, lease } }: { worker: WorkerStatus }) {
  const now = currentTime.value;
  const labels = jobs.map(({ topic, since }) => since === undefined ? topic : `${topic} (${formatAge(since)})`);
  if (running > jobs.length) labels.push(`${formatCount(running - jobs.length)} hidden`);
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
