/**
 * The tables of `ollie jobs`, and a job in full as text or as JSON.
 *
 * @module
 */
import { printable } from "../../../encoding/printable.ts";
import { payloadMembers, safeJson } from "../../../event/json.ts";
import { readPayload } from "../../../event/readable_payload.ts";
import { formatDuration } from "../../../time/duration.ts";
import { lacksAttempts, limitsText, resultText } from "../../../work/format.ts";
import type { Attempt, GroupStatus, JobDetails, JobStatus } from "../../../work/work.ts";
import { tableInColumns, tableWithTabs } from "../../output/terminal.ts";

/** Maximum characters of a payload in the text of a job. */
const MAX_PAYLOAD = 4000;

/** Column of the values in the text of a job. */
const VALUE_COLUMN = 10;

const GROUP_COLUMNS = {
  GROUP: "text",
  WORKERS: "number",
  WAITING: "number",
  RUNNING: "number",
  RETRYING: "number",
  DEAD: "number",
  DONE: "number",
  OLDEST: "number",
  LIMITS: "text",
} as const;

const JOB_COLUMNS = {
  STATE: "text",
  FAILURES: "number",
  WHEN: "text",
  WORKER: "text",
  ID: "text",
  REASON: "text",
} as const;

/**
 * Formats work groups as lines.
 *
 * @param groups the groups
 * @param now the present time, in milliseconds since 1970
 * @param isShown whether a person sees them on a terminal. Otherwise, tabs separate the values, and times are ISO 8601.
 */
export function groupTable(groups: readonly GroupStatus[], now: number, isShown: boolean): string {
  const rows = groups.map((group) => {
    const { name, workers, jobs, done, oldest = "" } = group;
    const counts = [workers, jobs.waiting, jobs.running, jobs.retrying, jobs.dead, done].map(String);
    return [name, ...counts, isShown ? ageOf(oldest, now) : oldest, limitsText(group)];
  });
  return isShown ? tableInColumns(GROUP_COLUMNS, rows) : tableWithTabs(rows);
}

/**
 * Formats jobs as lines.
 *
 * @param jobs the jobs
 * @param now the present time, in milliseconds since 1970
 * @param isShown whether a person sees them on a terminal. Otherwise, tabs separate the values, and times are ISO 8601.
 */
export function jobTable(jobs: readonly JobStatus[], now: number, isShown: boolean): string {
  const rows = jobs.map(({ state, failures, worker = "", since = "", due, id, reason = "" }) => {
    const when = due === undefined ? ageOf(since, now) : `in ${formatDuration(Date.parse(due) - now)}`;
    return [state, `${failures}`, isShown ? when : due ?? since, inOneCell(worker), id, inOneCell(endsOf(reason))];
  });
  if (!isShown) return tableWithTabs(rows);
  return tableInColumns(JOB_COLUMNS, rows);
}

/** A job that the user has looked up. */
export interface FoundJob {
  /** Name of its group. */
  readonly group: string;
  readonly job: JobDetails;
  /** Its payload; `undefined` if the bus has removed its event. */
  readonly payload: Uint8Array | undefined;
}

/** Formats a job as a line of JSON, with its payload as in `ollie sub -f json`. */
export function jobAsJson({ group, job, payload }: FoundJob): Uint8Array {
  const members = payload === undefined ? "" : `,${payloadMembers(payload)}`;
  return safeJson(`${JSON.stringify({ group, ...job }).slice(0, -1)}${members}}\n`);
}

/** Formats a job for people: a paragraph for the job, and one for each attempt. */
export function describeJob({ group, job, payload }: FoundJob): string {
  const { id, time, topic, state, failures, worker, since, due, reason } = job;
  const attempts = lacksAttempts(job) ? "(not kept: NATS keeps none, a directory only recent ones)" : undefined;
  const facts = { id, group, time, topic, state, failures, worker, since, due, reason };
  const head = fields({ ...facts, payload: payloadText(payload), attempts });
  return [head, ...job.attempts.map(describeAttempt)].join("\n");
}

function describeAttempt(attempt: Attempt): string {
  const { number, worker, started, ended, output, skipped } = attempt;
  const cut = skipped === 0 ? "" : `(${skipped} characters are cut here)\n`;
  return fields({ attempt: number, status: resultText(attempt), worker, started, ended, output: cut + output });
}

function payloadText(payload: Uint8Array | undefined): string {
  if (payload === undefined) return "(the bus has removed the event)";
  const text = readPayload(payload)?.text;
  if (text === undefined) return `(${payload.length} bytes, which --json prints)`;
  if (text.length <= MAX_PAYLOAD) return text;
  return `${text.slice(0, MAX_PAYLOAD)}\n(cut here; --json prints all ${payload.length} bytes)`;
}

/** Formats each value that is not empty beside its name. Its lines are indented, so that none forges a name. */
function fields(values: Readonly<Record<string, string | number | undefined>>): string {
  return Object.entries(values).map(([name, value = ""]) => {
    const lines = printable(`${value}`).replace(/\n$/, "").replaceAll("\n", `\n${" ".repeat(VALUE_COLUMN)}`);
    return value === "" ? "" : `${name.padEnd(VALUE_COLUMN)}${lines}\n`;
  }).join("");
}

function ageOf(time: string, now: number): string {
  return time === "" ? "" : formatDuration(now - Date.parse(time));
}

/** Returns the first line of a reason, such as the exit status, and the last one, where most programs name an error. */
function endsOf(reason: string): string {
  const lines = reason.split("\n");
  return lines.length === 1 ? reason : `${lines[0]}: ${lines[lines.length - 1]}`;
}

/** Replaces tabs and newlines: a client can choose the name of its worker, and must not add columns or lines. */
function inOneCell(text: string): string {
  return text.replaceAll(/\s+/g, " ");
}
