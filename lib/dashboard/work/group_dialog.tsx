/// <reference lib="dom" />
/**
 * The dialog of one work group: its workers, its newest jobs by state, one job in full, and an operator's buttons.
 *
 * @module
 */
import { useSignal } from "@preact/signals";
import { useLayoutEffect, useState } from "preact/hooks";
import { formatGroupLimits, RECENT_STATES } from "../../core/work/format.ts";
import { type GroupStatus, JOB_STATES, type JobState, type ListedJob } from "../../core/work/work.ts";
import { MAX_SEARCH_TERM_LENGTH } from "../../protocols/hub/envelope.ts";
import { toSingleLine } from "../events/payload.ts";
import { formatCount, formatEventTime, pluralize } from "../format.ts";
import { useDebounced, usePoll } from "../poll.ts";
import { connection } from "../state.ts";
import { Button, Dialog, NO_AUTOCORRECT, RadioGroup, TruncatedName } from "../widgets/controls.tsx";
import { Scroller } from "../widgets/scroller.tsx";
import { actionCount, changeJobs, type OperatorAction, togglePause } from "./actions.ts";
import { Job } from "./job.tsx";
import { Workers } from "./workers.tsx";

/** Maximum number of jobs in the list. */
const MAX_JOBS = 100;

/** Time between two requests for the jobs, in milliseconds. */
const POLL_INTERVAL_MS = 1000;

/** A state of jobs. The recent ones are all that are not waiting; a search covers those, too. */
type StateFilter = JobState | "recent";

/** The dialog. */
export function GroupDialog({ group, onClose }: { group: GroupStatus; onClose(): void }) {
  const { name, filters, workers, paused, jobs } = group;
  const state = useSignal<StateFilter>("recent");
  const [outcome, setOutcome] = useState("");
  const [typedText, setTypedText] = useState("");
  const search = useDebounced(typedText.trim());
  const applyAction = async (action: OperatorAction, ids?: readonly string[]) => {
    // The button is about to be removed, and the focus would be lost with it.
    document.getElementById("jobs-scroller")?.focus();
    setOutcome(await changeJobs(name, action, ids));
  };
  const formatLabel = (label: string, count: number) => count === 0 ? label : `${label} ${formatCount(count)}`;
  const states: [StateFilter, string][] = [
    ["recent", search === "" ? "Recent" : "All"],
    ["waiting", formatLabel("Waiting", jobs.waiting)],
    ["running", formatLabel("Running", jobs.running)],
    ["retrying", formatLabel("Retrying", jobs.retrying)],
    ["dead", formatLabel("Dead", jobs.dead)],
    ["done", "Done"],
    ["cancelled", "Cancelled"],
    ["expired", formatLabel("Expired", group.expired)],
  ];
  const facts = [filters.join(" "), pluralize(workers, "worker"), formatGroupLimits(group)];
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
      <Workers group={name} />
      <div class="bar">
        <RadioGroup id="job-states" legend="State of the jobs" options={states} selected={state} />
        <input
          {...NO_AUTOCORRECT}
          id="job-search"
          type="text"
          aria-label="Search jobs"
          placeholder="Search topics and payloads"
          maxlength={MAX_SEARCH_TERM_LENGTH}
          value={typedText}
          onInput={({ currentTarget }) => setTypedText(currentTarget.value)}
        />
        <span id="group-note" class="note" role="status">{outcome}</span>
        {/* Beside a search, "all" would seem to mean its results. */}
        {state.value === "dead" && search === "" && jobs.dead > 0 && (
          <span class="tools">
            <Button onClick={() => applyAction("retry")}>Retry all</Button>
            <Button onClick={() => applyAction("drop")}>Drop all</Button>
          </span>
        )}
      </div>
      <JobList
        key={`${state.value} ${search}`}
        search={search}
        group={name}
        state={state.value}
        onChange={applyAction}
      />
    </Dialog>
  );
}

interface JobListProps {
  readonly group: string;
  readonly state: StateFilter;
  readonly search: string;
  onChange(action: OperatorAction, ids: readonly string[]): Promise<void>;
}

/** The list of jobs, and beside it the chosen one: at first the newest. */
function JobList({ group, state, search, onChange }: JobListProps) {
  const states = state !== "recent" ? [state] : search === "" ? RECENT_STATES : JOB_STATES;
  const fetchJobs = () => connection.groups.jobs(group, states, { order: "newest", limit: String(MAX_JOBS), search });
  const { value: jobs, error } = usePoll(fetchJobs, () => POLL_INTERVAL_MS, [actionCount.value]);
  const [selectedId, setSelectedId] = useState<string>();
  useLayoutEffect(() => setSelectedId((id) => id ?? jobs?.at(0)?.id), [jobs]);
  const applyAction = async (action: OperatorAction, id: string) => {
    await onChange(action, [id]);
    if (action === "drop") setSelectedId(undefined);
  };
  const emptyNote = search === "" ? `No ${state} jobs.` : "No job matches.";
  const truncationNote = jobs?.length === MAX_JOBS && `These are the newest ${MAX_JOBS}. A search finds the others.`;
  const note = jobs === undefined ? search && "Searching…" : jobs.length === 0 ? emptyNote : truncationNote;
  return (
    <div class="panes">
      <Scroller id="jobs" label="Jobs, newest first. Arrow keys walk through them, Enter shows one.">
        <ol id="jobs">
          {jobs?.map((job) => (
            <Row
              key={job.id}
              job={job}
              isSelected={job.id === selectedId}
              onSelect={setSelectedId}
            />
          ))}
        </ol>
        <p id="jobs-note" class="empty" role="status">{error ?? note}</p>
      </Scroller>
      <div id="job" tabindex={0} role="region" aria-label="The chosen job">
        {selectedId && (
          <Job
            key={selectedId}
            group={group}
            id={selectedId}
            onChange={(action) => applyAction(action, selectedId)}
          />
        )}
      </div>
    </div>
  );
}

function Row({ job, isSelected, onSelect }: { job: ListedJob; isSelected: boolean; onSelect(id: string): void }) {
  const { id, time, topic, state, failures, reason = "", preview } = job;
  const failureSummary = [failures > 0 && pluralize(failures, "failure"), ...reason.split("\n")].filter(Boolean)
    .join(": ");
  return (
    <li>
      <Button class="job" tabindex={-1} aria-current={isSelected} onClick={() => onSelect(id)}>
        <b class="state" data-status={state}>{state}</b>
        <TruncatedName class="topic code" name={topic} />
        <span class="time code">{formatEventTime(time)}</span>
        {preview && <span class="payload code cut">{toSingleLine(preview.replace(/\s+/g, " "))}</span>}
        <span class="note cut">{failureSummary}</span>
      </Button>
    </li>
  );
}
