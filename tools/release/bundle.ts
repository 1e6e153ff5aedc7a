/**
 * Bundles the command line with its packages. `deno task bundle` writes `dist/bundle`, which the tests run and the
 * executable embeds.
 *
 * The source names each worker, each file to read and each module that loads lazily as
 * `new URL("PATH", import.meta.url)`. Each of these becomes a file of the bundle, and the code that they share goes
 * into chunks. So a package costs only the subcommands that load it. Names are not minified, and source maps lead a
 * stack trace back to `lib/`.
 *
 * Each file costs `deno run` 0.3 ms, and esbuild puts modules into one chunk only if the same entry points reach them.
 * That would give `ollie pub` 20 files. So every entry point imports all modules of `ollie pub`, which then form one
 * chunk.
 *
 * @module
 */
import { cpSync, globSync, readdirSync, rmSync } from "node:fs";
import { createRequire, isBuiltin } from "node:module";
import { dirname, join, relative, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type OutputFile, type Plugin, stop } from "esbuild";
import { findReachedModules, findReferencedPaths, isModule, type Reference, REFERENCES } from "./module_graph.ts";
import { BUNDLE, ENTRY, IMPORT_MAP, ROOT } from "./program.ts";

const root = fileURLToPath(ROOT);

const MAIN_MODULE = join(root, ENTRY);

/** The modules that Deno reads for `ollie pub`. */
const PUB_MODULES = findReachedModules(MAIN_MODULE, "static", "dynamic").difference(new Set([MAIN_MODULE]));

/** The modules that import all others of `ollie pub`. */
const PUB_ROOTS = [...findReferencedPaths(MAIN_MODULE, "static"), ...findReferencedPaths(MAIN_MODULE, "dynamic")];

/** The package with the native library of Iroh, 20 MB. The executable loads that from a file beside itself. */
const NATIVE_PACKAGE = "npm:@number0/iroh";

/** The file of a bundle that imports that package. */
export const IROH_IMPORTER = "lib-backends-iroh-package.js";

/** Optional packages that Ollie does not use: two helpers of `ws`, two of the Redis client, and one of `debug`. */
const OPTIONAL_PACKAGES = ["bufferutil", "utf-8-validate", "@node-rs/xxhash", "@opentelemetry/api", "supports-color"];

/** The packages of deno.json that other packages import, too. `require` would add a second copy of each. */
const DUAL_PACKAGES = /^@nats-io\/(nats-core|nkeys)\b/;

/**
 * Writes the bundle.
 *
 * @param directory the output directory, whose old content is removed
 * @throws {Error} If esbuild fails. It prints the reason.
 */
export async function writeBundle(directory: string): Promise<void> {
  const modules = [...findReachedModules(MAIN_MODULE, "static", "dynamic", "url")];
  const referenced = [MAIN_MODULE, ...findAllReferencedPaths(modules, "url")];
  const entryPoints = referenced.filter(isModule).map((path) => ({
    in: path,
    out: toBundledName(path).slice(0, -".js".length),
  }));
  const entries = new Set([...referenced, ...findAllReferencedPaths(modules, "dynamic")]);
  rmSync(directory, { recursive: true, force: true });
  const { outputFiles } = await build({
    entryPoints,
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
  writeOutputFiles(directory, outputFiles);
  for (const path of referenced.filter((path) => !isModule(path) && toBundledName(path) !== "")) {
    cpSync(path, join(directory, toBundledName(path)), { recursive: true });
  }
  writeImportMap(directory);
}

/** Writes the chunks, and the source maps of those with code of the project. A larger executable starts later. */
function writeOutputFiles(directory: string, files: readonly OutputFile[]): void {
  const texts = new Map(files.map(({ path, text }) => [join(directory, relative(root, path)), text]));
  for (const [path, code] of texts) {
    const map = texts.get(`${path}.map`);
    if (map === undefined) continue;
    const { sources }: { sources: string[] } = JSON.parse(map);
    const isOwn = sources.some((source) => /^(lib\/|cli\.ts)/.test(source));
    Deno.writeTextFileSync(path, isOwn ? code : code.replace(/^\/\/# sourceMappingURL=.*\n$/m, ""));
    if (isOwn) Deno.writeTextFileSync(`${path}.map`, map);
  }
}

/**
 * Restricts imports to the modules that a bundle has now.
 *
 * WORKAROUND(Deno 2.9.6): Otherwise `import()` in an executable reads any file of the disk, whatever the permissions.
 * Deno 2.9.8 checks the permission to read for each file that is not embedded, but the main thread has that permission.
 * It does not suffice to allow the bundle's directory: an executable looks for a missing module in `/tmp`, where any
 * user can put one.
 */
export function writeImportMap(directory: string): void {
  const bundleEntries = globSync("*.js", { cwd: directory }).sort().map((name) => [`./${name}`, `./${name}`]);
  const imports = { "file:///": null, ...Object.fromEntries(bundleEntries) };
  Deno.writeTextFileSync(join(directory, IMPORT_MAP), JSON.stringify({ imports }));
}

function findAllReferencedPaths(modules: readonly string[], reference: Reference): string[] {
  return [...new Set(modules.flatMap((module) => findReferencedPaths(module, reference)))].sort();
}

/** The bundle is flat, so a relative URL is right in whichever chunk it stands. */
function toBundledName(path: string): string {
  return relative(root, path).replace(/[\\/]/g, "-").replace(/\.ts$/, ".js");
}

/** Loads the modules of the project. */
function createSourcesPlugin(entries: ReadonlySet<string>): Plugin {
  return {
    name: "sources",
    setup({ onLoad }) {
      onLoad({ filter: /\.ts$/, namespace: "file" }, ({ path }) => ({
        loader: "ts",
        contents: rewriteModule(path, entries.has(path)),
      }));
    },
  };
}

/** Returns a module with the names that other files have in the bundle, and with the imports that form one chunk. */
function rewriteModule(module: string, isEntry: boolean): string {
  const imports = isEntry && !PUB_MODULES.has(module) ? PUB_ROOTS.map((path) => `import ${JSON.stringify(path)};`) : [];
  const source = Deno.readTextFileSync(module).replace(REFERENCES.url, (path) => {
    return `./${toBundledName(resolve(dirname(module), path))}${path.endsWith("/") ? "/" : ""}`;
  }).replace(REFERENCES.dynamic, (call, path) => {
    // esbuild would make the module an entry point, and split the chunk.
    if (!PUB_MODULES.has(resolve(dirname(module), path))) return call;
    const name = `loadedModule${imports.length}`;
    imports.push(`import * as ${name} from "${path}";`);
    return `Promise.resolve(${name})`;
  });
  // At the end, the imports move no line of the source map.
  return blankMemberComments(source) + imports.join("");
}

/**
 * Replaces the doc comments of members with empty lines. esbuild drops only those at the top level, and V8 would scan
 * the others at each start. They are a tenth of the code.
 */
function blankMemberComments(source: string): string {
  return source.replace(/^ +\/\*\*(?:(?!\*\/)[^])*\*\/$/gm, (comment) => comment.replace(/.+/g, ""));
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
    onResolve({ filter: /./, namespace: "npm" }, ({ path, importer, kind }) => {
      if (isBuiltin(path)) return { namespace: "builtin", path };
      if (OPTIONAL_PACKAGES.includes(path)) return { external: true };
      if (kind === "import-statement" && DUAL_PACKAGES.test(path)) {
        return toCacheEntry(fileURLToPath(import.meta.resolve(path)));
      }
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
