/** The bundle that tests run. Importing this module builds it if it is missing, or is not that of the current source. */
import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { BUNDLE, ENTRY, IMPORT_MAP, ROOT } from "../../tools/release/program.ts";

export { BUNDLE };

const root = fileURLToPath(ROOT);

/** The record of the last build. Test processes that start together take turns at its lock. */
const STAMP = `${BUNDLE}.stamp`;

function describeFile(path: string): string {
  return `${path} ${statSync(path, { throwIfNoEntry: false })?.mtimeMs}\n`;
}

function describeSources(): string {
  const listFolder = (folder: string) =>
    readdirSync(root + folder, { recursive: true }).map((path) => `${folder}/${path}`);
  const paths = [ENTRY, "deno.json", "deno.lock", ...listFolder("lib"), ...listFolder("tools/release")];
  return paths.map((path) => describeFile(root + path)).join("");
}

function updateBundle(): void {
  Deno.mkdirSync(dirname(BUNDLE), { recursive: true });
  using lock = Deno.openSync(STAMP, { create: true, write: true });
  lock.lockSync(true);
  const sources = describeSources();
  // A build writes the import map last.
  const describeBuild = () => sources + describeFile(`${BUNDLE}/${IMPORT_MAP}`);
  if (Deno.readTextFileSync(STAMP) === describeBuild()) return;
  const build = new Deno.Command(Deno.execPath(), { args: ["task", "bundle"], cwd: root }).outputSync();
  assert(build.success, `cannot build ${BUNDLE}: ${new TextDecoder().decode(build.stderr)}`);
  Deno.writeTextFileSync(STAMP, describeBuild());
}

updateBundle();
