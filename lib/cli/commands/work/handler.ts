/**
 * A handler: a command, and the jobs that it handles. `ollie work` reads it from its command line or from the first
 * lines of a file.
 *
 * @module
 */
import { parseWorkOptions } from "../../../core/work/fields.ts";
import { checkGroupName, DEFAULT_JOB_HISTORY, type WorkOptions } from "../../../core/work/work.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { UsageError } from "../../errors.ts";
import type { OptionTable, OptionValues } from "../../options/command.ts";
import { FILTER_OPTION, parseFilters } from "../../options/filters.ts";
import { parseCount, parseTimeout } from "../../options/quantity.ts";

/** Highest exit status of a command. */
const MAX_EXIT_STATUS = 255;

/** Options of a handler, on the command line and in a file. */
export const HANDLER_OPTIONS = {
  group: { short: "g", value: "GROUP", help: "join this work group; it is created if it is missing" },
  event: { ...FILTER_OPTION, help: "handle only matching events; without it, a new group handles all" },
  new: { short: "n", help: "begin a new group without the stored events" },
  jobs: { short: "j", value: "N", help: "run up to N commands at a time (default: 1)" },
  timeout: { value: "DURATION", help: "end a command that takes longer; that is a failure" },
  retries: { value: "N", help: "try N more times after a failure (default: 5)" },
  backoff: { value: "MIN..MAX", help: "wait between two tries (default: 1s..5m); the time doubles from MIN to MAX" },
  "dead-on": { value: "STATUS", many: true, help: "do not try again after this exit status" },
  order: {
    value: "ORDER",
    suggestions: ["none", "topic", "id"],
    help: "keep order by topic, or by the id of TYPE:ID; one event of each runs at a time",
  },
  rate: { value: "N/PERIOD", help: "limit the attempts of the whole group, such as 10/m; also 5/30s, or none" },
  limit: { value: "N", help: "let the whole group run N jobs at a time; or none" },
  announce: { help: "publish an event when a job ends; its topic is ollie.job.GROUP.STATE" },
  "no-announce": { help: "undo --announce" },
  history: { value: "N", help: `remember N finished jobs (default: ${DEFAULT_JOB_HISTORY})` },
  reply: { help: "answer requests with the output of the command" },
  "no-sync": { help: "do not wait for the disk; a power cut can then repeat the last jobs" },
} as const satisfies OptionTable;

/** A command, and the jobs that it handles. */
export interface Handler {
  /** Name of the group. */
  readonly group: string;
  /** Filters of the group; `undefined` stands for those that it has. */
  readonly filters: readonly string[] | undefined;
  /** Maximum number of jobs at a time. */
  readonly concurrency: number;
  /** Options of the worker. */
  readonly options: Omit<WorkOptions, "signal">;
  /** Whether the worker stops when its group has no work left. */
  readonly drains?: boolean;
  /** The program and its arguments. */
  readonly command: readonly string[];
  /** Maximum time that the command may take, in milliseconds. */
  readonly timeoutMs: number | undefined;
  /** Exit statuses after which a job is dead. */
  readonly deadOn: readonly number[];
  /** Whether the output of the command answers a request. */
  readonly sendsReplies: boolean;
}

/**
 * Reads the options of a handler.
 *
 * @param command the program and its arguments
 * @throws {UsageError} If a value is wrong, or there is no group.
 * @throws {FilterError} If one of the filters is invalid.
 */
export function parseHandler(values: OptionValues<typeof HANDLER_OPTIONS>, command: readonly string[]): Handler {
  const { group, event, jobs, timeout, retries, backoff, order, rate, limit, announce, history, reply } = values;
  if (group === undefined) throw new UsageError("name the work group: -g GROUP");
  if (announce && values["no-announce"]) throw new UsageError("use either --announce or --no-announce");
  try {
    checkGroupName(group);
  } catch (error) {
    throw new UsageError(errorMessage(error));
  }
  const fields: Readonly<Record<string, string | undefined>> = {
    retries,
    backoff,
    order,
    rate,
    limit,
    history,
    from: values.new ? "now" : undefined,
    announce: announce ? "yes" : values["no-announce"] ? "no" : undefined,
    sync: values["no-sync"] ? "no" : undefined,
  };
  return {
    command,
    group,
    filters: event.length === 0 ? undefined : parseFilters(event),
    concurrency: parseCount(jobs ?? "1", "--jobs"),
    timeoutMs: timeout === undefined ? undefined : parseTimeout(timeout, "--timeout"),
    deadOn: values["dead-on"].map(parseStatus),
    sendsReplies: reply,
    options: parseWorkOptions({
      get: (name) => fields[name],
      refuse: (name, problem) => new UsageError(`--${name} ${problem}`),
    }),
  };
}

function parseStatus(text: string): number {
  const status = parseCount(text, "--dead-on");
  if (status > MAX_EXIT_STATUS) {
    throw new UsageError(`--dead-on takes an exit status up to ${MAX_EXIT_STATUS}, not ${status}`);
  }
  return status;
}
