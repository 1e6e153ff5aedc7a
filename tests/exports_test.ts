/** Each module that the package exports loads only the modules that it needs. */
import assert from "node:assert/strict";
import { VERSION } from "../lib/platform/runtime/version.ts";

const ROOT = new URL("../", import.meta.url);

/** The folders in lib/ that every module may load. None of them is a backend or an interface. */
const SHARED = ["platform", "core", "protocols", "backends/store", "servers/auth", "servers/http", "servers/shared"];

/** A module, as `deno info --json` reports it. */
interface ModuleInfo {
  readonly specifier: string;
  readonly dependencies?: readonly {
    /** Missing if only types are imported. */
    readonly code?: { readonly specifier: string };
    readonly isDynamic?: boolean;
  }[];
}

/** Returns the static imports of each module that some entry points reach, by their paths in the project. */
function findImports(entries: readonly string[]): ReadonlyMap<string, readonly string[]> {
  const source = entries.map((entry) => `import "${new URL(entry, ROOT)}";`).join("");
  const args = ["info", "--json", `data:text/javascript;base64,${btoa(source)}`];
  const { stdout } = new Deno.Command(Deno.execPath(), { args, cwd: ROOT }).outputSync();
  const { modules }: { modules: ModuleInfo[] } = JSON.parse(new TextDecoder().decode(stdout));
  return new Map(modules.map(({ specifier, dependencies = [] }) => [
    toPath(specifier),
    dependencies.flatMap(({ code, isDynamic }) => code === undefined || isDynamic ? [] : [toPath(code.specifier)]),
  ]));
}

function toPath(specifier: string): string {
  return specifier.startsWith(ROOT.href) ? specifier.slice(ROOT.href.length) : specifier;
}

/** Returns all modules that are loaded with an entry point. */
function loadedWith(entry: string, imports: ReadonlyMap<string, readonly string[]>): ReadonlySet<string> {
  const loaded = new Set([entry]);
  for (const path of loaded) imports.get(path)?.forEach((imported) => loaded.add(imported));
  return loaded;
}

/** Returns the folder in lib/ that a module is in; `undefined` for those beside the folders. */
function findFolder(path: string): string | undefined {
  return /^lib\/((?:(?:backends|servers)\/)?[^/]+)\//.exec(path)?.[1];
}

const { exports, version }: { exports: Readonly<Record<string, string>>; version: string } = JSON.parse(
  Deno.readTextFileSync(new URL("deno.json", ROOT)),
);
const imports = findImports(Object.values(exports));

for (const [name, file] of Object.entries(exports)) {
  Deno.test(`the export ${name} loads no other backend or interface`, () => {
    const entry = file.slice(2);
    const own = imports.get(entry)?.map(findFolder) ?? assert.fail(`deno info does not list ${entry}`);
    const foreign = [...loadedWith(entry, imports)].filter((path) => {
      // The main module loads the description of each backend, and the backend itself when a bus is opened.
      if (path.endsWith("/backend.ts")) return false;
      const folder = findFolder(path);
      // A spoke and Iroh speak the protocol of a hub.
      const usesHub = ["./spoke", "./iroh"].includes(name) && folder?.endsWith("/hub");
      // The conformance suite also tests a backend through a hub and a 9P server.
      const isTested = name === "./unstable/conformance" && /\/(hub|ninep)$/.test(folder ?? "");
      const isOwn = own.includes(folder) || usesHub || isTested;
      return folder !== undefined && !SHARED.includes(folder) && !isOwn;
    });
    assert.deepEqual(foreign, []);
  });
}

Deno.test("the exports for directories, 9P and browsers load no package", () => {
  const withPackages = Object.entries(exports).filter(([, file]) => {
    const entry = file.slice(2);
    return [...loadedWith(entry, imports)].some((path) => path.startsWith("npm:"));
  });
  assert.deepEqual(withPackages.map(([name]) => name), [
    "./nats",
    "./redis",
    "./iroh",
    "./mqtt",
    "./ntfy",
    "./pubsub",
    "./unstable/conformance",
  ]);
});

Deno.test("the export ./spoke loads no server", () => {
  const loaded = loadedWith("lib/spoke/mod.ts", imports);
  assert.deepEqual(
    [...loaded].filter((path) => path.startsWith("lib/servers/")),
    [],
  );
});

Deno.test("a hub reports the version of the package", () => {
  assert.equal(VERSION, version);
});
