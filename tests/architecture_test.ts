/** The rules by which the folders of lib import each other. */
import assert from "node:assert/strict";

const ROOT = new URL("../", import.meta.url);

/** The parts of lib, from the bottom up. A part imports only those of earlier layers. */
const LAYERS = [
  ["runtime"],
  ["async", "encoding", "errors", "time"],
  ["files", "network", "filter"],
  ["event"],
  ["work"],
  ["bus"],
  ["auth", "store", "link", "hub/protocol", "ninep/protocol"],
  [
    "backends/directory",
    "backends/hub",
    "backends/memory",
    "backends/nats",
    "backends/ninep",
    "backends/redis",
    "backends/sqlite",
  ],
  ["server", "spoke"],
  ["http"],
  ["hub", "ninep", "mqtt", "ntfy"],
  ["iroh", "pubsub", "conformance"],
  ["backends"],
  ["cli"],
];

function* modulesIn(path: string): Iterable<string> {
  for (const { name, isDirectory } of Deno.readDirSync(new URL(path, ROOT))) {
    // In the root, only lib is a part of the program.
    if (isDirectory && (path !== "" || name === "lib")) yield* modulesIn(`${path}${name}/`);
    else if (/\.[jt]sx?$/.test(name)) yield `${path}${name}`;
  }
}

/** Reads a module without its comments. */
function readCode(path: string): string {
  return Deno.readTextFileSync(new URL(path, ROOT)).replace(/^\s*(\/\/|\/?\*).*$/gm, "");
}

/** Finds the modules of the project that a module imports: at its start, for their types alone, or later. */
function importsOf(path: string): string[] {
  const url = new URL(path, ROOT);
  const names = readCode(path).matchAll(
    /(?:\bfrom |^import |\bimport\(|\bresolveModule\(|\bnew URL\()"(\.[^"]+\.[jt]sx?)"/gm,
  );
  return Array.from(names, ([, name]) => new URL(name, url).href.slice(ROOT.href.length));
}

const IMPORTS: ReadonlyMap<string, readonly string[]> = new Map(
  Array.from(modulesIn(""), (path) => [path, importsOf(path)]),
);

/** Returns the part of lib that a module is in. */
function partOf(path: string): string {
  return /^lib\/((?:hub|ninep)\/protocol|(?:backends\/)?[^/]+)\//.exec(path)?.[1] ?? path;
}

function layerOf(path: string): number {
  return LAYERS.findIndex((parts) => parts.includes(partOf(path)));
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

Deno.test("only mod.ts and cli.ts are outside the layers", () => {
  assert.deepEqual([...IMPORTS.keys()].filter((path) => layerOf(path) < 0).sort(), ["cli.ts", "mod.ts"]);
});

Deno.test("each module that is loaded late exists", () => {
  assert(IMPORTS.get("lib/backends/nats/backend.ts")?.includes("lib/backends/nats/nats_bus.ts"));
  for (const [from, imports] of IMPORTS) for (const to of imports) assert(IMPORTS.has(to), `${from} imports ${to}`);
});

Deno.test("no modules import each other", () => {
  assert.deepEqual(cycles(), []);
});

Deno.test("the parts of lib import only from earlier layers", () => {
  for (const [from, imports] of IMPORTS) {
    if (!from.startsWith("lib/")) continue;
    const others = imports.filter((to) => partOf(to) !== partOf(from));
    assert.deepEqual(others.filter((to) => layerOf(to) < 0 || layerOf(to) >= layerOf(from)), [], from);
  }
});

Deno.test("one module creates the files of a bus and of a cursor", () => {
  const creates =
    /\bDeno\.(?:mkdir|create|write\w*File|copyFile|makeTemp|link|symlink|chmod|chown)|\bcreate(?:New)?: true/;
  const modules = [...IMPORTS.keys()].filter((path) =>
    /^lib\/(?:backends\/(?:directory|sqlite)|store|bus|work|files)\//.test(path)
  );
  const found = modules.filter((path) => creates.test(readCode(path)));
  assert.deepEqual(found, ["lib/platform/files/writer.ts"]);
});

Deno.test("a server takes the message of a bus's error only for its log", () => {
  const isServer = /^lib\/(hub\/(session|routes|delivery)|ninep\/(tree|protocol)|mqtt|ntfy|server|http)\//;
  const takesMessage =
    /errorMessage\(error\)|instanceof (Bus|RefusedEvent|UnreadableEvent|Gap|SlowConsumer)Error\b[^:]*error\.message/;
  const isAllowed = /\b(log|report|warn)\b/;
  // The errors of these decoders are about the client's own input.
  const decoders = [
    "lib/servers/hub/routes/cloud_event.ts",
    "lib/protocols/mqtt/codec.ts",
    "lib/servers/http/event_message.ts",
  ];
  const found = [...IMPORTS.keys()].filter((path) => isServer.test(path) && !decoders.includes(path)).flatMap((path) =>
    readCode(path).split("\n").filter((line) => takesMessage.test(line) && !isAllowed.test(line))
      .map((line) => `${path}: ${line.trim()}`)
  );
  assert.deepEqual(found, [], "send formatPublicError(error) to a client");
});
