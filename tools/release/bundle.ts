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
 * That would give `ollie pub` 20 files, and `ollie sub` 100. So each of the two has one chunk:
 *
 * - Every entry point imports all modules of `ollie pub`.
 * - Other subcommands need only parts of `ollie sub`, and must not load the rest. So it has its own copy of its
 *   modules, and of all that it can load later. Every entry point of the copy imports `ollie sub`.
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

/** The subcommands that run on the copy: `ollie sub`, and those that need most of its modules. */
const COPIED_COMMANDS = ["sub", "events", "topics"].map((name) => join(root, `lib/cli/commands/${name}.ts`));
const [SUB_COMMAND] = COPIED_COMMANDS;

/** Ends the path of a module of the copy. esbuild takes it for another module. */
const COPY_SUFFIX = "?copy";

/** The modules that Deno reads for `ollie pub`, and those that it reads for `ollie sub`. */
const PUB_MODULES = findReachedModules([MAIN_MODULE], "static", "dynamic").difference(new Set([MAIN_MODULE]));
const SUB_MODULES = findReachedModules([SUB_COMMAND], "static", "dynamic");

/** The modules that import all others of `ollie pub`. */
const PUB_ROOTS = [...findReferencedPaths(MAIN_MODULE, "static"), ...findReferencedPaths(MAIN_MODULE, "dynamic")];

/**
 * The modules of `ollie pub` that the copy uses as they are, such as the errors that `cli.ts` catches. None of them
 * loads a module by URL, which would bring a second instance of a copied module into the process.
 */
const SHARED_MODULES = new Set(
  [...PUB_MODULES].filter((module) => findReachedModules([module], "static", "dynamic", "url").isSubsetOf(PUB_MODULES)),
);

/** The package with the native library of Iroh, 20 MB. The executable loads that from a file beside itself. */
const NATIVE_PACKAGE = "npm:@number0/iroh";

/** The pattern of the files in a bundle that import that package. */
export const IROH_MODULES = "*lib-backends-iroh-package.js";

/** Optional packages that Ollie does not use: two helpers of `ws`, two of the Redis client, and one of `debug`. */
const OPTIONAL_PACKAGES = ["bufferutil", "utf-8-validate", "@node-rs/xxhash", "@opentelemetry/api", "supports-color"];

/**
 * Writes the bundle.
 *
 * @param directory the output directory, whose old content is removed
 * @throws {Error} If esbuild fails. It prints the reason.
 */
export async function writeBundle(directory: string): Promise<void> {
  const modules = [...findReachedModules([MAIN_MODULE], "static", "dynamic", "url")];
  const copies = [...findReachedModules(COPIED_COMMANDS, "static", "dynamic", "url")];
  const referenced = [MAIN_MODULE, ...findAllReferencedPaths(modules, "url")];
  const entryPoints = [
    ...referenced.filter(isModule).map((path) => toEntryPoint(path, false)),
    ...findAllReferencedPaths(copies, "url").filter(isModule).map((path) => toEntryPoint(path, true)),
  ];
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
    if (isOwn) Deno.writeTextFileSync(`${path}.map`, map.replaceAll(`.ts${COPY_SUFFIX}"`, '.ts"'));
  }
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

function findAllReferencedPaths(modules: readonly string[], reference: Reference): string[] {
  return [...new Set(modules.flatMap((module) => findReferencedPaths(module, reference)))].sort();
}

function toEntryPoint(path: string, isInCopy: boolean): { in: string; out: string } {
  const suffix = isInCopy || COPIED_COMMANDS.includes(path) ? COPY_SUFFIX : "";
  return { in: path + suffix, out: toBundledName(path, isInCopy).slice(0, -".js".length) };
}

/** The bundle is flat, so a relative URL is right in whichever chunk it stands. */
function toBundledName(path: string, isInCopy = false): string {
  const name = relative(root, path).replace(/[\\/]/g, "-").replace(/\.ts$/, ".js");
  return isInCopy && isModule(path) ? `copy-${name}` : name;
}

/** Loads the modules of the project, and keeps the imports of the copy within it. */
function createSourcesPlugin(entries: ReadonlySet<string>): Plugin {
  return {
    name: "sources",
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /\.ts$/ }, ({ path, resolveDir, pluginData }) => {
        const module = resolve(resolveDir, path);
        return pluginData?.isInCopy && !SHARED_MODULES.has(module) ? { path: module, suffix: COPY_SUFFIX } : undefined;
      });
      onLoad({ filter: /\.ts$/, namespace: "file" }, ({ path, suffix }) => {
        const isInCopy = suffix === COPY_SUFFIX;
        return { loader: "ts", contents: rewriteModule(path, isInCopy, entries.has(path)), pluginData: { isInCopy } };
      });
    },
  };
}

/** Returns a module with the names that other files have in the bundle, and with the imports that form one chunk. */
function rewriteModule(module: string, isInCopy: boolean, isEntry: boolean): string {
  const chunk = isInCopy ? SUB_MODULES : PUB_MODULES;
  const roots = isInCopy ? [SUB_COMMAND] : PUB_ROOTS;
  const imports = isEntry && !chunk.has(module) ? roots.map((path) => `import ${JSON.stringify(path)};`) : [];
  const source = Deno.readTextFileSync(module).replace(REFERENCES.url, (path) => {
    return `./${toBundledName(resolve(dirname(module), path), isInCopy)}${path.endsWith("/") ? "/" : ""}`;
  }).replace(REFERENCES.dynamic, (call, path) => {
    // esbuild would make the module an entry point, and split the chunk.
    if (!chunk.has(resolve(dirname(module), path))) return call;
    const name = `loadedModule${imports.length}`;
    imports.push(`import * as ${name} from "${path}";`);
    return `Promise.resolve(${name})`;
  });
  // At the end, the imports move no line of the source map.
  return source + imports.join("");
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
