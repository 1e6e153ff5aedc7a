/**
 * `ollie jobs`: looks up the work groups of a bus and their jobs, and lets an operator change them.
 *
 * @module
 */
import { encodeTerminalSafeJson } from "../../../core/event/json.ts";
import { checkFilter } from "../../../core/filter/filter.ts";
import { formatAttemptResult, hasEnded, lacksAttempts } from "../../../core/work/format.ts";
import { NO_WORK_GROUPS } from "../../../core/work/rules.ts";
import {
  type Attempt,
  type DeadJobsOptions,
  JOB_STATES,
  type JobDetails,
  type JobState,
  type RawWorkGroups,
  type RetryJobsOptions,
} from "../../../core/work/work.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { toPrintable, toSingleLine } from "../../../platform/encoding/printable.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import { hasCode } from "../../../platform/runtime/errors.ts";
import { UsageError } from "../../errors.ts";
import { prependDefaultBus, splitAction } from "../../options/action.ts";
import { createFormatOptions, HELP_OPTION } from "../../options/args.ts";
import { parseBusArgs, parseBusOperand } from "../../options/bus.ts";
import type { Command, OptionValues } from "../../options/command.ts";
import { requireBus } from "../../options/missing_bus.ts";
import { parseTimeout } from "../../options/quantity.ts";
import { resolveBus } from "../../options/resolve_bus.ts";
import { logLine } from "../../output/failure.ts";
import { printListing } from "../../output/pager.ts";
import { print, printResult } from "../../output/stdout.ts";
import { watchText } from "../../output/terminal.ts";
import { dropPermissionsExcept } from "../../sandbox/permissions.ts";
import { chooseGroup, ChosenGroup, COMMAND_NAME } from "./chosen_group.ts";
import { describeJob, formatGroupTable, formatJobJson, formatJobTable } from "./format.ts";
import { createPreviewer } from "./previews.ts";
import { waitForJobs } from "./wait.ts";

const ACTIONS = {
  list: "list the jobs of a group, including finished ones",
  show: "print a job with its payload, result and attempts (default: the newest)",
  logs: "print the output of a job (default: the newest)",
  wait: "wait until jobs have ended, and exit with status 1 unless all succeeded (default: all jobs)",
  cancel: "cancel a job that has not ended",
  retry: "retry a job now, or restart a running one (default: all dead jobs)",
  drop: "discard a job, but keep its event (default: all dead jobs)",
  pause: "stop starting jobs of the group, and let running ones finish",
  resume: "start jobs again after a pause",
  "remove-filter": "remove the filter of -e from the group, and discard its unfinished jobs",
  delete: "delete the group, but keep its events",
} as const;
type Action = keyof typeof ACTIONS;

/** The actions that change jobs, with the words that report their number. */
const CHANGE_LABELS = { cancel: "cancelled", retry: "trying again", drop: "dropped" } as const;

/** For each action that changes jobs, the reason why it skips an existing job. */
const SKIP_REASONS = {
  cancel: "they have ended",
  retry: "they are waiting, done or have just started, or their events have expired",
  drop: "a worker has them, or no worker has tried them yet",
} as const;

const STATES = {
  waiting: "waits for a worker",
  running: "is running on a worker",
  retrying: "waits for its next attempt",
  dead: "has failed for good (a dead letter), and waits for retry or drop",
  done: "has succeeded",
  cancelled: "was cancelled by an operator",
  expired: "was still waiting when its time to live (TTL) ended",
} as const satisfies Record<JobState, string>;

const FORMAT_OPTIONS = createFormatOptions("an object for each group or job, on a line");

const options = {
  group: { short: "g", value: "GROUP", help: "select the work group (default: the only one)" },
  event: {
    short: "e",
    value: "FILTER",
    many: true,
    help: "with list, wait, retry, cancel or drop, select the jobs that match FILTER; with remove-filter, remove it",
  },
  state: {
    short: "s",
    value: "STATE",
    words: STATES,
    many: true,
    help: "select the jobs in STATE; use it instead of IDs. Can be repeated",
  },
  follow: { short: "f", help: "with logs, keep printing until the job ends; -f json and -f text mean --format" },
  timeout: { short: "W", value: "DURATION", help: "with wait, exit with status 124 after DURATION" },
  watch: { short: "w", help: "keep the table up to date, until Ctrl-C" },
  ...FORMAT_OPTIONS,
  // `-f` follows, as in `tail -f`, unless a format is next.
  format: { ...FORMAT_OPTIONS.format, short: undefined },
  ...HELP_OPTION,
} as const;
type Values = OptionValues<typeof options>;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "jobs",
  operands: [
    { value: "ACTION", words: ACTIONS, skippable: true },
    { value: "BUS", backends: ["directory", "sqlite", "hub", "iroh", "nats"], optional: true },
    { value: "ID...", optional: true },
  ],
  description: `Inspect and manage the jobs of ollie work, including dead letters. Select jobs by their IDs, or with
--state. Without an ACTION, list the work groups and their filters. With only -g, list that group's waiting, running,
retrying and dead jobs.

Without IDs, wait counts each dead, cancelled or expired job of the group as a failure, until you retry or drop it. A
drop without IDs or --state also clears those that have left the history.

A group remembers its last 1000 done jobs (ollie work --history), 25 attempts of a job, and the last 65,536 characters
of an attempt's output. NATS keeps no attempts and no output.`,
  options,
  examples: [
    ["ollie jobs /tmp/a", "list the groups, with the number of their jobs"],
    ["ollie jobs list -g resize /tmp/a", "list the jobs of a group, with their ids"],
    ["ollie jobs logs -f -g resize /tmp/a", "follow the output of the newest job"],
    ["ollie jobs show --state dead -g resize /tmp/a", "print each dead job with its payload and attempts"],
    ["ollie jobs wait -g resize -W 1h /tmp/a", "wait until the group has no job left, for an hour at most"],
    ["ollie jobs wait -g test -e 'shard.run7.*' /tmp/a", "wait for the jobs of one run, whatever the others do"],
    ["ollie jobs retry -g resize /tmp/a", "try all dead jobs again"],
    ["ollie jobs drop -g resize -e 'video.>' /tmp/a", "discard the dead jobs of these events"],
    ["ollie jobs cancel --state waiting -g resize /tmp/a", "cancel all jobs that wait for a worker"],
    ["ollie jobs remove-filter -g resize -e 'video.>' /tmp/a", "make no more jobs of these events"],
  ],
};

/** Runs `ollie jobs`. */
export async function run(args: readonly string[]): Promise<number> {
  const isFormat = (word?: string) => word !== undefined && Object.hasOwn(options.format.words, word);
  const normalizedArgs = args.map((arg, at) => arg === "-f" && isFormat(args[at + 1]) ? "--format" : arg);
  const { values, backendFlags, operands } = await parseBusArgs(options, normalizedArgs);
  const [action, rest] = splitAction(ACTIONS, operands);
  const takesIds = action !== undefined && action !== "list" && !isGroupAction(action);
  const [operand, ...ids] = takesIds ? prependDefaultBus(rest) : rest;
  checkIds(values, action, operand ?? "BUS", ids);
  const address = parseBusOperand(operand);
  checkOptions(values, action);
  const timeoutMs = values.timeout === undefined ? Infinity : parseTimeout(values.timeout, "--timeout");
  const isOneShot = !values.watch && !values.follow && action !== "wait";
  const resolved = await resolveBus(address, backendFlags, { isOneShot });
  await using bus = resolved.bus;
  dropPermissionsExcept(...resolved.permissions);
  requireBus(resolved.location);
  const { groups } = bus;
  if (groups === undefined) {
    throw new BusError("unsupported", `cannot list the work groups of ${address}: ${NO_WORK_GROUPS}`);
  }
  const states = JOB_STATES.filter((state) => values.state.includes(state));
  const filters = values.event;
  if (action === undefined && values.group === undefined && states.length === 0 && filters.length === 0) {
    return await printRows(() => groups.list(), formatGroupTable, values);
  }
  const findGroup = async () =>
    new ChosenGroup(groups, values.group ?? await chooseGroup(groups, address, action ?? "list", ids), address);
  if (action === "wait") return await waitForJobs(findGroup, { ids, filters, timeoutMs, bus });
  const group = await findGroup();
  const { name } = group;
  if (action === undefined || action === "list") {
    const listedStates = states.length > 0 ? states : action === "list" ? JOB_STATES : undefined;
    const listJobs = () => group.listJobs(listedStates, filters);
    if (values.json || !Deno.stdout.isTerminal()) {
      await printListing({
        scan: (onPage) => group.scanJobs(listedStates, filters, onPage),
        list: listJobs,
        getId: ({ id }) => id,
        getRank: ({ time, id }) => `${time} ${id}`,
        format: (jobs) => values.json ? formatJsonLines(jobs) : formatJobTable(jobs, Date.now(), false),
      });
      return 0;
    }
    // The screen has the end of a printed table, and the start of a watched one.
    const addPreviews = createPreviewer(groups, name, values.watch ? "oldest" : "newest");
    return await printRows(() => listJobs().then(addPreviews), formatJobTable, values);
  }
  if (action === "remove-filter") return await removeFilter(groups, name, filters[0]);
  if (isGroupAction(action)) return await changeGroup(groups, action, name);
  // A filter only narrows the jobs that the action would change without it.
  const deadOnly = filters.length > 0 && states.length === 0;
  const selectedIds = states.length > 0 || deadOnly
    ? await group.listJobIds(deadOnly ? ["dead"] : states, filters)
    : ids.length > 0
    ? [...new Set(ids)]
    : undefined;
  if (action === "show") return await printJobs(group, selectedIds ?? [await group.findNewestJobId()], values.json);
  if (action === "logs") return await printLogs(group, selectedIds ?? [await group.findNewestJobId()], values.follow);
  // A worker may take a job after it was listed as retrying.
  const restart = ids.length > 0 || states.includes("running");
  return await changeJobs(group, action, selectedIds, { restart, deadOnly });
}

function isGroupAction(action: Action | undefined): action is "pause" | "resume" | "remove-filter" | "delete" {
  return action === "pause" || action === "resume" || action === "remove-filter" || action === "delete";
}

function checkIds({ state, event }: Values, action: Action | undefined, address: string, ids: readonly string[]): void {
  if (ids.length === 0) {
    if (action !== "cancel" || state.length > 0) return;
    throw new UsageError(
      `name the jobs to cancel: add --state waiting, or their ids, which ollie jobs list ${address} prints`,
    );
  }
  const unexpected = `unexpected argument ${JSON.stringify(ids[0])}`;
  if (action === undefined) {
    const suggestedAction = Object.hasOwn(ACTIONS, ids[0]) ? ids[0] : "show";
    throw new UsageError(`${unexpected}: write an action, such as ${suggestedAction}, before the bus`);
  }
  if (action === "list") throw new UsageError(`${unexpected}: list takes no ID; use show for a job`);
  if (action === "remove-filter") throw new UsageError(`${unexpected}: name the filter with -e`);
  if (isGroupAction(action)) {
    const jobAction = { pause: "cancel", resume: "retry", delete: "drop" }[action];
    throw new UsageError(`${unexpected}: ${action} is for a whole group, which -g names; use ${jobAction} for a job`);
  }
  if (state.length > 0) throw new UsageError(`${unexpected}: name the jobs by either --state or their ids`);
  if (event.length > 0) throw new UsageError(`${unexpected}: name the jobs by either --event or their ids`);
}

function checkOptions({ group, event, state, follow, timeout, watch, json }: Values, action: Action | undefined): void {
  const isList = action === undefined || action === "list";
  if (action === "delete" && group === undefined) throw new UsageError("name the work group: delete -g GROUP");
  if (action === "remove-filter" && event.length !== 1) {
    throw new UsageError("name one filter: remove-filter -e FILTER");
  }
  const takesFilters = isList || action === "wait" || action === "remove-filter" ||
    Object.hasOwn(CHANGE_LABELS, action);
  if (event.length > 0 && !takesFilters) {
    throw new UsageError("--event goes with list, wait, retry, cancel, drop and remove-filter");
  }
  for (const filter of event) checkFilter(filter);
  if (timeout !== undefined && action !== "wait") throw new UsageError("--timeout goes with wait");
  if (state.length > 0 && action === "wait") throw new UsageError("wait takes ids, -e or a whole group: omit --state");
  if (state.length > 0 && isGroupAction(action)) throw new UsageError(`${action} is for a whole group: omit --state`);
  if (follow && action !== "logs") {
    throw new UsageError("--follow goes with logs; to keep a table up to date, use --watch");
  }
  if (json && !isList && action !== "show") {
    throw new UsageError(`${action} prints text; use show --json for a job and its output as JSON`);
  }
  if (watch && (!isList || json || !Deno.stdout.isTerminal())) {
    throw new UsageError("--watch draws a table on a terminal; use it without --json, and with no action or with list");
  }
}

async function printRows<Row>(
  read: () => Promise<readonly Row[]>,
  formatTable: (rows: readonly Row[], now: number, isTerminal: boolean) => string,
  { watch, json }: Values,
): Promise<number> {
  if (watch) return await watchText(async () => formatTable(await read(), Date.now(), true));
  const rows = await read();
  await printResult(json ? formatJsonLines(rows) : formatTable(rows, Date.now(), Deno.stdout.isTerminal()));
  return 0;
}

function formatJsonLines(rows: readonly unknown[]): Uint8Array {
  return encodeTerminalSafeJson(rows.map((row) => `${JSON.stringify(row)}\n`).join(""));
}

async function printJobs(group: ChosenGroup, ids: readonly string[], json: boolean): Promise<number> {
  let printedCount = 0;
  for (const id of ids) {
    const job = await group.job(id);
    if (job === undefined) continue;
    // A publisher may look up its own job, but not the payload.
    const payload = await group.groups.payload(group.name, id)
      .catch((error) => hasCode(error, "forbidden") ? "forbidden" as const : Promise.reject(error));
    const resolved = { group: group.name, job, payload };
    await printResult(json ? formatJobJson(resolved) : `${printedCount === 0 ? "" : "\n\n"}${describeJob(resolved)}`);
    printedCount++;
  }
  return printedCount === ids.length ? 0 : 1;
}

async function changeGroup(
  groups: RawWorkGroups,
  action: "pause" | "resume" | "delete",
  name: string,
): Promise<number> {
  await groups[action](name);
  await printResult(`${action}d the group ${name}\n`);
  return 0;
}

async function removeFilter(groups: RawWorkGroups, name: string, filter: string): Promise<number> {
  await groups.removeFilter(name, filter);
  await printResult(`removed the filter ${filter} from the group ${name}\n`);
  return 0;
}

/** Changes the jobs with some ids, or else all dead jobs. Reports how many of them the action has left out. */
async function changeJobs(
  { groups, name, listCommand }: ChosenGroup,
  action: keyof typeof CHANGE_LABELS,
  ids: readonly string[] | undefined,
  options: RetryJobsOptions & DeadJobsOptions,
): Promise<number> {
  const count = action === "cancel" ? await groups.cancel(name, ids ?? []) : await groups[action](name, ids, options);
  await printResult(`${CHANGE_LABELS[action]}: ${count}\n`);
  if (ids === undefined && count === 0) {
    logLine(COMMAND_NAME, `no job of ${name} is dead; name others by their ids, which ${listCommand} prints`);
  }
  if (ids === undefined || count >= ids.length) return 0;
  logLine(
    COMMAND_NAME,
    `cannot ${action} ${ids.length - count} of the jobs: ` +
      `they do not exist, or ${SKIP_REASONS[action]}; see ${listCommand}`,
  );
  return 1;
}

// `ollie jobs logs`. Standard output has only the output of the jobs, and standard error names the attempts.

/** Time between two polls of a job, in milliseconds. */
const POLL_INTERVAL_MS = 250;

/**
 * Prints the output of jobs, one job after the other.
 *
 * @param follow whether to print new output until each job has ended
 */
async function printLogs(group: ChosenGroup, ids: readonly string[], follow: boolean): Promise<number> {
  let status = 0;
  try {
    for (const id of ids) if (!await printLog(group, id, follow)) status = 1;
  } catch (error) {
    if (!(error instanceof Deno.errors.BrokenPipe)) throw error;
  }
  return status;
}

/** Prints the output of one job. Returns whether the group has the job and its output. */
async function printLog(group: ChosenGroup, id: string, follow: boolean): Promise<boolean> {
  const name = toSingleLine(id);
  const printer = new AttemptPrinter(name);
  for (let isFirst = true;; isFirst = false) {
    const job = await (isFirst ? group.job(id) : awaitJob(group, id));
    if (job === undefined) return false;
    if (lacksAttempts(job)) {
      logLine(
        COMMAND_NAME,
        `cannot print the output of ${name}: NATS stores no output, and a directory stores it only for recent jobs; ` +
          "read the output of its worker",
      );
      return false;
    }
    if (isFirst && job.attempts.length === 0) logLine(COMMAND_NAME, `${name} is ${job.state}, and has had no attempt`);
    for (const attempt of job.attempts) await printer.print(attempt);
    if (!follow || hasEnded(job.state)) break;
    await sleep(POLL_INTERVAL_MS);
  }
  await printer.endLine();
  return true;
}

/** Looks a job up, and waits with one warning while its bus is unavailable. */
async function awaitJob(group: ChosenGroup, id: string): Promise<JobDetails | undefined> {
  for (let attempt = 0;; attempt++) {
    try {
      return await group.job(id);
    } catch (error) {
      if (!(error instanceof BusError && error.retryable)) throw error;
      if (attempt === 0) logLine(COMMAND_NAME, `${error.message}; trying again`);
      await sleep(POLL_INTERVAL_MS);
    }
  }
}

/** Prints the parts of a job's attempts that it has not printed yet. */
class AttemptPrinter {
  readonly #jobId: string;
  /** Number of the attempt that is being printed. */
  #attemptNumber = 0;
  /** Number of characters of the current attempt that have been printed or reported as cut. */
  #outputOffset = 0;
  #hasAttemptEnded = true;
  #isMidLine = false;

  /** @param job the job's id, on one line */
  constructor(job: string) {
    this.#jobId = job;
  }

  async print(attempt: Attempt): Promise<void> {
    const { number, output, skipped, status } = attempt;
    if (number < this.#attemptNumber || (number === this.#attemptNumber && this.#hasAttemptEnded)) return;
    if (number > this.#attemptNumber) {
      if (number > this.#attemptNumber + 1) {
        await this.#logNotice(`the group no longer stores the attempts before attempt ${number}`);
      }
      await this.#logNotice(`attempt ${number} of ${this.#jobId}`);
      this.#attemptNumber = number;
      this.#outputOffset = 0;
    }
    if (skipped > this.#outputOffset) {
      await this.#logNotice(`${skipped - this.#outputOffset} characters of output are cut here`);
    }
    await this.#write(output.slice(Math.max(0, this.#outputOffset - skipped)));
    this.#outputOffset = skipped + output.length;
    this.#hasAttemptEnded = status !== "running";
    if (this.#hasAttemptEnded) await this.#logNotice(`attempt ${number} ${formatAttemptResult(attempt)}`);
  }

  /** Ends a line that the output has begun. */
  async endLine(): Promise<void> {
    if (this.#isMidLine) await this.#write("\n");
  }

  async #logNotice(message: string): Promise<void> {
    await this.endLine();
    logLine(COMMAND_NAME, message);
  }

  async #write(text: string): Promise<void> {
    if (text === "") return;
    await print(Deno.stdout.isTerminal() ? toPrintable(text) : text);
    this.#isMidLine = !text.endsWith("\n");
  }
}
