/**
 * One job in full: its state, its payload, and each attempt with its output, which grows while the job runs.
 *
 * @module
 */
import { formatAttemptResult, hasEnded, lacksAttempts } from "../../core/work/format.ts";
import type { Attempt, JobDetails, JobState } from "../../core/work/work.ts";
import { formatEnvelope } from "../../protocols/hub/envelope.ts";
import { Payload } from "../events/detail.tsx";
import { formatFullPayload } from "../events/payload.ts";
import { formatCount, formatEventTime, formatSize } from "../format.ts";
import { usePoll } from "../poll.ts";
import { connection } from "../state.ts";
import { Button } from "../widgets/controls.tsx";
import { actionCount, type OperatorAction } from "./actions.ts";

/** Time between two requests for a job, in milliseconds: until it has ended, and from then on. */
const ACTIVE_POLL_INTERVAL_MS = 500;
const ENDED_POLL_INTERVAL_MS = 5000;

/** The buttons, and the states in which each is shown. */
const BUTTONS: readonly (readonly [OperatorAction, string, readonly JobState[]])[] = [
  ["cancel", "Cancel job", ["waiting", "running", "retrying"]],
  ["retry", "Retry", ["retrying", "dead", "cancelled"]],
  ["drop", "Drop", ["waiting", "retrying", "dead"]],
];

/** Sequences with which commands colour their output or move the cursor. */
// deno-lint-ignore no-control-regex
const ANSI_ESCAPES = /\x1b\[[0-9;?]*[A-Za-z]/g;

/** A job, kept up to date. */
export function Job({ group, id, onChange }: { group: string; id: string; onChange(action: OperatorAction): void }) {
  const { value: job, error } = usePoll(
    async () => await connection.groups.job(group, id) ?? "forgotten" as const,
    (job) => job === "forgotten" ? Infinity : hasEnded(job.state) ? ENDED_POLL_INTERVAL_MS : ACTIVE_POLL_INTERVAL_MS,
    [actionCount.value],
  );
  if (job === undefined) return <p class="note">{error}</p>;
  if (job === "forgotten") return <p class="note">The group has forgotten this job.</p>;
  const { topic, time, state, due, reason, attempts } = job;
  const emptyMessage = lacksAttempts(job) ? "The group has not kept the attempts of this job." : "No attempts.";
  // An attempt shows the first line of its reason, and the rest is usually the end of its output.
  const showsReason = reason && !attempts.at(-1)?.output;
  return (
    <>
      <div class="line">
        <b class="state" data-status={state}>{state}</b>
        <h3>{topic}</h3>
        <span class="tools">
          {BUTTONS.map(([action, label, states]) =>
            states.includes(state) && <Button key={action} onClick={() => onChange(action)}>{label}</Button>
          )}
        </span>
      </div>
      <p class="note">Published {formatEventTime(time)}{due && ` · next attempt ${formatEventTime(due)}`}</p>
      <p class="note code">{id}</p>
      {showsReason && <pre class="box part">{reason}</pre>}
      <JobPayload group={group} job={job} />
      <ol id="attempts">
        {attempts.toReversed().map((attempt) => <AttemptItem key={attempt.number} attempt={attempt} />)}
      </ol>
      <p class="note part">{error ?? (attempts.length === 0 && emptyMessage)}</p>
    </>
  );
}

function JobPayload({ group, job: { id, topic, headers } }: { group: string; job: JobDetails }) {
  const { value: fullPayload, error } = usePoll(async () => {
    const payload = await connection.groups.payload(group, id);
    return payload === undefined ? "removed" : formatFullPayload(formatEnvelope({ topic, payload, headers }));
  }, () => Infinity);
  const text = fullPayload === "removed" ? "The bus has removed the event." : error;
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
      {skipped > 0 && <p class="note">The first {formatCount(skipped)} characters are cut.</p>}
      {output && (
        <div class="output box" tabindex={0} role="region" aria-label={`Output of attempt ${number}`}>
          <pre>{output.replace(ANSI_ESCAPES, "")}</pre>
        </div>
      )}
    </li>
  );
}
