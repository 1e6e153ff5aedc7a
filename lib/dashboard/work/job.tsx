/**
 * One job in full: its state, its payload, and each attempt with its output, which grows while the job runs.
 *
 * @module
 */
import { formatAttemptResult, hasEnded, lacksAttempts } from "../../core/work/format.ts";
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
import { type Action, ActionButton, actionCount } from "../widgets/action.tsx";
import type { OperatorAction } from "./actions.ts";

/** Time between two requests for a job, in milliseconds: until it has ended, and from then on. */
const ACTIVE_POLL_INTERVAL_MS = 500;
const ENDED_POLL_INTERVAL_MS = 5000;

/** The buttons, and the states in which each applies. */
const BUTTONS: readonly (readonly [OperatorAction, string, readonly JobState[]])[] = [
  ["cancel", "Cancel job", ["waiting", "running", "retrying"]],
  ["restart", "Restart", ["running"]],
  ["retry", "Retry", ["retrying", "dead", "cancelled"]],
  ["drop", "Drop", ["waiting", "retrying", "dead"]],
];

/** Sequences with which commands colour their output or move the cursor. */
// deno-lint-ignore no-control-regex
const ANSI_ESCAPES = /\x1b\[[0-9;?]*[A-Za-z]/g;

const MISSING = "This job was not found: it was dropped, it ended too long ago, or your token may not read its topic.";

/**
 * Polls a job, more often than the list of jobs, since its output grows. If there is no such job, the error says so.
 *
 * @param listedState the job's state in the list. When that changes, the job is requested at once
 */
export function useJob(group: string, id: string | undefined, listedState?: JobState): PollResult<JobDetails> {
  const { value, error } = usePoll(
    async () => ({ job: id === undefined ? undefined : await connection.groups.job(group, id) }),
    ({ job }) => job === undefined ? Infinity : hasEnded(job.state) ? ENDED_POLL_INTERVAL_MS : ACTIVE_POLL_INTERVAL_MS,
    { subject: [id], refreshOn: [listedState, actionCount.value] },
  );
  return value !== undefined && value.job === undefined ? { error: MISSING } : { value: value?.job, error };
}

interface JobProps {
  readonly group: string;
  /** The result of {@linkcode useJob}. */
  readonly result: PollResult<JobDetails>;
  readonly action: Action;
  /** Changes the job, and returns the report. */
  change(change: OperatorAction, id: string): Promise<string>;
}

/** A job in full, or the reason why it cannot be shown. */
export function Job({ group, result: { value: job, error }, action, change }: JobProps) {
  if (job === undefined) return <LoadNote id="job-note" isLoading error={error} />;
  const { id, topic, time, state, due, reason, attempts } = job;
  const emptyMessage = lacksAttempts(job) ? "The attempts of this job are not stored." : "No attempts.";
  // An attempt shows the first line of its reason, and the rest is usually the end of its output.
  const showsReason = reason && (state === "running" || !attempts.at(-1)?.output);
  return (
    <>
      <div class="line">
        <b class="state" data-status={state}>{state}</b>
        <h3>{topic}</h3>
        <span class="tools">
          <CopyButton label="Copy link" text={formatLink({ group, job: id })} />
          {BUTTONS.map(([name, label, states]) => (
            <ActionButton
              key={name}
              action={action}
              task={() => change(name, id)}
              isDisabled={!states.includes(state)}
            >
              {label}
            </ActionButton>
          ))}
        </span>
      </div>
      <p class="note">Published {formatEventTime(time)}{due && ` · next attempt ${formatEventTime(due)}`}</p>
      <p class="note code">{id}</p>
      {showsReason && <pre class="box part">{reason}</pre>}
      <JobPayload group={group} job={job} />
      <ol id="attempts">
        {attempts.toReversed().map((attempt) => <AttemptItem key={attempt.number} attempt={attempt} />)}
      </ol>
      <LoadNote id="job-note" error={error}>{attempts.length === 0 && emptyMessage}</LoadNote>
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
        <span class="result" data-status={status}>{formatAttemptResult(attempt)}</span>
        <span class="note tools">{formatEventTime(started)}{worker && ` · ${worker}`}</span>
      </div>
      {skipped > 0 && <p class="note">The first {formatCount(skipped)} characters of the output were not kept.</p>}
      {output && (
        <div class="output box" tabindex={0} role="region" aria-label={`Output of attempt ${number}`}>
          <pre>{output.replace(ANSI_ESCAPES, "")}</pre>
        </div>
      )}
    </li>
  );
}
