/// <reference lib="dom" />
/**
 * The dialog of one work group: its workers, its newest jobs by state, one job in full, and an operator's buttons.
 *
 * @module
 */
import { useLayoutEffect, useState } from "preact/hooks";
import { formatGroupLimits, RECENT_STATES } from "../../core/work/format.ts";
import { type GroupStatus, JOB_STATES, type JobState, type ListedJob } from "../../core/work/work.ts";
import { MAX_SEARCH_TERM_LENGTH } from "../../protocols/hub/envelope.ts";
import { toSingleLine } from "../events/payload.ts";
import { replaceView, view } from "../events/view.ts";
import { formatCount, formatEventTime, pluralize } from "../format.ts";
import { useDebounced, usePoll } from "../poll.ts";
import { connection } from "../state.ts";
import { Button, Dialog, NO_AUTOCORRECT, RadioGroup, TruncatedName } from "../widgets/controls.tsx";
import { Scroller, useStableOrder } from "../widgets/scroller.tsx";
import { actionCount, changeJobs, type OperatorAction, togglePause } from "./actions.ts";
import { Job, useJob } from "./job.tsx";
import { mergeRunningJobs, Workers } from "./workers.tsx";

/** Maximum number of jobs in the list. */
const MAX_JOBS = 100;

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

/** The dialog. The URL holds the state of the listed jobs, and the selected job: at first the newest. */
export function GroupDialog({ group, onClose }: { group: GroupStatus; onClose(): void }) {
  const { name, filters, paused, jobs: counts } = group;
  const { state, job: selectedId } = view.value;
  const [outcome, setOutcome] = useState("");
  const [typedText, setTypedText] = useState("");
  const search = useDebounced(typedText.trim());
  const { value: response, error } = usePoll(
    () => fetchWorkersAndJobs(name, state, search),
    () => POLL_INTERVAL_MS,
    [state, search, actionCount.value],
  );
  const jobs = response?.search === search && response.state === state ? response.jobs : undefined;
  const selected = useJob(name, selectedId, jobs?.find(({ id }) => id === selectedId)?.state);
  const workers = response &&
    mergeRunningJobs(response.workers, [...jobs ?? [], ...selected.value ? [selected.value] : []]);
  useLayoutEffect(() => {
    if (selectedId === undefined && search === typedText.trim()) replaceView({ job: jobs?.at(0)?.id });
  }, [jobs]);

  const applyAction = async (action: OperatorAction, ids?: readonly string[]) => {
    // The button is about to be removed, and the focus would be lost with it.
    document.getElementById("jobs-scroller")?.focus();
    setOutcome(await changeJobs(name, action, ids));
    if (action === "drop") replaceView({ job: undefined });
  };
  const changeSearch = (text: string) => {
    setTypedText(text);
    replaceView({ job: undefined });
  };
  const formatLabel = (label: string, count: number) => count === 0 ? label : `${label} ${formatCount(count)}`;
  const states: [JobState | undefined, string][] = [
    [undefined, search === "" ? "Recent" : "All"],
    ["waiting", formatLabel("Waiting", counts.waiting)],
    ["running", formatLabel("Running", workers?.reduce((sum, { running }) => sum + running, 0) ?? counts.running)],
    ["retrying", formatLabel("Retrying", counts.retrying)],
    ["dead", formatLabel("Dead letters", counts.dead)],
    ["done", "Done"],
    ["cancelled", "Cancelled"],
    ["expired", formatLabel("Expired (TTL)", group.expired)],
  ];
  const facts = [filters.join(" "), pluralize(workers?.length ?? group.workers, "worker"), formatGroupLimits(group)];
  const bar = (
    <>
      <span class="note">{facts.filter(Boolean).join(" · ")}</span>
      <Button class={paused ? "tools primary" : "tools"} onClick={() => togglePause(group).then(setOutcome)}>
        {paused ? "Resume" : "Pause"}
      </Button>
    </>
  );
  return (
    <Dialog id="group" title={name} toolbar={bar} onClose={onClose}>
      <Workers workers={workers} />
      <div class="bar">
        <RadioGroup id="job-states" legend="State of the jobs" options={states} selected={listedState} />
        <input
          {...NO_AUTOCORRECT}
          id="job-search"
          type="text"
          aria-label="Search jobs"
          placeholder="Search topics and payloads"
          maxlength={MAX_SEARCH_TERM_LENGTH}
          value={typedText}
          onInput={({ currentTarget }) => changeSearch(currentTarget.value)}
        />
        <span id="group-note" class="note" role="status">{outcome}</span>
        {/* Beside a search, "all" would seem to mean its results. */}
        {state === "dead" && search === "" && counts.dead > 0 && (
          <span class="tools">
            <Button onClick={() => applyAction("retry")}>Retry all</Button>
            <Button onClick={() => applyAction("drop")}>Drop all</Button>
          </span>
        )}
      </div>
      <div class="panes">
        <JobList key={`${state} ${search}`} jobs={jobs} search={search} error={error} />
        <div id="job" tabindex={0} role="region" aria-label="Selected job">
          <Job key={selectedId} group={name} result={selected} onChange={applyAction} />
        </div>
      </div>
    </Dialog>
  );
}

/**
 * Requests the workers and the jobs together, so that the dialog shows both as of the same moment. Without a state, it
 * lists the jobs that are not waiting; a search covers those, too.
 */
async function fetchWorkersAndJobs(group: string, state: JobState | undefined, search: string) {
  const states = state !== undefined ? [state] : search === "" ? RECENT_STATES : JOB_STATES;
  const [workers, jobs] = await Promise.all([
    connection.groups.workers(group),
    connection.groups.jobs(group, states, { order: "newest", limit: String(MAX_JOBS), search }),
  ]);
  return { state, search, workers, jobs };
}

/** The list of jobs, which are `undefined` until the hub has responded. */
function JobList({ jobs, search, error }: { jobs?: readonly ListedJob[]; search: string; error?: string }) {
  const rows = useStableOrder("jobs", jobs ?? [], "id");
  const emptyNote = search === "" ? `No ${view.value.state ?? "recent"} jobs.` : "No job matches.";
  const truncationNote = jobs?.length === MAX_JOBS && `Showing the newest ${MAX_JOBS} jobs. Search to find older ones.`;
  const note = jobs === undefined ? search && "Searching…" : jobs.length === 0 ? emptyNote : truncationNote;
  return (
    <Scroller id="jobs" label="Jobs, newest first. Use the arrow keys to move; Enter shows a job.">
      <ol id="jobs">{rows.map((job) => <Row key={job.id} job={job} />)}</ol>
      <p id="jobs-note" class="empty" role="status">{error ?? note}</p>
    </Scroller>
  );
}

function Row({ job }: { job: ListedJob }) {
  const { id, time, topic, state, failures, reason = "", preview } = job;
  const failureSummary = [failures > 0 && pluralize(failures, "failure"), ...reason.split("\n")].filter(Boolean)
    .join(": ");
  return (
    <li>
      <Button class="job" tabindex={-1} aria-current={id === view.value.job} onClick={() => replaceView({ job: id })}>
        <b class="state" data-status={state}>{state}</b>
        <TruncatedName class="topic code" name={topic} />
        <span class="time code">{formatEventTime(time)}</span>
        {preview && <span class="payload code cut">{toSingleLine(preview.replace(/\s+/g, " "))}</span>}
        <span class="note cut">{failureSummary}</span>
      </Button>
    </li>
  );
}
