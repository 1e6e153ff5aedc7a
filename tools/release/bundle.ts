/**
 * Bundles the command line with its packages. `deno task bundle` writes `dist/bundle`, which the tests run and the
 * executable embeds.
 *
 * The source names each worker, each file to read and each module that loads lazily as
 * `new URL("PATH", import.meta.url)`. Each of these becomes a file of the bundle, and the code that they share goes
 * into chunks. So a package costs only the subcommands that load it. Names are not minified, and source maps lead a
 * stack trace back to `lib/`.
 *
 * @module
 */
import { cpSync, globSync, readdirSync, rmSync } from "node:fs";
import { createRequire, isBuiltin } from "node:module";
import { dirname, join, relative, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin, stop } from "esbuild";
import { BUNDLE, ENTRY, IMPORT_MAP, ROOT } from "./program.ts";

const root = fileURLToPath(ROOT);

/** The path of another file in a module. `cli.ts` has a function for it. */
const FILE_REFERENCE = /(?<=importPath\(\s*")[^"]+|(?<=new URL\(")[^"]+(?=", import\.meta\.url)/g;

/** The path of a module that another one loads lazily by a literal name. */
const DYNAMIC_IMPORT = /(?<=(?<!typeof )import\(")\.[^"]+/g;

/**
 * The module of `ollie pub`. esbuild puts modules into one chunk only if the same entry points reach them. So every
 * entry point imports this module, and `ollie pub` loads one chunk instead of twenty. That saves it 2 ms.
 */
const PUB_MODULE = join(root, "lib/cli/commands/pub/mod.ts");

/** The package with the native library of Iroh, 20 MB. The executable loads that from a file beside itself. */
const NATIVE_PACKAGE = "npm:@number0/iroh";

/** Optional packages that Ollie does not use: two helpers of `ws`, two of the Redis client, and one of `debug`. */
const OPTIONAL_PACKAGES = ["bufferutil", "utf-8-validate", "@node-rs/xxhash", "@opentelemetry/api", "supports-color"];

/**
 * Writes the bundle.
 *
 * @param directory the output directory, whose old content is removed
 * @throws {Error} If esbuild fails. It prints the reason.
 */
export async function writeBundle(directory: string): Promise<void> {
  const modules = [ENTRY, ...globSync("lib/**/*.ts", { cwd: root })].map((path) => join(root, path));
  const referenced = [
    ...new Set([modules[0], ...modules.flatMap((module) => findReferencedPaths(module, FILE_REFERENCE))]),
  ].sort();
  const entries = new Set([...referenced, ...modules.flatMap((module) => findReferencedPaths(module, DYNAMIC_IMPORT))]);
  rmSync(directory, { recursive: true, force: true });
  const { outputFiles } = await build({
    entryPoints: referenced.filter(isModule).map((path) => ({ in: path, out: toBundledName(path).slice(0, -3) })),
    absWorkingDir: root,
    // Nothing is written there. It makes the paths in source maps those of the project, wherever the bundle is.
    outdir: root,
    write: false,
    bundle: true,
    splitting: true,
    format: "esm",
    platform: "node",
    sourcemap: "linked",
    sourcesContent: false,
    logLevel: "warning",
    plugins: [createSourcesPlugin(entries), packagesPlugin],
  }).finally(stop);
  Deno.mkdirSync(directory, { recursive: true });
  for (const { path, contents } of outputFiles) Deno.writeFileSync(join(directory, relative(root, path)), contents);
  for (const path of referenced.filter((path) => !isModule(path) && toBundledName(path) !== "")) {
    cpSync(path, join(directory, toBundledName(path)), { recursive: true });
  }
  writeImportMap(directory);
}

/**
 * Restricts imports to the modules that a bundle has now.
 *
 * Otherwise `import()` in an executable reads any file of the disk, whatever the permissions. It does not suffice to
 * allow the bundle's directory: an executable looks for a missing module in `/tmp`, where any user can put one.
 */
export function writeImportMap(directory: string): void {
  const bundleEntries = globSync("*.js", { cwd: directory }).sort().map((name) => [`./${name}`, `./${name}`]);
  const imports = { "file:///": null, ...Object.fromEntries(bundleEntries) };
  Deno.writeTextFileSync(join(directory, IMPORT_MAP), JSON.stringify({ imports }));
}

function isModule(path: string): boolean {
  return path.endsWith(".ts");
}

function findReferencedPaths(module: string, pattern: RegExp): string[] {
  return Array.from(Deno.readTextFileSync(module).matchAll(pattern), ([path]) => resolve(dirname(module), path));
}

/** The bundle is flat, so a relative URL is right in whichever chunk it stands. */
function toBundledName(path: string): string {
  return relative(root, path).replace(/[\\/]/g, "-").replace(/\.ts$/, ".js");
}

/**
 * Replaces the paths of other files with their names in the bundle, and makes entry points import
 * {@linkcode PUB_MODULE}.
 */
function createSourcesPlugin(entries: ReadonlySet<string>): Plugin {
  return {
    name: "sources",
    setup({ onLoad }) {
      onLoad({ filter: /\.ts$/, namespace: "file" }, ({ path }) => {
        const source = Deno.readTextFileSync(path).replace(FILE_REFERENCE, (reference) => {
          return `./${toBundledName(resolve(dirname(path), reference))}${reference.endsWith("/") ? "/" : ""}`;
        });
        // At the end, the import moves no line of the source map.
        return {
          loader: "ts",
          contents: entries.has(path) ? `${source}import ${JSON.stringify(PUB_MODULE)};` : source,
        };
      });
    },
  };
}

/** Finds packages in Deno's cache, in the versions of `deno.lock`. */
const packagesPlugin: Plugin = {
  name: "packages",
  setup({ onResolve, onLoad }) {
    // The bundle must not depend on where the cache is.
    const cache = fileURLToPath(import.meta.resolve("esbuild")).replace(/esbuild[\\/][\d.]+[\\/].*$/, "");
    const toCacheEntry = (file: string) => ({ namespace: "npm", path: relative(cache, file) });
    onResolve({ filter: /^npm:/ }, async ({ path }) => {
      if (path.startsWith(NATIVE_PACKAGE)) return { external: true };
      // This downloads the package if it is missing.
      await import(path);
      return toCacheEntry(fileURLToPath(import.meta.resolve(path)));
    });
    onResolve({ filter: /./, namespace: "npm" }, ({ path, importer }) => {
      if (isBuiltin(path)) return { namespace: "builtin", path };
      if (OPTIONAL_PACKAGES.includes(path)) return { external: true };
      return toCacheEntry(createRequire(join(cache, importer)).resolve(path));
    });
    onLoad({ filter: /./, namespace: "npm" }, ({ path }) => ({
      loader: "default",
      contents: Deno.readTextFileSync(join(cache, path)) +
        (path.endsWith(".json") ? "" : readLicenseNotice(cache, path)),
    }));
    // An ES module has no `require`.
    onLoad({ filter: /./, namespace: "builtin" }, ({ path }) => ({
      contents: `module.exports = process.getBuiltinModule("${path}");`,
    }));
  },
};

/**
 * Returns the license of a module's package as a comment, which esbuild keeps once in each chunk.
 *
 * @param path a path relative to the cache: `NAME/VERSION/FILE`
 */
function readLicenseNotice(cache: string, path: string): string {
  const directory = join(cache, ...path.split(/[\\/]/, path.startsWith("@") ? 3 : 2));
  const { name, license } = JSON.parse(Deno.readTextFileSync(join(directory, "package.json")));
  const file = readdirSync(directory).sort().find((file) => /^licen[cs]e/i.test(file));
  const text = file === undefined ? "" : Deno.readTextFileSync(join(directory, file));
  return `\n/*! ${name} (${license})\n${text.replaceAll("*/", "* /")}*/`;
}

if (import.meta.main) await writeBundle(BUNDLE);
