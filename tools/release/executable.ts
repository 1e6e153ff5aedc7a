/**
 * Compiles the bundle into the executable. `deno task compile` builds `dist/ollie` for this machine, and a release
 * builds it in the same way for each of its targets.
 *
 * @module
 */
import { globSync, rmSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { IROH_IMPORTER, writeBundle, writeImportMap } from "./bundle.ts";
import { findBuildDeno, getBundleArguments, ROOT } from "./program.ts";

/**
 * Compiles the executable.
 *
 * @param output the absolute path of the executable
 * @param flags further flags of `deno compile`, such as a target
 * @returns whether Deno made the executable. Its messages are printed.
 */
export async function compileOllie(output: string, ...flags: readonly string[]): Promise<boolean> {
  const directory = await Deno.makeTempDir({ prefix: "ollie-bundle-" });
  try {
    await writeBundle(directory);
    return await compileBundle(directory, output, ...flags);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

/** Compiles the bundle in a directory, as {@linkcode compileOllie} does. It changes that bundle. */
export async function compileBundle(directory: string, output: string, ...flags: readonly string[]): Promise<boolean> {
  // With this module, Deno would embed the native library of Iroh.
  rmSync(`${directory}/${IROH_IMPORTER}`, { force: true });
  writeImportMap(directory);
  // WORKAROUND(Deno 2.9.6): Deno embeds the dates, and the same source must produce the same executable.
  for (const path of globSync("**/*", { cwd: directory })) Deno.utimeSync(`${directory}/${path}`, 0, 0);
  const included = globSync("*", { cwd: directory }).sort();
  const command = new Deno.Command(findBuildDeno(), {
    args: [
      "compile",
      "--quiet",
      "--no-check",
      // The cache has a predictable name in the directory for temporary files, where another user could put code.
      "--no-code-cache",
      `--output=${output}`,
      ...flags,
      ...included.map((name) => `--include=${name}`),
      ...getBundleArguments("."),
    ],
    cwd: directory,
    stdin: "null",
  });
  return (await command.spawn().status).success;
}

if (import.meta.main) Deno.exit(await compileOllie(fileURLToPath(new URL("dist/ollie", ROOT))) ? 0 : 1);
