/**
 * Packs the code that Ollie needs as text: the files that a hub serves, and the program of the writer thread.
 * `deno task pack` writes them into modules. These are kept in the repository, since Ollie also runs from source.
 *
 * @module
 */
import { buildServedFiles, runEsbuild } from "./browser_bundle.ts";
import { ROOT } from "./program.ts";

/** Bundles the program of the writer thread as a script. It keeps its names, for stack traces. */
export async function buildWriterThread(): Promise<{ source: string }> {
  const flags = ["--bundle", "--platform=node", "--format=iife", "--minify-whitespace", '--banner:js="use strict";'];
  return { source: await runEsbuild("lib/backends/writer_thread_main.ts", ...flags) };
}

function writeModule(path: string, texts: Record<string, string>): void {
  Deno.writeTextFileSync(new URL(path, ROOT), `${JSON.stringify(texts, undefined, 2)}\n`);
}

if (import.meta.main) {
  writeModule("lib/backends/store/writer_thread.json", await buildWriterThread());
  writeModule("lib/dashboard/served.json", await buildServedFiles());
}
