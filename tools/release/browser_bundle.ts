/**
 * Bundles modules for browsers, which cannot run TypeScript.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { brotliCompressSync } from "node:zlib";
// These imports download the packages, in the versions of `deno.lock`.
import "@preact/signals";
import "uplot";
import project from "../../deno.json" with { type: "json" };
import { BROWSER_TARGETS, CLIENT_ENTRY, POLYFILLS_PATH } from "./browsers.ts";
import { ROOT } from "./program.ts";

/** With `globalThis.Deno` defined, esbuild leaves out the code that only Deno runs. */
const ESBUILD_FLAGS = [
  "--bundle",
  "--format=esm",
  `--target=${BROWSER_TARGETS.join()}`,
  `--inject:${POLYFILLS_PATH}`,
  "--charset=utf8",
  "--define:globalThis.Deno=undefined",
];

/** The packages in the dashboard. */
export const PACKAGES = ["preact", "@preact/signals", "@preact/signals-core", "uplot"];

/**
 * Bundles a module with all its imports.
 *
 * @param entry path of the module within the project
 * @param flags further flags of esbuild, such as `--minify`
 * @throws {Error} If esbuild fails. It prints the reason.
 */
export function bundle(entry: string, ...flags: readonly string[]): Promise<string> {
  return runEsbuild(entry, ...ESBUILD_FLAGS, ...flags);
}

/** Runs esbuild with these flags alone, and returns its output. */
export async function runEsbuild(entry: string, ...flags: readonly string[]): Promise<string> {
  const command = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--allow-all", project.imports.esbuild, entry, ...flags],
    cwd: ROOT,
    stdin: "null",
    stderr: "inherit",
  });
  const { success, stdout } = await command.output();
  if (!success) throw new Error(`cannot bundle ${entry}`);
  return new TextDecoder().decode(stdout);
}

/** Bundles a file of `lib/dashboard` with its packages, as {@linkcode bundle} does. */
export function bundleDashboard(entry: string, ...flags: readonly string[]): Promise<string> {
  const aliases = PACKAGES.map((name) => `--alias:${name}=${resolvePackageDirectory(name)}`);
  return bundle(`lib/dashboard/${entry}`, "--jsx=automatic", "--jsx-import-source=preact", ...aliases, ...flags);
}

/** Returns the text of each file that a hub serves, by its name. `spoke.js.br` is in base64. */
export async function buildServedFiles(): Promise<Record<string, string>> {
  const readStaticFile = (name: string) => Deno.readTextFile(new URL(`lib/dashboard/static/${name}`, ROOT));
  const files: Record<string, string> = {
    "index.html": await readStaticFile("index.html"),
    "icon.svg": await readStaticFile("icon.svg"),
    "page.css": readLicenseComment("uplot") + await bundleDashboard("static/page.css", "--minify"),
    "page.js": PACKAGES.map(readLicenseComment).join("") + await bundleDashboard("page.tsx", "--minify"),
    "spoke.js": await bundle(CLIENT_ENTRY, "--minify"),
  };
  // Many pages load this file. Brotli's best quality saves 8 %, but would block a hub for 300 ms.
  files["spoke.js.br"] = brotliCompressSync(files["spoke.js"]).toString("base64");
  return files;
}

/** Returns where Deno keeps a package. */
export function resolvePackageDirectory(name: string): string {
  return fileURLToPath(import.meta.resolve(name).replace(/\/dist\/[^/]+$/, ""));
}

/** Returns the license of a package as a comment. Each copy of its code has to include that. */
function readLicenseComment(name: string): string {
  const license = Deno.readTextFileSync(`${resolvePackageDirectory(name)}/LICENSE`).replaceAll("\r", "").trim();
  return `/*! ${name}\n\n${license}\n*/\n`;
}
