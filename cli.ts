/**
 * The executable: selects a subcommand and loads only that.
 *
 * @module
 */
import { HelpRequest, UsageError } from "./lib/cli/errors.ts";
import { importModule } from "./lib/cli/modules.ts";
import { checkEncoding, formatList, printHelp } from "./lib/cli/options/args.ts";
import { findClosestMatch } from "./lib/platform/encoding/spelling.ts";
import type { Subcommands } from "./lib/cli/options/command.ts";
import { cronerLoader } from "./lib/platform/time/croner_loader.ts";

/**
 * All subcommands, in the order of the help and the manual.
 *
 * Before it starts a program from source, Deno loads every module that an `import()` names, with all its imports. That
 * is right for `ollie pub`, which starts most often. `importPath` hides the other subcommands from this analysis. With
 * plain imports, each command from source would take 60 ms longer, and the first would download over 100 packages. The
 * executable is a bundle, which starts as fast either way.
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
    summary: "move a bus, with its jobs and schedules, to a database or to NATS",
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
  doctor: {
    summary: "check a bus for problems",
    load: () => importPath("./lib/cli/commands/doctor/mod.ts"),
  },
  prune: {
    summary: "remove old events (retention)",
    load: () => importPath("./lib/cli/commands/prune.ts"),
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

cronerLoader.load = async () => {
  const { importCroner }: typeof import("./lib/platform/time/croner.ts") = await importPath(
    "./lib/platform/time/croner.ts",
  );
  return await importCroner();
};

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
    if (!isSubcommand) return await runTopLevel(name, rest);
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

/** Handles a command line without a subcommand, or with an unknown one. */
async function runTopLevel(name: string | undefined, rest: readonly string[]): Promise<number> {
  switch (name) {
    case undefined: {
      // The subcommand is missing, so the help is an error message here.
      const { formatOverview } = await import("./lib/cli/output/help.ts");
      const { printError } = await import("./lib/cli/output/failure.ts");
      printError(formatOverview(SUBCOMMANDS, Deno.stderr));
      return 2;
    }
    case "-h":
    case "--help":
    case "help": {
      const [helpTopic] = rest;
      const { formatBackendHelp, formatOverview } = await import("./lib/cli/output/help.ts");
      if (helpTopic === undefined || ["-h", "--help", "help"].includes(helpTopic)) {
        return await printAndSucceed(formatOverview(SUBCOMMANDS, Deno.stdout));
      }
      if (Object.hasOwn(SUBCOMMANDS, helpTopic)) return await main([helpTopic, "--help"]);
      const { BACKENDS }: typeof import("./lib/backends/registry.ts") = await importPath("./lib/backends/registry.ts");
      // A subcommand can have the name of a backend, such as 9p. So `help` also takes the start of an address, such as
      // `tcp:`.
      const backend = BACKENDS.find(({ name, addresses }) =>
        name === helpTopic || (/^\w+:/.test(helpTopic) && addresses.some((address) => address.startsWith(helpTopic)))
      );
      return backend === undefined
        ? await main([helpTopic])
        : await printAndSucceed(formatBackendHelp(backend, Deno.stdout));
    }
    case "-V":
    case "--version": {
      const { VERSION } = await import("./lib/platform/runtime/version.ts");
      return await printAndSucceed(`ollie ${VERSION}`);
    }
    default: {
      const names = [...Object.keys(SUBCOMMANDS), "help", "--help", "--version"];
      // Other programs spell out `publish` and `subscribe`. MQTT and ntfy are options of the hub.
      const suggestion = ["mqtt", "ntfy"].includes(name)
        ? `hub --${name} PORT`
        : findClosestMatch(name, names) ?? names.find((short) => name.startsWith(short));
      const argumentKind = name.startsWith("-") ? "option" : "subcommand";
      const subcommands = `the subcommands are ${formatList(Object.keys(SUBCOMMANDS), "and")}`;
      const hint = suggestion === undefined ? subcommands : `did you mean ${suggestion}?`;
      throw new UsageError(`unknown ${argumentKind} ${JSON.stringify(name)}; ${hint}`);
    }
  }
}

/** Prints a text and returns the exit status. */
async function printAndSucceed(text: string): Promise<number> {
  const { printResult } = await import("./lib/cli/output/stdout.ts");
  await printResult(`${text}\n`);
  return 0;
}

if (import.meta.main) {
  // `ollie pub -d` waits for no input, and loading the C library would make it take a millisecond longer.
  const isShortLived = Deno.args[0] === "pub" && Deno.args.includes("-d");
  const importSignals = () => import("./lib/cli/signals.ts");
  if (isShortLived && Deno.pid !== 1) {
    // It may still wait for a server or a lock when `deno run` begins to listen for SIGUSR1, after 500 ms. The first
    // `setTimeout` of a process takes 13 ms, and this timer a hundredth of that.
    const timer = Atomics.waitAsync(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 250 - performance.now());
    Promise.resolve(timer.value).then(importSignals).then((signals) => signals.disableDebuggerSignal());
    Deno.exit(await main(Deno.args));
  }
  const { disableDebuggerSignal, exitOnSignals, exitProcess, keepIgnoringSighup } = await importSignals();
  keepIgnoringSighup();
  disableDebuggerSignal();
  // A signal ends process 1 only if the process listens for it.
  if (Deno.pid === 1) exitOnSignals();
  exitProcess(await main(Deno.args));
}
