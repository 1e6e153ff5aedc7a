/**
 * Runs many test files in one isolate. Deno gives each file its own, which loads and compiles lib again. That takes
 * more processor time than the tests of most files.
 */
import { readdirSync } from "node:fs";

const ROOT = new URL("../../", import.meta.url);

/** The folders of each batch. `NAME_test.ts` runs it. */
const BATCHES = {
  backends: ["backends"],
  cli: ["cli"],
  servers: ["servers"],
  others: ["conformance", "core", "dashboard", "docs", "platform", "protocols", "spoke", "tools"],
};

/** A file that changes a clock needs its own isolate, since modules of lib remember the latest time. */
const CHANGES_CLOCK = /\b(Date|performance|realTime)\.(now|dateNow) = |\b(secondsLater|steppedClock|skipTime)\(/;

/** Lists the test files that batches import, relative to the repository. A run of the batches must ignore them. */
export function listBatchedFiles(folders = Object.values(BATCHES).flat()): string[] {
  return folders.flatMap(listFiles)
    .filter((path) => path.endsWith("_test.ts") && !CHANGES_CLOCK.test(Deno.readTextFileSync(new URL(path, ROOT))))
    .sort();
}

/** Registers the tests of a batch. */
export async function importBatch(name: keyof typeof BATCHES): Promise<void> {
  for (const path of listBatchedFiles(BATCHES[name])) await import(new URL(path, ROOT).href);
}

function listFiles(folder: string): string[] {
  const paths = readdirSync(new URL(`tests/${folder}`, ROOT), { recursive: true, encoding: "utf8" });
  return paths.map((path) => `tests/${folder}/${path}`);
}
