/// <reference lib="dom" />
/**
 * One job in full: its state, its payload, and each attempt with its output, which grows while the job runs.
 *
 * @module
 */
import { useLayoutEffect, useRef } from "preact/hooks";
import { formatAttemptResult, formatJobState, hasEnded, lacksAttempts, removeColors } from "../../core/work/format.ts";
import type { Attempt, JobDetails, JobState } from "../../core/work/work.ts";
import { formatSize } from "../../platform/encoding/bytes.ts";
import { formatEnvelope } from "../../protocols/hub/envelope.ts";
import { CopyButton, Payload } from "../events/detail.tsx";
import { formatFullPayload } from "../events/payload.ts";
import { formatLink } from "../events/view.ts";
import { formatCount, formatEventTime } from "../format.ts";
import { type PollResult, usePoll } from "../poll.ts";
import { connection } from "../state.ts";
import { LoadNote } from "../status.tsx";
import { ActionButton, actionCount, Outcome, useAction } from "../widgets/action.tsx";
import { createJobTask, findJob, type JobChange } from "./actions.ts";

/** Time between two requests for a job, in milliseconds: until it has ended, and from then on. */
const ACTIVE_POLL_INTERVAL_MS = 500;
const ENDED_POLL_INTERVAL_MS = 5000;

/** The buttons, and the states in which each applies. */
const BUTTONS: readonly (readonly [JobChange, string, readonly JobState[]])[] = [
  ["cancel", "Cancel job", ["waiting", "running", "retrying"]],
  ["restart", "Restart", ["running"]],
  ["retry", "Retry", ["retrying", "dead", "cancelled"]],
  ["drop", "Drop", ["waiting", "retrying", "dead"]],
];

const MISSING =
  "This job was not found: it was dropped, the bus has forgotten it, or your token may not read its topic.";

/**
 * Polls a job, more often than the list of jobs, since its output grows. If there is no such job, the error says so.
 *
 * @param listedState the job's state in the list. When that changes, the job is requested at once
 */
export function useJob(group: string, id: string | undefined, listedState?: JobState): PollResult<JobDetails> {
  const { value, error } = usePoll(
    async () => ({ job: id === undefined ? undefined : await findJob(group, id) }),
    ({ job }) => job === undefined ? Infinity : hasEnded(job.state) ? ENDED_POLL_INTERVAL_MS : ACTIVE_POLL_INTERVAL_MS,
    { subject: [id], refreshOn: [listedState, actionCount.value] },
  );
  return value !== undefined && value.job === undefined ? { error: MISSING } : { value: value?.job, error };
}

/**
 * A job in full, or the reason why it cannot be shown. After a change, the outcome takes the place of its buttons.
 *
 * @param result the result of {@linkcode useJob}
 */
export function Job({ group, result: { value, error } }: { group: string; result: PollResult<JobDetails> }) {
  const action = useAction();
  const lastSeen = useRef(value);
  lastSeen.current = value ?? lastSeen.current;
  // The focus would be lost with the button.
  useLayoutEffect(() => void (action.isDone && document.getElementById("job")?.focus({ preventScroll: true })), [
    action.isDone,
  ]);
  const job = action.isBusy.value || action.outcome.value !== undefined ? lastSeen.current : value;
  if (job === undefined) return <LoadNote id="job-note" isLoading error={error} />;
  const { id, topic, time, state, due, reason, attempts } = job;
  const emptyMessage = lacksAttempts(job) ? "The attempts of this job are not stored." : "No attempts.";
  // An attempt shows the first line of its reason, and the rest is usually the end of its output.
  const showsReason = reason && (state === "running" || !attempts.at(-1)?.output);
  return (
    <>
      <div class="line">
        <b class="state" data-status={value?.state}>{value === undefined ? "gone" : formatJobState(job)}</b>
        <h3>{topic}</h3>
        <span class="tools">
          <CopyButton label="Copy link" text={formatLink({ group, job: id })} />
        </span>
      </div>
      <div id="job-actions" class="line">
        {!action.isDone && BUTTONS.map(([name, label, states]) => (
          <ActionButton
            key={name}
            action={action}
            task={createJobTask(group, name, job)}
            isDisabled={value === undefined || !states.includes(state)}
          >
            {label}
          </ActionButton>
        ))}
        <Outcome id="job-outcome" action={action} />
      </div>
      <p class="note">Published {formatEventTime(time)}{due && ` · next attempt ${formatEventTime(due)}`}</p>
      <p class="note code">{id}</p>
      {showsReason && <pre class="box part">{removeColors(reason)}</pre>}
      <JobPayload group={group} job={job} />
      <ol id="attempts">
        {attempts.toReversed().map((attempt) => <AttemptItem key={attempt.number} attempt={attempt} />)}
      </ol>
      <LoadNote id="job-note" error={value && error}>{attempts.length === 0 && emptyMessage}</LoadNote>
    </>
  );
}

function JobPayload({ group, job: { id, topic, headers } }: { group: string; job: JobDetails }) {
  const { value: fullPayload, error } = usePoll(async () => {
    const payload = await connection.groups.payload(group, id);
    return payload === undefined ? "removed" : formatFullPayload(formatEnvelope({ topic, payload, headers }));
  }, () => Infinity);
  const text = fullPayload === "removed" ? "Not available: the event was removed from the bus." : error;
  return (
    <>
      <div class="line part">
        <h4>Payload</h4>
        <span class="note">
          {typeof fullPayload === "object" ? `${fullPayload.kind}, ${formatSize(fullPayload.size)}` : text}
        </span>
      </div>
      <div id="job-payload" tabindex={0} role="region" aria-label="Payload of the job">
        {typeof fullPayload === "object" && <Payload payload={fullPayload} />}
      </div>
    </>
  );
}

function AttemptItem({ attempt }: { attempt: Attempt }) {
  const { number, worker, started, status, output, skipped } = attempt;
  return (
    <li>
      <div class="line part">
        <h4>Attempt {number}</h4>
        <span class="result" data-status={status}>{removeColors(formatAttemptResult(attempt))}</span>
        <span class="note tools">{formatEventTime(started)}{worker && ` · ${worker}`}</span>
      </div>
      {skipped > 0 && <p class="note">The first {formatCount(skipped)} characters of the output were not kept.</p>}
      {output && (
        <div class="output box" tabindex={0} role="region" aria-label={`Output of attempt ${number}`}>
          <pre>{removeColors(output)}</pre>
        </div>
      )}
    </li>
  );
}
