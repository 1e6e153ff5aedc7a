/** The rules by which the folders of lib import each other. */
import assert from "node:assert/strict";

const ROOT = new URL("../", import.meta.url);

/** Folders that know nothing of events. */
const FOUNDATIONS = ["async", "system", "text"];

function* modulesIn(path: string): Iterable<string> {
  for (const { name, isDirectory } of Deno.readDirSync(new URL(path, ROOT))) {
    // In the root, only lib is a part of the program.
    if (isDirectory && (path !== "" || name === "lib")) yield* modulesIn(`${path}${name}/`);
    else if (/\.[jt]s$/.test(name)) yield `${path}${name}`;
  }
}

/** Finds the modules of the project that a module imports: at its start, for their types alone, or later. */
function importsOf(path: string): string[] {
  const url = new URL(path, ROOT);
  const code = Deno.readTextFileSync(url).replace(/^\s*(\/\/|\/?\*).*$/gm, "");
  const names = code.matchAll(/(?:\bfrom |^import |\bimport\(|\bbeside\(|\bnew URL\()"(\.[^"]+\.[jt]s)"/gm);
  return Array.from(names, ([, name]) => new URL(name, url).href.slice(ROOT.href.length));
}

const IMPORTS: ReadonlyMap<string, readonly string[]> = new Map(
  Array.from(modulesIn(""), (path) => [path, importsOf(path)]),
);

/** Returns the folder of lib that a module is in; `""` for one that is in none. */
function folderOf(path: string): string {
  return /^lib\/([^/]+)\//.exec(path)?.[1] ?? "";
}

/** The folders of the backends in `lib/backends/registry.ts`. */
const BACKENDS = IMPORTS.get("lib/backends/registry.ts")?.filter((path) => path.endsWith("/backend.ts")).map(folderOf)
  .filter((folder) => folder !== "bus") ?? [];

/** Lists the imports that a rule forbids. */
function forbidden(rule: (from: string, to: string) => boolean): string[] {
  return [...IMPORTS].flatMap(([from, imports]) =>
    imports.filter((to) => rule(folderOf(from), folderOf(to))).map((to) => `${from} imports ${to}`)
  );
}

/** Groups the modules that import each other, directly or through others. */
function cycles(): string[][] {
  const reachable = (start: string) => {
    const found = new Set<string>();
    const waiting = [...IMPORTS.get(start) ?? []];
    for (let path; (path = waiting.pop()) !== undefined;) {
      if (found.has(path)) continue;
      found.add(path);
      waiting.push(...IMPORTS.get(path) ?? []);
    }
    return found;
  };
  const reached = new Map(Array.from(IMPORTS.keys(), (path) => [path, reachable(path)]));
  const groups = Array.from(reached, ([path, others]) => [...others].filter((other) => reached.get(other)?.has(path)));
  return [...new Set(groups.filter((group) => group.length > 0).map((group) => group.sort().join(" ")))]
    .map((group) => group.split(" "));
}

Deno.test("the imports are found", () => {
  assert.deepEqual(
    BACKENDS.toSorted(),
    Deno.readDirSync(new URL("lib/", ROOT)).map(({ name }) => name)
      .filter((name) => name !== "bus" && IMPORTS.has(`lib/${name}/backend.ts`)).toArray().sort(),
  );
  assert(IMPORTS.get("lib/backends/open.ts")?.includes("lib/backends/registry.ts"));
  assert(IMPORTS.get("lib/backends/nats/backend.ts")?.includes("lib/backends/nats/nats_bus.ts"));
  for (const [from, imports] of IMPORTS) for (const to of imports) assert(IMPORTS.has(to), `${from} imports ${to}`);
});

Deno.test("no modules import each other", () => {
  assert.deepEqual(cycles(), []);
});

Deno.test("lib/internal/async, lib/system and lib/internal/text import nothing of the other folders", () => {
  assert.deepEqual(forbidden((from, to) => FOUNDATIONS.includes(from) && !FOUNDATIONS.includes(to)), []);
});

Deno.test("lib/bus imports only lib/filter and the folders that know nothing of events", () => {
  const allowed = ["bus", "filter", ...FOUNDATIONS];
  assert.deepEqual(forbidden((from, to) => from === "bus" && !allowed.includes(to)), []);
});

Deno.test("no backend imports another one, or the list of them", () => {
  // Over Iroh, clients speak to the same hub.
  const isOwn = (from: string, to: string) => from === to || (from === "iroh" && to === "hub");
  const found = forbidden((from, to) =>
    BACKENDS.includes(from) && !isOwn(from, to) && (BACKENDS.includes(to) || to === "")
  );
  assert.deepEqual(found, []);
});

Deno.test("only cli.ts imports lib/cli", () => {
  const found = forbidden((from, to) => to === "cli" && from !== "cli");
  assert.deepEqual(found.filter((found) => !found.startsWith("cli.ts ")), []);
});

Deno.test("the worker of a server imports all modules that its backend loads late, since it may read no file later", () => {
  const worker = Deno.readTextFileSync(new URL("lib/cli/sandbox/worker.ts", ROOT));
  // A worker cannot load the native library of Iroh.
  for (const backend of BACKENDS.filter((backend) => backend !== "iroh")) {
    const description = Deno.readTextFileSync(new URL(`lib/${backend}/backend.ts`, ROOT));
    for (const [, name] of description.matchAll(/\bnew URL\("\.\/([^"]+)"/g)) {
      assert(worker.includes(`import("../${backend}/${name}")`), name);
    }
  }
});
