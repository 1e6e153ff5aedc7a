/**
 * Node and Bun from npm, with the packages that programs of the tests use in them. Running this module installs them.
 */
import assert from "node:assert/strict";

/** Exact versions, so that a test fails only after a change of Ollie. */
const PACKAGES = ["ws@8.23.0", "eventsource@4.1.0", "node@22.23.3", "bun@1.4.5"];

function install(): string {
  const args = ["--yes", ...PACKAGES.flatMap((name) => ["--package", name]), "--call", 'printf %s "$PATH"'];
  const { success, stdout } = new Deno.Command("npx", { args, stdin: "null", stderr: "inherit" }).outputSync();
  assert(success, `cannot install ${PACKAGES.join(", ")}`);
  const [binaries] = new TextDecoder().decode(stdout).split(":");
  return binaries.replace(/\/\.bin$/, "");
}

/** The directory with the packages. */
export const modules = install();
export const node = `${modules}/.bin/node`;
export const bun = `${modules}/.bin/bun`;
