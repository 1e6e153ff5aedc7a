/**
 * Runs many test files in one isolate. Deno gives each file its own, which loads and compiles lib again. That takes
 * more processor time than the tests of most files.
 */
import { readdirSync } from "node:fs";

const ROOT = new URL("../../", import.meta.url);

/**
 * The folders of each batch. `NAME_test.ts` runs it. A file belongs to the first batch that has its folder. The batches
 * should take about equally long, since the other cores idle while the last one ends.
 */
const BATCHES = {
  directory: ["backends/directory"],
  backends: ["backends"],
  cli: ["cli"],
  conformance: ["conformance"],
  hub: ["servers/hub"],
  servers: ["servers"],
  others: ["core", "dashboard", "docs", "platform", "protocols", "spoke", "tools"],
};

/** A file that changes a clock needs its own isolate, since modules of lib remember the latest time. */
const CHANGES_CLOCK = /\b(Date|performance|realTime)\.(now|dateNow) = |\b(secondsLater|steppedClock|skipTime)\(/;

/** Lists the test files that batches import, relative to the repository. A run of the batches must ignore them. */
export function listBatchedFiles(): string[] {
  return [...new Set(Object.values(BATCHES).flat().flatMap(listFiles))]
    .filter((path) => path.endsWith("_test.ts") && !CHANGES_CLOCK.test(Deno.readTextFileSync(new URL(path, ROOT))))
    .sort();
}

/** Registers the tests of a batch. */
export async function importBatch(name: keyof typeof BATCHES): Promise<void> {
  for (const path of listBatchedFiles()) {
    if (findBatch(path) === name) await import(new URL(path, ROOT).href);
  }
}

function findBatch(path: string): string | undefined {
  const hasFile = (folder: string) => path.startsWith(`tests/${folder}/`);
  return Object.entries(BATCHES).find(([, folders]) => folders.some(hasFile))?.[0];
}

function listFiles(folder: string): string[] {
  const paths = readdirSync(new URL(`tests/${folder}`, ROOT), { recursive: true, encoding: "utf8" });
  return paths.map((path) => `tests/${folder}/${path}`);
}
