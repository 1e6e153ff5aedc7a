/// <reference lib="dom" />
/**
 * The dialog of one work group: its newest jobs by state, one of them in full, and the buttons of an operator.
 *
 * @module
 */
import { useSignal } from "@preact/signals";
import { useLayoutEffect, useState } from "preact/hooks";
import { limitsText, RECENT_STATES } from "../../../work/format.ts";
import type { GroupStatus, JobState, JobStatus } from "../../../work/work.ts";
import { usePoll } from "../poll.ts";
import { connection } from "../state.ts";
import { Button, Choice, Dialog, Name } from "../widgets/controls.tsx";
import { Scroller } from "../widgets/scroller.tsx";
import { countText, things, timeText } from "../words.ts";
import { type Change, changeJobs, changes, togglePause } from "./actions.ts";
import { Job } from "./job.tsx";

/** Maximum number of jobs in the list. */
const MAX_JOBS = 100;

/** Time between two requests for the jobs, in milliseconds. */
const LOOK_MS = 1000;

/** A state of jobs. The recent ones are all that are not waiting. */
type Listed = JobState | "recent";

/** The dialog. */
export function GroupDialog({ group, onClose }: { group: GroupStatus; onClose(): void }) {
  const { name, filters, workers, paused, jobs } = group;
  const state = useSignal<Listed>("recent");
  const [outcome, setOutcome] = useState("");
  const change = async (action: Change, ids?: readonly string[]) => {
    // The button is about to be removed, and the focus would be lost with it.
    document.getElementById("jobs-scroller")?.focus();
    setOutcome(await changeJobs(name, action, ids));
  };
  const counted = (label: string, count: number) => count === 0 ? label : `${label} ${countText(count)}`;
  const states: [Listed, string][] = [
    ["recent", "Recent"],
    ["waiting", counted("Waiting", jobs.waiting)],
    ["running", counted("Running", jobs.running)],
    ["retrying", counted("Retrying", jobs.retrying)],
    ["dead", counted("Dead", jobs.dead)],
    ["done", "Done"],
    ["cancelled", "Cancelled"],
  ];
  const facts = [filters.join(" "), things(workers, "worker"), limitsText(group)];
  const bar = (
    <>
      <span class="note">{facts.filter(Boolean).join(" · ")}</span>
      <Button class={paused ? "tools primary" : "tools"} onClick={() => togglePause(group).then(setOutcome)}>
        {paused ? "Resume" : "Pause"}
      </Button>
    </>
  );
  return (
    <Dialog id="group" title={name} bar={bar} onClose={onClose}>
      <div class="bar">
        <Choice id="job-states" legend="State of the jobs" options={states} chosen={state} />
        <span id="group-note" class="note" role="status">{outcome}</span>
        {state.value === "dead" && jobs.dead > 0 && (
          <span class="tools">
            <Button onClick={() => change("retry")}>Retry all</Button>
            <Button onClick={() => change("drop")}>Drop all</Button>
          </span>
        )}
      </div>
      <Jobs key={state.value} group={name} state={state.value} onChange={change} />
    </Dialog>
  );
}

interface JobsProps {
  readonly group: string;
  readonly state: Listed;
  onChange(action: Change, ids: readonly string[]): Promise<void>;
}

/** The list of jobs, and beside it the chosen one: at first the newest. */
function Jobs({ group, state, onChange }: JobsProps) {
  const ask = () => connection.groups.newestJobs(group, state === "recent" ? RECENT_STATES : [state], MAX_JOBS);
  const { value: jobs, error } = usePoll(ask, () => LOOK_MS, [changes.value]);
  const [chosen, setChosen] = useState<string>();
  useLayoutEffect(() => setChosen((id) => id ?? jobs?.at(0)?.id), [jobs]);
  const change = async (action: Change, id: string) => {
    await onChange(action, [id]);
    if (action === "drop") setChosen(undefined);
  };
  const ifFull = jobs?.length === MAX_JOBS && `These are the newest ${MAX_JOBS}. “ollie jobs list” has all.`;
  return (
    <div class="panes">
      <Scroller id="jobs" label="Jobs, newest first. Arrow keys walk through them, Enter shows one.">
        <ol id="jobs">
          {jobs?.map((job) => <Row key={job.id} job={job} isChosen={job.id === chosen} onChoose={setChosen} />)}
        </ol>
        <p id="jobs-note" class="empty">{error ?? (jobs?.length === 0 ? `No ${state} jobs.` : ifFull)}</p>
      </Scroller>
      <div id="job" tabindex={0} role="region" aria-label="The chosen job">
        {chosen && <Job key={chosen} group={group} id={chosen} onChange={(action) => change(action, chosen)} />}
      </div>
    </div>
  );
}

function Row({ job, isChosen, onChoose }: { job: JobStatus; isChosen: boolean; onChoose(id: string): void }) {
  const { id, time, topic, state, failures, reason = "" } = job;
  const trouble = [failures > 0 && things(failures, "failure"), ...reason.split("\n")].filter(Boolean).join(": ");
  return (
    <li>
      <Button class="job" tabindex={-1} aria-current={isChosen} onClick={() => onChoose(id)}>
        <b class="state" data-status={state}>{state}</b>
        <Name class="topic code" name={topic} />
        <span class="time code">{timeText(time)}</span>
        <span class="note cut">{trouble}</span>
      </Button>
    </li>
  );
}
