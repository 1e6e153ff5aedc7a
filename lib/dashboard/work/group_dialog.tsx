/// <reference lib="dom" />
/**
 * The dialog of one work group: its workers, its newest jobs by state, one job in full, and an operator's buttons.
 *
 * @module
 */
import { useLayoutEffect, useState } from "preact/hooks";
import { formatGroupLimits, RECENT_STATES } from "../../core/work/format.ts";
import { type GroupStatus, JOB_STATES, type JobState } from "../../core/work/work.ts";
import { MAX_SEARCH_TERM_LENGTH } from "../../protocols/hub/envelope.ts";
import { navigate, replaceView, view } from "../events/view.ts";
import { formatCount, pluralize } from "../format.ts";
import { useDebounced, usePoll } from "../poll.ts";
import { connection } from "../state.ts";
import { LoadNote } from "../status.tsx";
import { ActionButton, actionCount, Confirmation, Outcome, useAction } from "../widgets/action.tsx";
import { NO_AUTOCORRECT, RadioGroup } from "../widgets/controls.tsx";
import { Dialog } from "../widgets/dialog.tsx";
import { createBulkTask, createPauseTask } from "./actions.ts";
import { Job, useJob } from "./job.tsx";
import { JobList } from "./job_list.tsx";
import { mergeRunningJobs, Workers } from "./workers.tsx";

/** Number of jobs in the list, and of those that each request for more adds. */
const JOBS_PER_PAGE = 100;

/** Time between two requests for the workers and the jobs, in milliseconds. */
const POLL_INTERVAL_MS = 1000;

/** The state of the listed jobs, for the radio buttons. */
const listedState = {
  get value() {
    return view.value.state;
  },
  set value(state) {
    replaceView({ state, job: undefined });
  },
};

const close = () => navigate({ group: undefined, state: undefined, job: undefined });

/** The dialog of a group that the page does not know, with the reason. */
export function MissingGroupDialog({ name, isLoading, error }: { name: string; isLoading: boolean; error?: string }) {
  return (
    <Dialog id="missing-group" title={name} onClose={close}>
      <LoadNote id="missing-group-note" isLoading={isLoading} error={error}>
        This group does not exist, or your token may not see it.
      </LoadNote>
    </Dialog>
  );
}

/** The dialog. The URL holds the state of the listed jobs, and the job that the user has selected. */
export function GroupDialog({ group }: { group: GroupStatus }) {
  const { name, filters, paused, jobs: counts } = group;
  const { state, job: selectedId } = view.value;
  const [typedText, setTypedText] = useState("");
  const search = useDebounced(typedText.trim());
  const [pauseAction, bulkAction] = [useAction(), useAction([state, search])];
  // A click on the row of a changed job brings its buttons back.
  const [selectionCount, setSelectionCount] = useState(0);
  const [limit, setLimit] = useState(JOBS_PER_PAGE);
  useLayoutEffect(() => setLimit(JOBS_PER_PAGE), [state, search]);
  const { value: response, lastValue, error } = usePoll(
    (signal) => fetchWorkersAndJobs(name, { state, search, limit }, signal),
    () => POLL_INTERVAL_MS,
    { subject: [state, search], refreshOn: [limit, actionCount.value] },
  );
  const jobs = response?.jobs;
  const selected = useJob(name, selectedId, jobs?.find(({ id }) => id === selectedId)?.state);
  const workers = lastValue &&
    mergeRunningJobs(lastValue.workers, [...jobs ?? [], ...selected.value ? [selected.value] : []]);

  const selectJob = (id: string) => {
    replaceView({ job: id });
    setSelectionCount(selectionCount + 1);
  };
  const changeSearch = (text: string) => {
    setTypedText(text);
    replaceView({ job: undefined });
  };
  const running = workers?.reduce((sum, { running }) => sum + running, 0) ?? counts.running;
  const states: [JobState | undefined, string][] = [
    [undefined, search === "" ? "Recent" : "All"],
    ["waiting", `Waiting ${formatCount(counts.waiting)}`],
    ["running", `Running ${formatCount(running)}`],
    ["retrying", `Retrying ${formatCount(counts.retrying)}`],
    ["dead", `Dead letters ${formatCount(counts.dead)}`],
    ["done", "Done"],
    ["cancelled", "Cancelled"],
    // The group counts more expired jobs than it remembers.
    ["expired", `Expired (TTL)${group.expired === 0 ? "" : ` ${formatCount(group.expired)} in all`}`],
  ];
  const facts = [filters.join(" "), pluralize(workers?.length ?? group.workers, "worker"), formatGroupLimits(group)];
  const bar = (
    <>
      <span class="facts note">{facts.filter(Boolean).join(" · ")}</span>
      <span class="tools">
        <ActionButton id="pause-group" action={pauseAction} task={createPauseTask(name, "pause")} isDisabled={!!paused}>
          Pause
        </ActionButton>
        <ActionButton
          id="resume-group"
          class={paused ? "primary" : ""}
          action={pauseAction}
          task={createPauseTask(name, "resume")}
          isDisabled={!paused}
        >
          Resume
        </ActionButton>
      </span>
    </>
  );
  return (
    <Dialog id="group" title={name} toolbar={bar} onClose={close}>
      <div class="still">
        <Workers workers={workers} error={error} />
      </div>
      <div class="bar still">
        <RadioGroup id="job-states" legend="State of the jobs" options={states} selected={listedState} />
      </div>
      <div class="bar still job-tools">
        <input
          {...NO_AUTOCORRECT}
          id="job-search"
          type="text"
          aria-label="Search jobs"
          placeholder="Search ids, topics, payloads and output"
          maxlength={MAX_SEARCH_TERM_LENGTH}
          value={typedText}
          onInput={({ currentTarget }) => changeSearch(currentTarget.value)}
        />
        {/* Beside a search, "all" would seem to mean its results. */}
        {state === "dead" && search === "" && (
          <span class="tools">
            {([["retry", "Retry all"], ["drop", "Drop all"]] as const).map(([change, label]) => (
              <ActionButton
                key={change}
                action={bulkAction}
                task={createBulkTask(name, change)}
                isDisabled={!counts.dead}
              >
                {label}
              </ActionButton>
            ))}
          </span>
        )}
      </div>
      <Confirmation id="bulk-outcome" action={bulkAction} />
      <div class="panes">
        <JobList
          key={`${state} ${search}`}
          jobs={jobs}
          isSearch={search !== ""}
          error={error}
          onMore={response?.hasMore ? () => setLimit(limit + JOBS_PER_PAGE) : undefined}
          onSelect={selectJob}
          onStop={() => changeSearch("")}
        />
        <div id="job" tabindex={0} role="region" aria-label="Selected job">
          {selectedId === undefined
            ? <p id="job-note" class="empty">Select a job to see its payload and its attempts.</p>
            : <Job key={`${selectedId} ${selectionCount}`} group={name} result={selected} />}
        </div>
      </div>
      <Outcome id="group-note" class="bar" action={pauseAction}>
        {paused && "The group is paused. Running jobs continue, and no new job starts."}
      </Outcome>
    </Dialog>
  );
}

/**
 * Requests the workers and the jobs together, so that the dialog shows both as of the same moment. Without a state, it
 * lists the jobs that are not waiting; a search covers those, too.
 */
async function fetchWorkersAndJobs(
  group: string,
  { state, search, limit }: { state: JobState | undefined; search: string; limit: number },
  signal: AbortSignal,
) {
  const groups = connection.bindGroups(signal);
  const states = state !== undefined ? [state] : search === "" ? RECENT_STATES : JOB_STATES;
  const [workers, jobs] = await Promise.all([
    groups.workers(group),
    groups.jobs(group, states, { order: "newest", limit: String(limit + 1), search }),
  ]);
  return { workers, jobs: jobs.slice(0, limit), hasMore: jobs.length > limit };
}
