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
import { ActionButton, actionCount, Outcome, useAction } from "../widgets/action.tsx";
import { NO_AUTOCORRECT, RadioGroup } from "../widgets/controls.tsx";
import { Dialog } from "../widgets/dialog.tsx";
import { changeJobs, createBulkTask, type OperatorAction, togglePause } from "./actions.ts";
import { Job, useJob } from "./job.tsx";
import { JobList } from "./job_list.tsx";
import { mergeRunningJobs, Workers } from "./workers.tsx";

/** Number of jobs in the list, and of those that each request for more adds. */
const JOBS_PER_PAGE = 100;

/** Time between two requests for the workers and the jobs, in milliseconds. */
const POLL_INTERVAL_MS = 1000;

/** The state of the listed jobs, for the radio buttons. Another state has another first job to select. */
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

/** The dialog. The URL holds the state of the listed jobs, and the selected job: at first the newest. */
export function GroupDialog({ group }: { group: GroupStatus }) {
  const { name, filters, paused, jobs: counts } = group;
  const { state, job: selectedId } = view.value;
  const [typedText, setTypedText] = useState("");
  const search = useDebounced(typedText.trim());
  const action = useAction([state, search]);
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
  useLayoutEffect(() => {
    if (selectedId === undefined && search === typedText.trim()) replaceView({ job: jobs?.at(0)?.id });
  }, [jobs]);

  const changeJob = async (change: OperatorAction, id: string) => {
    const report = await changeJobs(name, change, [id]);
    if (change === "drop" && view.value.job === id) {
      // The button is about to be removed, and the focus would be lost with it.
      document.getElementById("jobs-scroller")?.focus();
      replaceView({ job: undefined });
    }
    return report;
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
      <ActionButton id="pause-group" class={paused ? "primary" : ""} action={action} task={() => togglePause(group)}>
        {paused ? "Resume" : "Pause"}
      </ActionButton>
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
          placeholder="Search topics, payloads and failures"
          maxlength={MAX_SEARCH_TERM_LENGTH}
          value={typedText}
          onInput={({ currentTarget }) => changeSearch(currentTarget.value)}
        />
        {/* Beside a search, "all" would seem to mean its results. */}
        {state === "dead" && search === "" &&
          ([["retry", "Retry all"], ["drop", "Drop all"]] as const).map(([change, label]) => (
            <ActionButton key={change} action={action} task={createBulkTask(name, change)} isDisabled={!counts.dead}>
              {label}
            </ActionButton>
          ))}
      </div>
      <div class="panes">
        <JobList
          key={`${state} ${search}`}
          jobs={jobs}
          isSearch={search !== ""}
          error={error}
          onMore={response?.hasMore ? () => setLimit(limit + JOBS_PER_PAGE) : undefined}
          onStop={() => changeSearch("")}
        />
        <div id="job" tabindex={0} role="region" aria-label="Selected job">
          {selectedId !== undefined && (
            <Job key={selectedId} group={name} result={selected} action={action} change={changeJob} />
          )}
        </div>
      </div>
      <Outcome id="group-note" class="bar" action={action}>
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
