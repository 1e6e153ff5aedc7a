/**
 * Makes the repository itself the npm package `@ollie/ollie`, without the command, for `npm install git+URL`.
 *
 * npm reads the dependencies from the committed `package.json`, which `deno task manifest` writes. It then runs that
 * file's script `prepare` in a clone, which builds the modules.
 *
 * @module
 */
import { globSync, rmSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { buildModules, LIBRARY } from "./npm_module.ts";
import { ROOT } from "./program.ts";

const OUTPUT = "dist/module";

/** The user may lack Deno. As a development dependency, it would get into `deno.lock`, and Deno would download itself. */
const PREPARE = "npx -y deno@2.9.10 run --quiet --no-prompt --allow-all tools/release/git_package.ts modules";

/** Returns the text of the repository's `package.json`: the manifest of the published package, with other paths. */
export async function formatManifest(): Promise<string> {
  const { manifest } = await buildModules(LIBRARY, { types: false });
  const fields = {
    "//": "Written by `deno task manifest`, for `npm install git+URL`. Edit deno.json instead.",
    ...manifest,
    private: true,
    files: [OUTPUT],
    scripts: { prepare: PREPARE },
  };
  const moveModule = (_key: string, value: unknown) =>
    typeof value === "string" ? value.replace(/^\.(?=\/.*\.[jt]s$)/, `./${OUTPUT}`) : value;
  return `${JSON.stringify(fields, moveModule, 2)}\n`;
}

/** Writes the modules and their types, unless they are newer than the source. npm runs `prepare` twice in a clone. */
async function writeModules(): Promise<void> {
  const readTime = (path: string) => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const sources = globSync(["mod.ts", "deno.json", "lib/**", "tools/release/**"]);
  if (sources.every((path) => readTime(path) < readTime(OUTPUT))) return;
  const { files } = await buildModules(LIBRARY);
  const unfinished = `${OUTPUT}.tmp`;
  for (const path of [OUTPUT, unfinished]) rmSync(path, { recursive: true, force: true });
  for (const { path, content } of files) {
    Deno.mkdirSync(dirname(`${unfinished}/${path}`), { recursive: true });
    Deno.writeFileSync(`${unfinished}/${path}`, content);
  }
  Deno.renameSync(unfinished, OUTPUT);
}

if (import.meta.main) {
  Deno.chdir(ROOT);
  if (Deno.args[0] === "modules") await writeModules();
  else Deno.writeTextFileSync("package.json", await formatManifest());
}
