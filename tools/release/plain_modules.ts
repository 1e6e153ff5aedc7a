/**
 * Turns modules into plain JavaScript, without types and comments. For a TypeScript module, Deno would embed the
 * source, the JavaScript and a map between them. The executable would be 3 MB larger and start a tenth slower.
 *
 * @module
 */
import project from "../../deno.json" with { type: "json" };
import { ROOT } from "./root.ts";

/** A relative name of a module in an import or a URL. */
const MODULE = /"(\.{1,2}\/[^"]+)\.ts"/g;

/**
 * Returns the name of a module as plain JavaScript.
 *
 * @param name the name of a module. Only names of TypeScript modules change.
 */
export function plainName(name: string): string {
  return name.replace(/\.ts$/, ".js");
}

/**
 * Writes modules as plain JavaScript, and copies other files. All have the same date, since Deno embeds it, so the same
 * files produce the same executable.
 *
 * @param directory the target, in which each file has the same path as in the project
 * @param modules paths of modules
 * @param files paths of other files and directories
 * @throws {Error} If esbuild fails. It prints the reason.
 */
export async function writePlainModules(
  directory: string,
  modules: readonly string[],
  files: readonly string[],
): Promise<void> {
  const format = ["--outbase=.", "--format=esm", "--target=esnext", "--charset=utf8", "--log-level=warning"];
  const { success } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--allow-all", project.imports.esbuild, ...modules, `--outdir=${directory}`, ...format],
    cwd: ROOT,
    stdin: "null",
    stdout: "inherit",
    stderr: "inherit",
  }).spawn().status;
  if (!success) throw new Error("cannot turn the modules into JavaScript");
  for (const module of modules) {
    const path = `${directory}/${plainName(module)}`;
    await Deno.writeTextFile(path, (await Deno.readTextFile(path)).replace(MODULE, '"$1.js"'));
    await Deno.utime(path, 0, 0);
  }
  for (const file of files) await copy(new URL(file, ROOT), `${directory}/${file}`);
}

async function copy(from: URL, to: string): Promise<void> {
  if ((await Deno.stat(from)).isFile) {
    await Deno.mkdir(to.slice(0, to.lastIndexOf("/")), { recursive: true });
    await Deno.copyFile(from, to);
    return await Deno.utime(to, 0, 0);
  }
  for await (const { name } of Deno.readDir(from)) await copy(new URL(`${from}/${name}`), `${to}/${name}`);
}
