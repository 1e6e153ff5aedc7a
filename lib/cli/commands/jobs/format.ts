/**
 * The tables of `ollie jobs`, and a job in full as text or as JSON.
 *
 * @module
 */
import { type EventHeaders, readPayload } from "../../../core/event/event.ts";
import { encodeTerminalSafeJson, formatPayloadFields } from "../../../core/event/json.ts";
import { formatAttemptResult, formatGroupLimits, lacksAttempts, summarizeReason } from "../../../core/work/format.ts";
import { quoteFilters } from "../../../core/work/group_filters.ts";
import type { Attempt, GroupStatus, JobDetails, ListedJob } from "../../../core/work/work.ts";
import { toPrintable } from "../../../platform/encoding/printable.ts";
import { formatDuration } from "../../../platform/time/duration.ts";
import { formatAlignedTable, formatTsv, truncateToWidth } from "../../output/terminal.ts";

/** Maximum characters of a payload in the text of a job. */
const MAX_PAYLOAD_CHARACTERS = 4000;

/** Maximum columns of a topic, a payload, a reason, and a group's limits or filters in a table on a terminal. */
const TOPIC_WIDTH = 60;
const PAYLOAD_WIDTH = 40;
const REASON_WIDTH = 200;
const SETTINGS_WIDTH = 120;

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
  EXPIRED: "number",
  OLDEST: "number",
  LIMITS: "text",
  FILTERS: "text",
} as const;

const JOB_COLUMNS = {
  STATE: "text",
  FAILURES: "number",
  WHEN: "text",
  WORKER: "text",
  ID: "text",
  TOPIC: "text",
  PAYLOAD: "text",
  REASON: "text",
} as const;

/**
 * Formats work groups as a table.
 *
 * @param now the current time, in milliseconds since 1970
 * @param isTerminal whether the output goes to a terminal. If not, tabs separate the values, and times are ISO 8601
 */
export function formatGroupTable(groups: readonly GroupStatus[], now: number, isTerminal: boolean): string {
  const rows = groups.map((group) => {
    const { name, workers, jobs, done, expired, oldest = "" } = group;
    const counts = [workers, jobs.waiting, jobs.running, jobs.retrying, jobs.dead, done, expired].map(String);
    const settings = [formatGroupLimits(group), quoteFilters(group.filters)];
    if (!isTerminal) return [name, ...counts, oldest, ...settings];
    return [name, ...counts, formatAge(oldest, now), ...settings.map((text) => truncateToWidth(text, SETTINGS_WIDTH))];
  });
  return isTerminal ? formatAlignedTable(GROUP_COLUMNS, rows) : formatTsv(rows);
}

/**
 * Formats jobs as a table.
 *
 * @param now the current time, in milliseconds since 1970
 * @param isTerminal whether the output goes to a terminal. If not, tabs separate the values, and times are ISO 8601
 */
export function formatJobTable(jobs: readonly ListedJob[], now: number, isTerminal: boolean): string {
  const rows = jobs.map(({ state, failures, worker = "", since = "", due, id, topic, reason = "", preview = "" }) => {
    const relativeTime = due === undefined ? formatAge(since, now) : `in ${formatDuration(Date.parse(due) - now)}`;
    const summary = collapseWhitespace(summarizeReason(reason));
    return [
      state,
      `${failures}`,
      isTerminal ? relativeTime : due ?? since,
      collapseWhitespace(worker),
      id,
      // In a pipe, the topic is last, since scripts select the other fields by their numbers.
      ...isTerminal
        ? [fitCell(topic, TOPIC_WIDTH), fitCell(preview, PAYLOAD_WIDTH), fitCell(summary, REASON_WIDTH)]
        : [summary, collapseWhitespace(topic)],
    ];
  });
  if (!isTerminal) return formatTsv(rows);
  if (!jobs.some(({ priority }) => priority)) return formatAlignedTable(JOB_COLUMNS, rows);
  const prioritized = rows.map((row, at) => [`${jobs[at].priority ?? 0}`, ...row]);
  return formatAlignedTable({ PRIORITY: "number", ...JOB_COLUMNS }, prioritized);
}

/** A job that the user has looked up. */
export interface JobWithPayload {
  /** Name of the job's group. */
  readonly group: string;
  readonly job: JobDetails;
  /** The job's payload; `undefined` if the bus has removed its event. */
  readonly payload: Uint8Array | "forbidden" | undefined;
}

/** Formats a job as a line of JSON, with its payload as in `ollie sub -f json`. */
export function formatJobJson({ group, job, payload }: JobWithPayload): Uint8Array {
  const fields = payload instanceof Uint8Array ? `,${formatPayloadFields({ payload, headers: job.headers })}` : "";
  return encodeTerminalSafeJson(`${JSON.stringify({ group, ...job }).slice(0, -1)}${fields}}\n`);
}

/** Formats a job for people: a paragraph for the job, and one for each attempt. */
export function describeJob({ group, job, payload }: JobWithPayload): string {
  const { id, time, topic, state, priority, failures, worker, since, due, reason } = job;
  const attempts = lacksAttempts(job)
    ? "(not kept: NATS stores no attempts, and a directory stores only recent ones)"
    : undefined;
  const facts = { id, group, time, topic, state, priority, failures, worker, since, due, reason };
  const result = typeof job.result === "string" ? job.result : JSON.stringify(job.result);
  const head = formatFields({ ...facts, payload: formatPayload(payload, job.headers), result, attempts });
  return [head, ...job.attempts.map(describeAttempt)].join("\n");
}

function describeAttempt(attempt: Attempt): string {
  const { number, worker, started, ended, output, skipped } = attempt;
  const truncationNote = skipped === 0 ? "" : `(${skipped} characters are cut here)\n`;
  return formatFields({
    attempt: number,
    status: formatAttemptResult(attempt),
    worker,
    started,
    ended,
    output: truncationNote + output,
  });
}

function formatPayload(payload: JobWithPayload["payload"], headers: EventHeaders | undefined): string {
  if (payload === "forbidden") return "(this token may not read it)";
  if (payload === undefined) return "(the bus has removed the event)";
  const text = readPayload(payload, headers)?.text;
  if (text === undefined) return `(${payload.length} bytes, which --json prints)`;
  if (text.length <= MAX_PAYLOAD_CHARACTERS) return text;
  return `${text.slice(0, MAX_PAYLOAD_CHARACTERS)}\n(cut here; --json prints all ${payload.length} bytes)`;
}

/** Formats each value that is not empty beside its name. Its lines are indented, so that none forges a name. */
function formatFields(values: Readonly<Record<string, string | number | undefined>>): string {
  return Object.entries(values).map(([name, value = ""]) => {
    const lines = toPrintable(`${value}`).replace(/\n$/, "").replaceAll("\n", `\n${" ".repeat(VALUE_COLUMN)}`);
    return value === "" ? "" : `${name.padEnd(VALUE_COLUMN)}${lines}\n`;
  }).join("");
}

function fitCell(text: string, width: number): string {
  return truncateToWidth(toPrintable(collapseWhitespace(text).trim()), width);
}

function formatAge(time: string, now: number): string {
  return time === "" ? "" : formatDuration(now - Date.parse(time));
}

/** Replaces tabs and newlines: a client can choose the name of its worker, and must not add columns or lines. */
function collapseWhitespace(text: string): string {
  return text.replaceAll(/\s+/g, " ");
}
