/**
 * Node and Bun from npm, with the packages that programs of the tests use in them. Running this module installs them.
 */
import assert from "node:assert/strict";

/** Exact versions, so that a test fails only after a change of Ollie. */
const PACKAGES = ["ws@8.23.4", "eventsource@5.1.9", "node@26.15.1", "bun@1.5.0"];

function install(packages: readonly string[]): string {
  const args = ["--yes", ...packages.flatMap((name) => ["--package", name]), "--call", 'printf %s "$PATH"'];
  const { success, stdout } = new Deno.Command("npx", { args, stdin: "null", stderr: "inherit" }).outputSync();
  assert(success, `cannot install ${packages.join(", ")}`);
  const [binaries] = new TextDecoder().decode(stdout).split(":");
  return binaries.replace(/\/\.bin$/, "");
}

/** The directory with the packages. */
export const modules = install(PACKAGES);
export const node = `${modules}/.bin/node`;
export const bun = `${modules}/.bin/bun`;

/** The executables of the runtimes that the npm package supports, by name. */
export const RUNTIMES = { Node: node, Bun: bun };

/** Installs version 3 of `eventsource` apart from the other packages, since npx ignores an alias. Returns its path. */
export function installEventSource3(): string {
  return `${install(["eventsource@3.0.7"])}/eventsource`;
}

/** Installs the libraries that replace a browser's `EventSource`. Returns the directory with them. */
export function installPolyfills(): string {
  return install(["event-source-polyfill@1.0.31", "reconnecting-eventsource@1.6.5", "eventsource-polyfill@0.9.6"]);
}

if (import.meta.main) {
  installEventSource3();
  installPolyfills();
}
