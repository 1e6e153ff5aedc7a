/**
 * `ollie work`: runs a command for each event, as a worker of a group.
 *
 * This thread runs the commands, and never reads from the bus: another one does (`work/bus_thread.ts`), which can start
 * no program. So a publisher chooses what a command reads, but not which command runs.
 *
 * @module
 */
import { pathOfBus } from "../../../backends/registry.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { HELP_OPTION, parseArgs, printHelp } from "../../options/args.ts";
import { BACKEND_OPTIONS, checkShared } from "../../options/backend.ts";
import { defaultBus } from "../../options/bus.ts";
import type { Command, OptionValues } from "../../options/command.ts";
import { readServedBus, runSandboxedWorker } from "../../sandbox/supervisor.ts";
import { CommandError, UsageError } from "../../errors.ts";
import { logLine, reportFailure } from "../../output/failure.ts";
import { keepPermissions } from "../../sandbox/permissions.ts";
import { stopSignals } from "../../signals.ts";
import { GroupWorker } from "./group_worker.ts";
import { type Handler, HANDLER_OPTIONS, readHandler } from "./handler.ts";
import { runHandlerFiles, type StartHandler } from "./handler_files.ts";
import { JobHandler } from "./job_handler.ts";
import { GroupGuard } from "./process_group.ts";

const WHO = "ollie work";

/** Maximum time to end the commands and to give their jobs back after a second signal, in milliseconds. */
const GIVE_BACK_MS = 10_000;

const options = {
  ...HANDLER_OPTIONS,
  handlers: { help: "run the executable files in BUS/handlers instead" },
  ...HELP_OPTION,
} as const;

/** Its command line, for help, completions and the manual. */
export const command: Command = {
  name: "work",
  operands: [{ value: "BUS" }, { value: "-- COMMAND [ARG...]" }],
  description:
    `Run COMMAND for each event: the payload is its input. Exit status 0 is success, 75 means "later", and others are failures.
Each event goes to one worker of each group.`,
  options,
  examples: [
    ["ollie work -g resize -e 'image.*' -j 4 /tmp/a -- ./resize.sh", "handle images, four at a time"],
    ["ollie work --handlers /tmp/a", "run the files in /tmp/a/handlers"],
  ],
};

/**
 * Runs `ollie work`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const end = args.indexOf("--");
  const { values, given, operands } = parseArgs(options, end < 0 ? args : args.slice(0, end), BACKEND_OPTIONS);
  if (values.help) return await printHelp(command);
  if (operands.length > 1) throw new UsageError(`write -- before the command: -- ${operands.slice(1).join(" ")}`);
  const [address = defaultBus()] = operands;
  const handler = findHandler(values, end < 0 ? [] : args.slice(end + 1), address);
  checkShared(address);
  if (handler !== undefined) checkProgram(handler.command[0]);
  const served = await readServedBus(address, given, undefined);

  using signals = stopSignals();
  const { stopped, cancelled } = signals;
  await using guard = new GroupGuard();
  const { port1: thread, port2: remote } = new MessageChannel();
  let running = 0;
  const start: StartHandler = (handler) => {
    const commands = new JobHandler(handler, guard);
    return new GroupWorker(thread, handler, cancelled, (job, lost) => {
      running++;
      return commands.handle(job, lost).finally(() => running--);
    });
  };
  let failure = 0;
  const finished = Promise.withResolvers<Deno.Signal>();
  const finish = () => finished.resolve(stopped.reason ?? "SIGTERM");
  const work = async () => {
    keepPermissions("run", ...handler === undefined ? ["read"] as const : []);
    try {
      if (handler === undefined) await runHandlerFiles(pathOfBus(address) ?? address, start, stopped);
      else await runHandler(handler, start, stopped);
    } catch (error) {
      failure = reportFailure(WHO, error);
    }
    finish();
  };
  stopped.addEventListener("abort", () => {
    if (running === 0) return;
    logLine(WHO, "finishing the commands that run; another signal ends them and gives their jobs back");
  });
  // Do not wait for longer: a bus that is away takes no jobs back.
  cancelled.addEventListener("abort", () => setTimeout(finish, GIVE_BACK_MS));
  const status = await runSandboxedWorker(
    {
      who: WHO,
      module: new URL("./bus_thread.ts", import.meta.url),
      served,
      access: {},
      settings: remote,
      signal: finished.promise,
    },
    [remote],
    () => void work(),
  );
  thread.close();
  return failure || status;
}

/** Reads the handler of the command line; `undefined` stands for those in files. */
function findHandler(
  { handlers, ...values }: OptionValues<typeof options>,
  command: readonly string[],
  address: string,
): Handler | undefined {
  const isDirectory = pathOfBus(address) !== undefined;
  if (values.sync && !isDirectory) throw new UsageError("--sync needs a directory");
  if (!handlers) {
    if (command.length === 0) throw new UsageError("name the command after --");
    return readHandler(values, command);
  }
  const isGiven = Object.values(values).some((value) => Array.isArray(value) ? value.length > 0 : value);
  if (isGiven || command.length > 0) {
    throw new UsageError("--handlers allows no other option and no command: each file has its own options");
  }
  if (!isDirectory) throw new UsageError(`--handlers needs a directory, not ${address}`);
  return undefined;
}

/**
 * Refuses a program that is missing, so that the user learns it before the first event. Only a path is checked, not a
 * name for the shell's `PATH`.
 *
 * @throws {CommandError} If the program is missing.
 */
function checkProgram(program: string): void {
  if (!program.includes("/") || unlessMissing(() => Deno.statSync(program)) !== undefined) return;
  const where = program.startsWith("/") ? "" : ` in ${Deno.cwd()}`;
  throw new CommandError(`cannot run ${program}: there is no such program${where}`);
}

/** Runs the handler of the command line. */
async function runHandler(handler: Handler, start: StartHandler, stopped: AbortSignal): Promise<void> {
  const worker = start(handler);
  if (stopped.aborted) worker.stop();
  stopped.addEventListener("abort", () => worker.stop());
  worker.ready.then(() => logLine(WHO, `working on the group ${handler.group}`));
  await worker.ended;
}
