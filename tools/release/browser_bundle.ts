/**
 * Bundles modules for browsers, which cannot run TypeScript. `deno task page` packs the files that a hub serves into a
 * module. It is kept in the repository, since a hub that runs from source also serves them.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
// These imports download the packages, in the versions of `deno.lock`.
import "@preact/signals";
import "uplot";
import project from "../../deno.json" with { type: "json" };
import { ROOT } from "./program.ts";

/** With `globalThis.Deno` defined, esbuild leaves out the code that only Deno runs. */
const FORMAT = ["--bundle", "--format=esm", "--target=es2022", "--charset=utf8", "--define:globalThis.Deno=undefined"];

/** The packages in the dashboard. */
const PACKAGES = ["preact", "@preact/signals", "@preact/signals-core", "uplot"];

/** The module with the lines of each file that a hub serves, by its name. */
const SERVED = "lib/hub/dashboard/served.json";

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

/** Returns the lines of each file that a hub serves, by its name. */
export async function servedFiles(): Promise<Record<string, string[]>> {
  const file = (name: string) => Deno.readTextFile(new URL(`lib/hub/dashboard/static/${name}`, ROOT));
  // Names stay as they are, so that users can read the scripts.
  const script = (entry: string, ...flags: string[]) =>
    bundle(entry, "--minify-whitespace", "--line-limit=120", ...flags);
  const aliases = PACKAGES.map((name) => `--alias:${name}=${directoryOf(name)}`);
  const page = (entry: string) =>
    script(`lib/hub/dashboard/${entry}`, "--jsx=automatic", "--jsx-import-source=preact", ...aliases);
  const texts = {
    "index.html": await file("index.html"),
    "icon.svg": await file("icon.svg"),
    "page.css": licenseOf("uplot") + await page("static/page.css"),
    "page.js": PACKAGES.map(licenseOf).join("") + await page("page.tsx"),
    "spoke.js": await script("lib/spoke/mod.ts"),
  };
  return Object.fromEntries(Object.entries(texts).map(([name, text]) => [name, text.split("\n")]));
}

/** Returns where Deno keeps a package. */
function directoryOf(name: string): string {
  return fileURLToPath(import.meta.resolve(name).replace(/\/dist\/[^/]+$/, ""));
}

/** Returns the license of a package as a comment. Each copy of its code has to include that. */
function licenseOf(name: string): string {
  return `/*! ${name}\n\n${Deno.readTextFileSync(`${directoryOf(name)}/LICENSE`).replaceAll("\r", "").trim()}\n*/\n`;
}

if (import.meta.main) {
  await Deno.writeTextFile(new URL(SERVED, ROOT), `${JSON.stringify(await servedFiles(), undefined, 2)}\n`);
}
