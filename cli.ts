/**
 * The executable: selects a subcommand and loads only that.
 *
 * @module
 */
import { HelpRequest } from "./lib/cli/errors.ts";
import { importModule } from "./lib/cli/modules.ts";
import { checkEncoding, printHelp } from "./lib/cli/options/args.ts";
import type { Subcommands } from "./lib/cli/options/command.ts";
import { provideCroner, runProcess } from "./lib/cli/startup.ts";

/**
 * All subcommands, in the order of the help and the manual.
 *
 * WORKAROUND(Deno 2.9.6): Before it starts a program from source, Deno loads every module that an `import()` names,
 * with all its imports. That is right for `ollie pub`, which starts most often. `importPath` hides the other
 * subcommands from this analysis. With plain imports, each command from source would take 60 ms longer, and the first
 * would download over 100 packages. The executable is a bundle, which starts as fast either way.
 */
const SUBCOMMANDS: Subcommands = {
  pub: {
    heading: "Publish, subscribe and serve",
    summary: "publish an event",
    load: () => import("./lib/cli/commands/pub/mod.ts"),
  },
  sub: { summary: "print events", load: () => importPath("./lib/cli/commands/sub.ts") },
  serve9p: {
    summary: "serve a bus as files, over 9P",
    load: () => importPath("./lib/cli/commands/serve9p.ts"),
  },
  hub: {
    summary: "serve a bus over WebSocket and HTTP; also MQTT, ntfy and 9P",
    load: () => importPath("./lib/cli/commands/hub/mod.ts"),
  },

  request: {
    heading: "Requests, jobs and delayed events",
    summary: "publish a request, and print the answer",
    load: () => importPath("./lib/cli/commands/request.ts"),
  },
  work: {
    summary: "run a command for each event, as a job",
    load: () => importPath("./lib/cli/commands/work/mod.ts"),
  },
  jobs: {
    summary: "list, cancel and retry jobs, and print their output",
    load: () => importPath("./lib/cli/commands/jobs/mod.ts"),
  },
  later: {
    summary: "list and cancel delayed and recurring (cron) events",
    load: () => importPath("./lib/cli/commands/later.ts"),
  },
  tick: {
    summary: "publish the delayed and recurring events that are due",
    load: () => importPath("./lib/cli/commands/tick.ts"),
  },

  "9p": {
    heading: "Work with other servers and buses",
    summary: "read and write files of a 9P server",
    load: () => importPath("./lib/cli/commands/ninep.ts"),
  },
  move: {
    summary: "move a bus, with its jobs and schedules, to a SQLite bus or to NATS",
    load: () => importPath("./lib/cli/commands/move.ts"),
  },
  link: {
    summary: "copy events from one bus to another",
    load: () => importPath("./lib/cli/commands/link.ts"),
  },

  events: {
    heading: "Inspect, maintain and set up",
    summary: "print the stored events",
    load: () => importPath("./lib/cli/commands/events.ts"),
  },
  topics: {
    summary: "list the topics of the stored events",
    load: () => importPath("./lib/cli/commands/topics.ts"),
  },
  stat: { summary: "print statistics of a bus", load: () => importPath("./lib/cli/commands/stat.ts") },
  clients: { summary: "list the clients of a hub", load: () => importPath("./lib/cli/commands/clients.ts") },
  sessions: {
    summary: "list and delete the stored sessions of MQTT clients",
    load: () => importPath("./lib/cli/commands/sessions.ts"),
  },
  doctor: {
    summary: "check a bus for problems",
    load: () => importPath("./lib/cli/commands/doctor/mod.ts"),
  },
  prune: {
    summary: "remove old events (retention)",
    load: () => importPath("./lib/cli/commands/prune.ts"),
  },
  backup: {
    summary: "back up a bus, also while it is in use",
    load: () => importPath("./lib/cli/commands/backup.ts"),
  },
  token: {
    summary: "add, list and revoke the authentication tokens of a hub",
    load: () => importPath("./lib/cli/commands/token.ts"),
  },
  completions: {
    summary: "print the tab completion script for bash, zsh or fish",
    load: () => importPath("./lib/cli/commands/completions/mod.ts"),
  },
  manual: { summary: "print the manual page", load: () => importPath("./lib/cli/commands/manual/mod.ts") },
};

/** The only subcommands that start programs: `work` runs commands of the user, and `doctor` runs a shell. */
const SPAWNING_SUBCOMMANDS: readonly (string | undefined)[] = ["work", "doctor"];

/** Imports a module, by its path from this one. */
function importPath<Module>(path: string): Promise<Module> {
  return importModule(new URL(path, import.meta.url));
}

/**
 * Runs a command line. All subcommands but `work` and `doctor` first drop the permission of the process to start
 * programs. Most also drop other permissions that they do not need.
 *
 * @param args the words after `ollie`
 * @returns the exit status: 0, 1 if something failed, 2 if the command line was wrong, 124 after `--timeout`, and 128
 * plus the number of a signal that has stopped the subcommand
 */
export async function main(args: readonly string[]): Promise<number> {
  const [name, ...rest] = args;
  // This costs `ollie pub` 6 µs, which it would otherwise spend later.
  if (!SPAWNING_SUBCOMMANDS.includes(name)) Deno.permissions.revokeSync({ name: "run" });
  const isSubcommand = name !== undefined && Object.hasOwn(SUBCOMMANDS, name);
  try {
    if (!isSubcommand) {
      const { runTopLevel } = await import("./lib/cli/top_level.ts");
      return await runTopLevel(args, SUBCOMMANDS, main);
    }
    checkEncoding(rest);
    const subcommand = await SUBCOMMANDS[name].load();
    // The programs that ollie starts must get the user's own $TZ. `pub` resolves the zone only if it parses a time.
    if (!SPAWNING_SUBCOMMANDS.includes(name) && name !== "pub") {
      const zone: typeof import("./lib/cli/options/time_zone.ts") = await importPath("./lib/cli/options/time_zone.ts");
      zone.initTimeZone();
    }
    return await subcommand.run(rest, SUBCOMMANDS).catch((error) => {
      if (error instanceof HelpRequest) return printHelp(subcommand.command);
      throw error;
    });
  } catch (error) {
    const { reportFailure } = await import("./lib/cli/output/failure.ts");
    return reportFailure(isSubcommand ? `ollie ${name}` : "ollie", error);
  }
}

provideCroner();
if (import.meta.main) await runProcess(main);
