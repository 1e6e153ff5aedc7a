/**
 * The list of a group's jobs. A click on a row selects its job.
 *
 * @module
 */
import { formatJobState, removeColors, summarizeReason } from "../../core/work/format.ts";
import { FINISHED_JOB_STATES, type ListedJob } from "../../core/work/work.ts";
import { toSingleLine } from "../events/payload.ts";
import { view } from "../events/view.ts";
import { formatEventTime, pluralize } from "../format.ts";
import { connection } from "../state.ts";
import { limitToToken, LoadNote } from "../status.tsx";
import { Button, TruncatedName } from "../widgets/controls.tsx";
import { Scroller, useStableRows } from "../widgets/scroller.tsx";

interface JobListProps {
  /** The jobs, the newest first; `undefined` until the hub has responded. */
  readonly jobs: readonly ListedJob[] | undefined;
  readonly isSearch: boolean;
  readonly error: string | undefined;
  /** Lists older jobs, too; `undefined` if there are none. */
  readonly onMore: (() => void) | undefined;
  onSelect(id: string): void;
  /** Ends the search. */
  onStop(): void;
}

/** The list. */
export function JobList({ jobs, isSearch, error, onMore, onSelect, onStop }: JobListProps) {
  const rows = useStableRows("jobs", jobs ?? [], "id");
  const { state } = view.value;
  // NATS remembers no finished jobs, and other buses only the last ones.
  const isHistory = state === undefined || FINISHED_JOB_STATES.includes(state);
  const noJobs = isHistory ? `The group remembers no ${state ?? "recent"} jobs` : `No ${state} jobs`;
  const emptyNote = limitToToken(isSearch ? "No job matches" : noJobs);
  return (
    <Scroller id="jobs" label="Jobs, newest first. Use the arrow keys to move; Enter shows a job.">
      <ol id="jobs">
        {rows.map(({ row, isGone }) => <Row key={row.id} job={row} isGone={isGone} onSelect={onSelect} />)}
      </ol>
      <LoadNote id="jobs-note" isLoading={jobs === undefined && !isSearch} error={error}>
        {jobs?.length === 0 && emptyNote}
        {Boolean(jobs?.length) && !connection.mayRead(">") && `${limitToToken("The list has only the jobs")} `}
        {jobs === undefined && (
          <>
            Searching… <Button onClick={onStop}>Stop</Button>
          </>
        )}
        {jobs !== undefined && onMore && (
          <>
            Showing the newest {pluralize(jobs.length, "job")}. <Button onClick={onMore}>Show more</Button>
          </>
        )}
      </LoadNote>
    </Scroller>
  );
}

function Row({ job, isGone, onSelect }: { job: ListedJob; isGone: boolean; onSelect(id: string): void }) {
  const { id, time, topic, state, failures, reason = "", preview = "" } = job;
  const summary = summarizeReason(removeColors(reason));
  const failureSummary = [failures > 0 && pluralize(failures, "failure"), summary].filter(Boolean).join(": ");
  return (
    <li class={isGone ? "gone" : undefined}>
      <Button class="job" tabindex={-1} aria-current={id === view.value.job} onClick={() => onSelect(id)}>
        <b class="state" data-status={state}>{formatJobState(job)}</b>
        <TruncatedName class="topic code" name={topic} />
        <span class="time code">{formatEventTime(time)}</span>
        <span class="payload code cut">{toSingleLine(preview.replace(/\s+/g, " "))}</span>
        <span class="note cut">{failureSummary}</span>
      </Button>
    </li>
  );
}
