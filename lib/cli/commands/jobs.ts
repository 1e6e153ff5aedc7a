/**
 * `ollie jobs`: lists the work groups of a bus and their jobs, and retries or drops dead ones.
 *
 * @module
 */
import { DirectoryBus } from "../../backends/directory/directory_bus.ts";
import type { Bus } from "../../bus/bus.ts";
import { BusError } from "../../bus/errors.ts";
import type { GroupStatus, JobStatus, WorkGroups } from "../../bus/work.ts";
import { formatDuration } from "../../internal/text/duration.ts";
import { printable } from "../../internal/text/printable.ts";
import { UsageError } from "../errors.ts";
import { HELP_OPTION, parseArgs, printHelp } from "../options/args.ts";
import { BACKEND_OPTIONS, findAnyBus, type FoundBus } from "../options/backend.ts";
import { defaultBus } from "../options/bus.ts";
import type { Command, OptionValues } from "../options/command.ts";
import { requireBus } from "../options/missing_bus.ts";
import { logLine } from "../output/failure.ts";
import { printAnswer } from "../output/stdout.ts";
import { tableInColumns, tableWithTabs, watchText } from "../output/terminal.ts";
import { keepPermissions } from "../sandbox/permissions.ts";

const WHO = "ollie jobs";

const ACTIONS = {
  show: "print all that is known of a job",
  retry: "let workers try a job again, now",
  drop: "drop a job; its event stays",
  delete: "delete the group; its events stay",
} as const;
type Action = keyof typeof ACTIONS;

const options = {
  group: { short: "g", value: "GROUP", help: "list the jobs of GROUP that are not done" },
  watch: { short: "w", help: "show a table that follows changes, until Ctrl-C" },
  json: { help: "print each group or job as an object, on a line" },
  ...HELP_OPTION,
} as const;

/** Its command line, for help, completions and the manual. */
export const command: Command = {
  name: "jobs",
  operands: [
    { value: "ACTION", words: ACTIONS, skippable: true },
    { value: "BUS", optional: true },
    { value: "ID...", optional: true },
  ],
  description:
    `List the work groups of a bus, or the jobs of one. Each ID names a job for an ACTION (default: all dead jobs).`,
  options,
  examples: [
    ["ollie jobs /tmp/a", "list the groups, with the number of their jobs"],
    ["ollie jobs -g resize /tmp/a", "list the jobs of a group, and why they failed"],
    ["ollie jobs retry -g resize /tmp/a", "try all dead jobs again"],
  ],
};

/**
 * Runs `ollie jobs`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const { values, given, operands } = parseArgs(options, args, BACKEND_OPTIONS);
  if (values.help) return await printHelp(command);
  const action = isAction(operands[0]) ? operands[0] : undefined;
  const [address = defaultBus(), ...ids] = action === undefined ? operands : operands.slice(1);
  checkValues(values, action, ids);
  const found = await findAnyBus(address, given);
  keepPermissions(...found.permissions);
  await using bus = open(found);
  const { groups } = bus;
  if (groups === undefined) throw new BusError(`cannot list the work groups of ${address}: this bus has none`);
  const { group = "", json } = values;
  if (action === "show") return await show(groups, group, ids, json);
  if (action !== undefined) return await change(groups, action, group, ids);
  if (values.watch) return await watchText(() => table(groups, values.group, true));
  await printAnswer(
    json
      ? jsonLines(values.group === undefined ? await groups.list() : await groups.jobs(group))
      : await table(groups, values.group, Deno.stdout.isTerminal()),
  );
  return 0;
}

function isAction(word: string | undefined): word is Action {
  return word !== undefined && Object.hasOwn(ACTIONS, word);
}

function checkValues(
  { group, watch, json }: OptionValues<typeof options>,
  action: Action | undefined,
  ids: readonly string[],
): void {
  if (action === undefined && ids.length > 0) {
    throw new UsageError(
      `unexpected argument ${JSON.stringify(ids[0])}: write an action, such as show, before the bus`,
    );
  }
  if (action !== undefined && group === undefined) throw new UsageError(`name the work group: ${action} -g GROUP`);
  if (action === "delete" && ids.length > 0) {
    throw new UsageError("delete removes a whole group; use drop for a job");
  }
  if (watch && (action !== undefined || json || !Deno.stdout.isTerminal())) {
    throw new UsageError("--watch draws a table on a terminal, and goes with neither an action nor --json");
  }
}

function open(found: FoundBus): Bus {
  if (found.path === undefined) return found.bus;
  requireBus(found.path);
  return new DirectoryBus(found.path);
}

async function table(groups: WorkGroups, group: string | undefined, isShown: boolean): Promise<string> {
  return group === undefined
    ? groupTable(await groups.list(), Date.now(), isShown)
    : jobTable(await groups.jobs(group), Date.now(), isShown);
}

function jsonLines(values: readonly unknown[]): string {
  return values.map((value) => `${JSON.stringify(value)}\n`).join("");
}

async function show(groups: WorkGroups, group: string, ids: readonly string[], json: boolean): Promise<number> {
  const all = await groups.jobs(group, ids.length === 0 ? ["dead"] : undefined);
  const jobs = ids.length === 0 ? all : all.filter(({ id }) => ids.includes(id));
  await printAnswer(json ? jsonLines(jobs) : jobs.map(describeJob).join("\n"));
  return checkCount("show", jobs.length, ids, group);
}

async function change(
  groups: WorkGroups,
  action: Exclude<Action, "show">,
  group: string,
  ids: readonly string[],
): Promise<number> {
  if (action === "delete") {
    await groups.delete(group);
    await printAnswer(`deleted the group ${group}\n`);
    return 0;
  }
  const count = await groups[action](group, ids.length === 0 ? undefined : ids);
  await printAnswer(`${action === "retry" ? "trying again" : "dropped"}: ${count}\n`);
  return checkCount(action, count, ids, group);
}

/** Reports that no job is dead, or how many of the named jobs an action has left out. Returns the exit status. */
function checkCount(action: Action, count: number, ids: readonly string[], group: string): number {
  if (count === 0 && ids.length === 0) {
    logLine(WHO, `no job of ${group} is dead; name others by their ids, which ollie jobs -g ${group} lists`);
  }
  const missing = new Set(ids).size - count;
  if (missing <= 0) return 0;
  const reason = action === "show" ? "" : ", or a worker has them, or none has tried them yet";
  logLine(WHO, `cannot ${action} ${missing} of the jobs: they do not exist${reason}; ollie jobs -g ${group} lists all`);
  return 1;
}

const GROUP_COLUMNS = {
  GROUP: "text",
  WORKERS: "number",
  WAITING: "number",
  RUNNING: "number",
  RETRYING: "number",
  DEAD: "number",
  DONE: "number",
  OLDEST: "number",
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
function groupTable(groups: readonly GroupStatus[], now: number, isShown: boolean): string {
  const rows = groups.map(({ name, workers, jobs, done, oldest = "" }) => {
    const counts = [workers, jobs.waiting, jobs.running, jobs.retrying, jobs.dead, done].map(String);
    return [name, ...counts, isShown ? ageOf(oldest, now) : oldest];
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
function jobTable(jobs: readonly JobStatus[], now: number, isShown: boolean): string {
  const rows = jobs.map(({ state, failures, worker = "", since = "", due, id, reason = "" }) => {
    const when = due === undefined ? ageOf(since, now) : `in ${formatDuration(Date.parse(due) - now)}`;
    return [state, `${failures}`, isShown ? when : due ?? since, inOneCell(worker), id, inOneCell(endsOf(reason))];
  });
  if (!isShown) return tableWithTabs(rows);
  return tableInColumns(JOB_COLUMNS, rows);
}

/** Formats all members of a job, one a line. The reason, which may have several lines, is the last. */
function describeJob({ reason, ...job }: JobStatus): string {
  return Object.entries({ ...job, reason }).filter(([, value]) => value !== undefined).map(([name, value]) => {
    return `${name.padEnd(9)} ${printable(`${value}`).replaceAll("\n", `\n${" ".repeat(10)}`)}\n`;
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
