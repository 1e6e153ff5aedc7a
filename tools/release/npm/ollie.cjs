#!/usr/bin/env node
/** The command `ollie` of the npm package. It starts the executable from the package for the user's platform. */
"use strict";
const { optionalDependencies } = require("./package.json");

const { arch, argv, platform } = process;
const PACKAGES = Object.keys(optionalDependencies);

/** Prints why there is no executable, and the remedy. */
function explain() {
  const name = PACKAGES.find((name) => name.endsWith(`/${platform}-${arch}`));
  const platforms = PACKAGES.map((name) => name.slice(name.indexOf("/") + 1)).join(", ");
  console.error(
    name === undefined
      ? `ollie: cannot start on ${platform}-${arch}: there are executables for ${platforms} only; run ollie from its source with Deno`
      : `ollie: cannot start: the package ${name} is not installed; ` +
        "install again without --omit=optional (on Linux it needs glibc, which Alpine lacks)",
  );
}

/** Returns the path of the executable. */
function find() {
  try {
    return require.resolve(
      `${PACKAGES[0].split("/")[0]}/${platform}-${arch}/ollie${platform === "win32" ? ".exe" : ""}`,
    );
  } catch {
    return undefined;
  }
}

/** Runs the executable as a child process. On Windows, Node cannot replace its process. */
function runChild(executable, args) {
  const { spawn } = require("node:child_process");
  const child = spawn(executable, args, { stdio: "inherit" });
  // Without a listener, Node answers SIGUSR1 with a debugger, in which each local user can run code.
  const signals = ["SIGHUP", "SIGINT", "SIGTERM", "SIGUSR1"];
  for (const signal of signals) process.on(signal, () => child.kill(signal));
  child.on("error", (error) => {
    console.error(`ollie: cannot start ${executable}: ${error.message}`);
    process.exitCode = 1;
  });
  child.on("exit", (code, signal) => {
    process.exitCode = code ?? 1;
    if (signal === null) return;
    // End by the same signal, so that the shell can report it.
    process.removeAllListeners(signal);
    process.kill(process.pid, signal);
  });
}

const executable = find();
if (executable === undefined) {
  explain();
  process.exitCode = 1;
} else if (process.execve !== undefined && platform !== "win32") {
  process.execve(executable, ["ollie", ...argv.slice(2)]);
} else {
  runChild(executable, argv.slice(2));
}
