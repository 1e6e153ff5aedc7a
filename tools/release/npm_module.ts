/**
 * Builds the ES modules and the types of the npm packages: `@ollie/ollie`, which npm.ts completes with the command, and
 * `@ollie/client`, which has only `Spoke` and `createPubSub`.
 *
 * Writes dist/ollie-module.tgz and dist/ollie-client.tgz:
 *
 * ```sh
 * deno run --allow-all tools/release/npm_module.ts
 * ```
 *
 * @module
 */
import { posix, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin, stop } from "esbuild";
import project from "../../deno.json" with { type: "json" };
import { PACKAGE_METADATA } from "./about.ts";
import { type ArchivedFile, packNpmPackage } from "./archive.ts";
import { BROWSER_TARGETS, POLYFILLS_PATH } from "./browsers.ts";
import { emitDeclarations, NPM_SPECIFIER } from "./npm_types.ts";
import { ROOT } from "./program.ts";

/** A package of modules. */
export interface ModulePackage {
  readonly name: string;
  readonly description: string;
  /** The path of the package's README. */
  readonly readme: string;
  /** The paths of the package's modules, by the names under which it exports them. */
  readonly exports: Readonly<Record<string, string>>;
  /** The names that only JSR exports. Their import throws an error that says so. */
  readonly denoExports: readonly string[];
}

/** The content of a package. */
export interface BuiltPackage {
  readonly manifest: Record<string, unknown>;
  readonly files: ArchivedFile[];
}

const DENO_EXPORTS = ["./ninep", "./redis", "./iroh", "./mqtt", "./ntfy"];

/** The versions of Node that the packages run on. */
const NODE_VERSIONS = ">=26";

/** `@ollie/ollie`. */
export const LIBRARY: ModulePackage = {
  name: PACKAGE_METADATA.name,
  description: PACKAGE_METADATA.description,
  readme: "README.md",
  exports: Object.fromEntries(Object.entries(project.exports).filter(([name]) => !DENO_EXPORTS.includes(name))),
  denoExports: DENO_EXPORTS,
};

/** `@ollie/client`. */
export const CLIENT: ModulePackage = {
  name: `${PACKAGE_METADATA.name.split("/")[0]}/client`,
  description: "Typed client of an Ollie hub, for browsers, Node and Bun",
  readme: "tools/release/npm/client.md",
  exports: { ".": project.exports["./spoke"], "./pubsub": project.exports["./pubsub"] },
  denoExports: [],
};

/** The name of the client's file in a release. */
export const CLIENT_FILE = "ollie-client.tgz";

/**
 * Only the conformance suite and NATS need these packages, so their users install them. They have no range of versions,
 * since npm would refuse Ollie in each project that uses another version for its own purposes.
 */
const OPTIONAL_PEERS = ["fast-check", "@nats-io/nats-core", "@nats-io/jetstream"];

/** Bun replaces a package named `ws` with a module of its own, which lacks the frame encoder. */
const WS_ALIAS = "ollie-ws";

const root = fileURLToPath(ROOT);

/**
 * Builds the content of a package.
 *
 * @param options `repository` is the URL of the project's repository. Without `types`, the build is ten times as fast
 * @throws {Error} If esbuild or Deno fails.
 */
export async function buildModules(
  source: ModulePackage,
  { repository, types = true }: { readonly repository?: string; readonly types?: boolean } = {},
): Promise<BuiltPackage> {
  const { name, description, denoExports } = source;
  const [{ files, packages }, declarations] = await Promise.all([
    bundleModules(source),
    types ? emitDeclarations(Object.values(source.exports)) : new Map<string, string>(),
  ]);
  const exports: Record<string, unknown> = {};
  const typesBySubpath: Record<string, string[]> = {};
  for (const [subpath, path] of Object.entries(source.exports)) {
    const types = path.replace(/\.ts$/, ".d.ts");
    exports[subpath] = { types, default: path.replace(/\.ts$/, ".js") };
    typesBySubpath[posix.normalize(subpath)] = [types];
  }
  for (const subpath of denoExports) {
    const path = `deno/${posix.basename(subpath)}.js`;
    const specifier = posix.join(name, subpath);
    const message = `cannot load ${specifier}: it needs Deno; import jsr:${specifier} there, or run npx ${name}`;
    exports[subpath] = `./${path}`;
    files.push(toArchivedFile(path, `throw new Error(${JSON.stringify(message)});\n`));
  }
  // esbuild finds the packages in another order in each run.
  const required = Object.keys(packages).filter((name) => !OPTIONAL_PEERS.includes(name)).sort();
  const dependencies = Object.fromEntries(required.map((name) => [name, packages[name]]));
  const peerNames = OPTIONAL_PEERS.filter((name) => name in packages);
  const peers = peerNames.length === 0 ? {} : {
    peerDependencies: Object.fromEntries(peerNames.map((name) => [name, "*"])),
    peerDependenciesMeta: Object.fromEntries(peerNames.map((name) => [name, { optional: true }])),
  };
  return {
    manifest: {
      name,
      version: PACKAGE_METADATA.version,
      description,
      license: PACKAGE_METADATA.license,
      repository,
      type: "module",
      engines: { node: NODE_VERSIONS },
      // TypeScript 5 ignores `exports` in a project with "module": "commonjs".
      types: typesBySubpath["."][0],
      typesVersions: { "*": typesBySubpath },
      exports: { ...exports, "./package.json": "./package.json" },
      dependencies,
      ...peers,
    },
    files: [
      toArchivedFile("LICENSE", await Deno.readTextFile(new URL("LICENSE", ROOT))),
      toArchivedFile("README.md", await Deno.readTextFile(new URL(source.readme, ROOT))),
      ...files,
      ...Array.from(declarations, ([path, text]) => toArchivedFile(path, text)),
    ],
  };
}

/** Builds a package as {@linkcode buildModules} does, and returns it for `npm install` or `npm publish`. */
export async function packModules(...args: Parameters<typeof buildModules>): Promise<Uint8Array> {
  const { manifest, files } = await buildModules(...args);
  return await packNpmPackage(manifest, files);
}

/** Bundles the exports. They share chunks, so that an error has one class in all. Packages stay dependencies. */
async function bundleModules(source: ModulePackage) {
  const packages: Record<string, string> = {};
  const sources: Plugin = {
    name: "sources",
    setup({ onResolve, onLoad }) {
      // A client has a use for `ws` only in Deno, and uses Deno's WebSocket without it.
      if (source === CLIENT) {
        onLoad({ filter: /ws_loader\.ts$/ }, () => ({ contents: "export async function loadWs() {}" }));
      }
      onLoad({ filter: /backends\/nats\/mod\.ts$/ }, () => ({
        contents: 'import "./tools/release/npm/nats.js";',
        resolveDir: root,
      }));
      onResolve({ filter: /^npm:/ }, ({ path }) => {
        const [, name, range, subpath] = NPM_SPECIFIER.exec(path) ?? [];
        const [alias, version] = name === "ws" ? [WS_ALIAS, path] : [name, range];
        packages[alias] = version;
        return { path: alias + subpath, external: true };
      });
    },
  };
  // An older Node would fail later, with an error that names only a missing function.
  const runtimeCheck = `if (globalThis.process?.versions?.node && !Map.prototype.getOrInsert) {
  throw new Error("cannot load ${source.name}: this runtime is too old; use Node 26 or later");
}`;
  const { outputFiles } = await build({
    entryPoints: Object.values(source.exports),
    absWorkingDir: root,
    outbase: ".",
    outdir: ".",
    chunkNames: "chunks/[name]-[hash]",
    write: false,
    bundle: true,
    splitting: true,
    format: "esm",
    target: BROWSER_TARGETS,
    external: ["node:*", "bun:*"],
    inject: [POLYFILLS_PATH],
    banner: { js: runtimeCheck },
    logLevel: "warning",
    plugins: [sources],
  }).finally(stop);
  return { files: outputFiles.map(({ path, text }) => toArchivedFile(relative(root, path), text)), packages };
}

function toArchivedFile(path: string, text: string): ArchivedFile {
  return { path, content: new TextEncoder().encode(text), executable: false };
}

if (import.meta.main) {
  await Deno.mkdir("dist", { recursive: true });
  await Deno.writeFile("dist/ollie-module.tgz", await packModules(LIBRARY));
  await Deno.writeFile(`dist/${CLIENT_FILE}`, await packModules(CLIENT));
}
