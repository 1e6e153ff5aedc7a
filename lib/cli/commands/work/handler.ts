/**
 * A handler: a command, and the jobs that it handles. `ollie work` reads it from its command line or from the first
 * lines of a file.
 *
 * @module
 */
import { type BatchLimits, checkBatchLimits } from "../../../core/work/batch_collector.ts";
import { parseWorkOptions } from "../../../core/work/fields.ts";
import { checkGroupName, DEFAULT_JOB_HISTORY, type RawWorkOptions } from "../../../core/work/work.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { UsageError } from "../../errors.ts";
import type { OptionTable, OptionValues } from "../../options/command.ts";
import { FILTER_OPTION, parseFilters } from "../../options/filters.ts";
import { parseCount, parseDuration, parseTimeout } from "../../options/quantity.ts";
import { parseStartTime } from "../../options/time.ts";
import type { Attempts } from "./attempts.ts";
import type { ChildProcesses } from "./children.ts";
import type { EnvironmentEntry } from "./system.ts";

/** Highest exit status of a command. */
const MAX_EXIT_STATUS = 255;

/** Options of a handler, on the command line and in a file. */
export const HANDLER_OPTIONS = {
  group: { short: "g", value: "GROUP", help: "join the work group GROUP, or create it" },
  event: {
    ...FILTER_OPTION,
    help: "handle only events that match FILTER, and add it to the group (default: all events of the group)",
  },
  jobs: { short: "j", value: "N", help: "run up to N commands at a time (default: 1)" },
  new: { short: "n", help: "skip the stored events, if the group is new" },
  since: { value: "TIME", help: "skip the stored events before TIME, such as 2h (ago) or 08:00, if the group is new" },
  persistent: { help: "start the command once, and send it a line of JSON for each job; it answers each with a line" },
  reply: { help: "answer requests with the output of the command, or with the result of a persistent one" },
  batch: { value: "N", help: "run one command for up to N jobs, each a line of JSON as from ollie sub --json" },
  "batch-wait": { value: "DURATION", help: "start a batch that is not full after DURATION (default: 1s)" },

  retries: { heading: "Failures and retries", value: "N", help: "retry a failed job up to N times (default: 5)" },
  backoff: {
    value: "MIN..MAX",
    help: "wait MIN before a retry, doubling up to MAX (default: 1s..5m); jitter takes off up to half",
  },
  timeout: { value: "DURATION", help: "stop a command after DURATION, and count that as a failure" },
  "dead-on": { value: "STATUS", many: true, help: "mark the job as dead, without retries, if it exits with STATUS" },

  rate: {
    heading: "Settings of the whole group",
    value: "N/PERIOD",
    help: "set a rate limit: start at most N attempts per PERIOD, such as 10/m or 5/30s; none removes the limit",
  },
  limit: { value: "N", help: "set a concurrency limit: run at most N jobs at a time on all workers; none removes it" },
  "limit-per-id": {
    value: "N",
    help: "run at most N jobs at a time for each ID in TYPE:ID, such as a customer, and take turns; none removes it",
  },
  order: {
    value: "ORDER",
    suggestions: ["none", "topic", "id"],
    help: "run jobs one at a time and in order, per topic (topic), or per ID in topics like TYPE:ID (id)",
  },
  coalesce: { help: "run only the newest waiting job of each topic, in place of the earlier ones; sets --order topic" },
  "no-coalesce": { help: "turn --coalesce off again" },
  announce: { help: "publish an event to ollie.job.GROUP.STATE when a job ends" },
  "no-announce": { help: "turn --announce off again" },
  history: { value: "N", help: `remember the last N finished jobs (default: ${DEFAULT_JOB_HISTORY})` },

  "no-sync": {
    heading: "Other options",
    help: "skip fsync, which is faster, but a power cut can repeat the last jobs",
  },
} as const satisfies OptionTable;

/** A command, and the jobs that it handles. */
export interface Handler {
  /** Name of the group. */
  readonly group: string;
  /** Filters of the worker; `undefined` stands for those of the group. */
  readonly filters: readonly string[] | undefined;
  /** Maximum number of commands at a time. */
  readonly concurrency: number;
  /** Whether each command handles one job after another. */
  readonly isPersistent: boolean;
  /** The limits of a batch, or of the jobs that a persistent command has at once; `undefined` for single jobs. */
  readonly batch: BatchLimits | undefined;
  /** Options of the worker. */
  readonly options: Omit<RawWorkOptions, "signal">;
  /** Whether the worker stops when its group has no work left. */
  readonly drains?: boolean;
  /** The program and its arguments. */
  readonly command: readonly string[];
  /** Changes with the file of a persistent command, whose processes would go on running the old code. */
  readonly fileVersion?: string;
  /** Maximum time that the command may take, in milliseconds. */
  readonly timeoutMs: number | undefined;
  /** Exit statuses after which a job is dead. */
  readonly deadOn: readonly number[];
  /** Whether the output of the command answers a request. */
  readonly sendsReplies: boolean;
}

/** The parts that all handlers of this process share. */
export interface HandlerContext {
  readonly children: ChildProcesses;
  readonly attempts: Attempts;
  /** The variables that all commands have. */
  readonly environment: readonly EnvironmentEntry[];
  /** Aborted when the worker gets SIGINT or SIGTERM. */
  readonly stopped: AbortSignal;
}

/**
 * Reads the options of a handler.
 *
 * @throws {UsageError} If a value is wrong, or there is no group.
 * @throws {FilterError} If one of the filters is invalid.
 */
export function parseHandler(values: OptionValues<typeof HANDLER_OPTIONS>, command: readonly string[]): Handler {
  const { group, event, jobs, timeout, retries, backoff, order, rate, limit, history, reply } = values;
  if (group === undefined) throw new UsageError("name the work group: -g GROUP");
  const concurrency = parseCount(jobs ?? "1", "--jobs");
  const batch = parseBatchLimits(values);
  try {
    checkGroupName(group);
    if (batch !== undefined) checkBatchLimits(group, batch, concurrency);
  } catch (error) {
    throw new UsageError(errorMessage(error));
  }
  const fields: Readonly<Record<string, string | undefined>> = {
    retries,
    backoff,
    order,
    rate,
    limit,
    "limit-per-id": values["limit-per-id"],
    history,
    coalesce: readSwitch(values, "coalesce"),
    announce: readSwitch(values, "announce"),
    sync: values["no-sync"] ? "no" : undefined,
  };
  return {
    command,
    group,
    filters: event.length === 0 ? undefined : parseFilters(event),
    concurrency,
    isPersistent: values.persistent,
    batch,
    timeoutMs: timeout === undefined ? undefined : parseTimeout(timeout, "--timeout"),
    deadOn: values["dead-on"].map(parseStatus),
    sendsReplies: reply,
    options: {
      ...parseWorkOptions({
        get: (name) => fields[name],
        refuse: (name, problem) => new UsageError(`--${name} ${problem}`),
      }),
      ...parseStart(values),
    },
  };
}

function parseStart({ new: isNew, since }: OptionValues<typeof HANDLER_OPTIONS>): Pick<RawWorkOptions, "from"> {
  if (since === undefined) return isNew ? { from: "now" } : {};
  if (isNew) throw new UsageError("--new and --since do not go together: a group has one start");
  // Only check the time. Once resolved, `2h` would differ at each read of a handler file, which restarts its worker.
  parseStartTime(since, "--since");
  return { from: { since } };
}

function parseBatchLimits(values: OptionValues<typeof HANDLER_OPTIONS>): BatchLimits | undefined {
  const { batch, "batch-wait": wait, reply, persistent } = values;
  if (persistent && wait !== undefined) {
    throw new UsageError(
      "--batch-wait and --persistent do not go together: a persistent command gets each job at once",
    );
  }
  if (batch === undefined) {
    if (wait !== undefined) throw new UsageError("--batch-wait needs --batch N");
    return undefined;
  }
  if (reply && !persistent) {
    throw new UsageError("--batch and --reply do not go together: each request needs its own answer; add --persistent");
  }
  return {
    size: parseCount(batch, "--batch"),
    waitMs: wait === undefined ? undefined : parseDuration(wait, "--batch-wait"),
  };
}

/** Returns the field of an option that `--no-NAME` turns off; `undefined` if the group's setting stays. */
function readSwitch(values: OptionValues<typeof HANDLER_OPTIONS>, name: "coalesce" | "announce"): string | undefined {
  const [isOn, isOff] = [values[name], values[`no-${name}`]];
  if (isOn && isOff) throw new UsageError(`use either --${name} or --no-${name}`);
  return isOn ? "yes" : isOff ? "no" : undefined;
}

function parseStatus(text: string): number {
  const status = parseCount(text, "--dead-on");
  if (status > MAX_EXIT_STATUS) {
    throw new UsageError(`--dead-on takes an exit status up to ${MAX_EXIT_STATUS}, not ${status}`);
  }
  return status;
}
