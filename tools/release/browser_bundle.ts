/**
 * Bundles modules for browsers, which cannot run TypeScript. `deno task page` writes the script of the dashboard. It is
 * kept in the repository, since a hub that runs from source also serves it.
 *
 * @module
 */
import project from "../../deno.json" with { type: "json" };
import { ROOT } from "./program.ts";

const FORMAT = ["--bundle", "--format=esm", "--target=es2022", "--charset=utf8"];

/** The dashboard's script: its module, and the file that the hub serves. */
export const PAGE = { entry: "lib/hub/dashboard/page.ts", file: "lib/hub/dashboard/served/page.js" } as const;

/**
 * Bundles a module with all its imports.
 *
 * @param entry path of the module within the project
 * @param flags further flags of esbuild, such as `--minify`
 * @returns the JavaScript
 * @throws {Error} If esbuild fails. It prints the reason.
 */
export async function bundle(entry: string, ...flags: readonly string[]): Promise<string> {
  const command = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--allow-all", project.imports.esbuild, entry, ...FORMAT, ...flags],
    cwd: ROOT,
    stdin: "null",
    stderr: "inherit",
  });
  const { success, stdout } = await command.output();
  if (!success) throw new Error(`cannot bundle ${entry}`);
  return new TextDecoder().decode(stdout);
}

if (import.meta.main) {
  const header = `// Generated from ${PAGE.entry} by "deno task page". Do not edit it.\n`;
  // Names stay as they are, so that users can read the script.
  const script = await bundle(PAGE.entry, "--minify-whitespace", "--line-limit=120");
  await Deno.writeTextFile(new URL(PAGE.file, ROOT), header + script);
}
