/**
 * One job in full: its state, its payload, and each attempt with its output, which grows while the job runs.
 *
 * @module
 */
import { hasEnded, lacksAttempts, resultText } from "../../../work/format.ts";
import type { Attempt, JobDetails, JobState } from "../../../work/work.ts";
import { envelopeOf } from "../../protocol/envelope.ts";
import { Payload } from "../events/detail.tsx";
import { payloadInFull } from "../events/payload.ts";
import { usePoll } from "../poll.ts";
import { connection } from "../state.ts";
import { Button } from "../widgets/controls.tsx";
import { countText, sizeText, timeText } from "../words.ts";
import { type Change, changes } from "./actions.ts";

/** Time between two requests for a job, in milliseconds: until it has ended, and from then on. */
const LIVE_MS = 500;
const ENDED_MS = 5000;

/** The buttons, and the states in which each is shown. */
const BUTTONS: readonly (readonly [Change, string, readonly JobState[]])[] = [
  ["cancel", "Cancel job", ["waiting", "running", "retrying"]],
  ["retry", "Retry", ["retrying", "dead", "cancelled"]],
  ["drop", "Drop", ["waiting", "retrying", "dead"]],
];

/** Sequences with which commands colour their output or move the cursor. */
// deno-lint-ignore no-control-regex
const TERMINAL_CODES = /\x1b\[[0-9;?]*[A-Za-z]/g;

/** A job, kept up to date. */
export function Job({ group, id, onChange }: { group: string; id: string; onChange(action: Change): void }) {
  const { value: job, error } = usePoll(
    async () => await connection.groups.job(group, id) ?? "forgotten" as const,
    (job) => job === "forgotten" ? Infinity : hasEnded(job.state) ? ENDED_MS : LIVE_MS,
    [changes.value],
  );
  if (job === undefined) return <p class="note">{error}</p>;
  if (job === "forgotten") return <p class="note">The group has forgotten this job.</p>;
  const { topic, time, state, due, reason, attempts } = job;
  const ifNone = lacksAttempts(job) ? "The group has not kept the attempts of this job." : "No attempts.";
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
      <p class="note">Published {timeText(time)}{due && ` · next attempt ${timeText(due)}`}</p>
      <p class="note code">{id}</p>
      {showsReason && <pre class="box part">{reason}</pre>}
      <JobPayload group={group} job={job} />
      <ol id="attempts">{attempts.toReversed().map((one) => <AttemptItem key={one.number} attempt={one} />)}</ol>
      <p class="note part">{error ?? (attempts.length === 0 && ifNone)}</p>
    </>
  );
}

function JobPayload({ group, job: { id, topic } }: { group: string; job: JobDetails }) {
  const { value: full, error } = usePoll(async () => {
    const payload = await connection.groups.payload(group, id);
    return payload === undefined ? "removed" : payloadInFull(envelopeOf({ topic, payload }));
  }, () => Infinity);
  const text = full === "removed" ? "The bus has removed the event." : error;
  return (
    <>
      <div class="line part">
        <h4>Payload</h4>
        <span class="note">{typeof full === "object" ? `${full.kind}, ${sizeText(full.size)}` : text}</span>
      </div>
      <div id="job-payload" tabindex={0} role="region" aria-label="Payload of the job">
        {typeof full === "object" && <Payload payload={full} />}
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
        <span class="result" data-status={status}>{resultText(attempt)}</span>
        <span class="note tools">{timeText(started)}{worker && ` · ${worker}`}</span>
      </div>
      {skipped > 0 && <p class="note">The first {countText(skipped)} characters are cut.</p>}
      {output && (
        <div class="output box" tabindex={0} role="region" aria-label={`Output of attempt ${number}`}>
          <pre>{output.replace(TERMINAL_CODES, "")}</pre>
        </div>
      )}
    </li>
  );
}
