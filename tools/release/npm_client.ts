/**
 * Builds the npm package `@ollie/client`: `Spoke` and `createPubSub` as ES modules with types, without the executable.
 *
 * ```sh
 * deno run --allow-all tools/release/npm_client.ts   # writes dist/ollie-client.tgz
 * ```
 *
 * @module
 */
import { posix, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin, stop } from "esbuild";
import { PACKAGE_METADATA } from "./about.ts";
import { type ArchivedFile, packNpmPackage } from "./archive.ts";
import { BROWSER_TARGETS, POLYFILLS_PATH } from "./browsers.ts";
import { ROOT } from "./program.ts";

/** The name of the package. */
const CLIENT_NAME = `${PACKAGE_METADATA.name.split("/")[0]}/client`;

/** The name of its file in a release. */
export const CLIENT_FILE = "ollie-client.tgz";

/** The modules, by the names under which the package exports them. */
export const EXPORTS = { ".": "lib/spoke/mod.ts", "./pubsub": "lib/spoke/pubsub/mod.ts" };

/** Deno's name for a package: its name on npm, and a range of versions. */
const NPM_SPECIFIER = /npm:(@?[^@"]+)@([^"]+)/;

/** An import of another module in a file of types. */
const RELATIVE_IMPORT = /(?<=(?:from |import\()")(\.[^"]+)\.ts(?=")/g;

/** Runs first in each module. An older Node would fail later, with an error that names only a missing global. */
const RUNTIME_CHECK = `if (!Promise.withResolvers && !globalThis.WebSocket) {
  throw new Error("cannot load ${CLIENT_NAME}: this runtime is too old; use Node 22 or later");
}`;

const root = fileURLToPath(ROOT);

/**
 * Builds the package.
 *
 * @param repository the URL of the project's repository
 * @returns the package for `npm publish`
 * @throws {Error} If esbuild or Deno fails.
 */
export async function buildClientPackage(repository?: string): Promise<Uint8Array> {
  const [{ files, dependencies }, types] = await Promise.all([bundleModules(), emitDeclarations()]);
  const exports = Object.entries(EXPORTS).map(([name, path]) => {
    return [name, { types: `./${path.replace(/\.ts$/, ".d.ts")}`, default: `./${path.replace(/\.ts$/, ".js")}` }];
  });
  return await packNpmPackage({
    name: CLIENT_NAME,
    version: PACKAGE_METADATA.version,
    description: "Typed client of an Ollie hub, for browsers, Node and Bun",
    license: PACKAGE_METADATA.license,
    repository,
    type: "module",
    engines: { node: ">=22" },
    exports: Object.fromEntries(exports),
    dependencies,
  }, [
    toArchivedFile("LICENSE", await Deno.readTextFile(new URL("LICENSE", ROOT))),
    toArchivedFile("README.md", await Deno.readTextFile(new URL("tools/release/npm/client.md", ROOT))),
    ...files,
    ...types,
  ]);
}

/** Bundles the exports. They share a chunk, so that an error has one class in both. Packages stay dependencies. */
async function bundleModules(): Promise<{ files: ArchivedFile[]; dependencies: Record<string, string> }> {
  const dependencies: Record<string, string> = {};
  const packages: Plugin = {
    name: "packages",
    setup({ onResolve, onLoad }) {
      // Only Deno has a use for `ws`, and uses its own WebSocket without it.
      onLoad({ filter: /ws_loader\.ts$/ }, () => ({ contents: "export async function loadWs() {}" }));
      onResolve({ filter: /^npm:/ }, ({ path }) => {
        const [, name, range] = NPM_SPECIFIER.exec(path) ?? [];
        dependencies[name] = range;
        return { path: name, external: true };
      });
    },
  };
  const { outputFiles } = await build({
    entryPoints: Object.values(EXPORTS),
    absWorkingDir: root,
    outbase: "lib",
    outdir: "lib",
    write: false,
    bundle: true,
    splitting: true,
    format: "esm",
    target: BROWSER_TARGETS,
    inject: [POLYFILLS_PATH],
    banner: { js: RUNTIME_CHECK },
    logLevel: "warning",
    plugins: [packages],
  }).finally(stop);
  return { files: outputFiles.map(({ path, text }) => toArchivedFile(relative(root, path), text)), dependencies };
}

/** Returns the types of the exports, and of the modules that those refer to. */
async function emitDeclarations(): Promise<ArchivedFile[]> {
  const directory = await Deno.makeTempDir({ prefix: "ollie-types-" });
  try {
    const { success, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["transpile", "--quiet", "--declaration", "--outdir", directory, ...Object.values(EXPORTS)],
      cwd: ROOT,
      stdin: "null",
    }).output();
    if (!success) throw new Error(`cannot write the types of the client: ${new TextDecoder().decode(stderr)}`);
    const files = [];
    const needed = new Set(Object.values(EXPORTS).map((path) => path.replace(/\.ts$/, "")));
    for (const path of needed) {
      const text = await Deno.readTextFile(`${directory}/${path}.d.ts`);
      for (const [, specifier] of text.matchAll(RELATIVE_IMPORT)) {
        needed.add(posix.join(posix.dirname(path), specifier));
      }
      files.push(toArchivedFile(`${path}.d.ts`, adaptTypesForNpm(text)));
    }
    return files;
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

/** Adapts types that Deno wrote. Its `amd-module` is a path on this machine. Vite's template lacks `Symbol.dispose`. */
function adaptTypesForNpm(types: string): string {
  const text = types.replace(/^\/\/\/ <amd-module .*\n/m, "").replace(RELATIVE_IMPORT, "$1.js");
  return `/// <reference lib="esnext.disposable" />\n${text.replace(new RegExp(NPM_SPECIFIER, "g"), "$1")}`;
}

function toArchivedFile(path: string, text: string): ArchivedFile {
  return { path, content: new TextEncoder().encode(text), executable: false };
}

if (import.meta.main) {
  await Deno.mkdir("dist", { recursive: true });
  await Deno.writeFile(`dist/${CLIENT_FILE}`, await buildClientPackage());
}
