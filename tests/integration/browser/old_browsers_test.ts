/// <reference lib="dom" />
/** The client and the dashboard use only APIs that the oldest supported browsers have, or that a polyfill adds. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { type Identifier, Node, Project, SyntaxKind, ts } from "ts-morph";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { bundle, bundleDashboard } from "../../../tools/release/browser_bundle.ts";
import { CLIENT_ENTRY, OLDEST_BROWSERS } from "../../../tools/release/browsers.ts";
import { CLIENT } from "../../../tools/release/npm_module.ts";
import { ROOT } from "../../../tools/release/program.ts";
import { connected, startBrowser, Tabs } from "./browser.ts";
import { tailIs } from "./page_parts.ts";
import { RECENT_APIS, removeRecentApis } from "./recent_apis.ts";

/** The APIs of `tools/release/polyfills.js`. */
const POLYFILLED = [
  "Promise.withResolvers",
  "String.isWellFormed",
  "String.toWellFormed",
  "Symbol.asyncDispose",
  "Symbol.dispose",
];

/** Uses that first check whether the browser has the API. */
const GUARDED = ["lib/dashboard/events/detail.tsx: JSON.isRawJSON"];

const project = new Project({
  compilerOptions: {
    target: ts.ScriptTarget.ESNext,
    moduleResolution: ts.ModuleResolutionKind.Bundler,
    jsx: ts.JsxEmit.Preserve,
    paths: Object.fromEntries(["@preact/signals", "@preact/signals-core"].map((name) => {
      return [name, [fileURLToPath(new URL("..", import.meta.resolve(name)))]];
    })),
  },
});

/** Returns the names that MDN may have for an identifier. Only its type shows whether `map` is that of an iterator. */
function resolveApiNames(identifier: Identifier): string[] {
  const name = identifier.getText();
  const parent = identifier.getParent();
  const symbol = Node.isBindingElement(parent)
    ? parent.getParent().getType().getProperty(name)
    : identifier.getSymbol();
  return (symbol?.getDeclarations() ?? []).flatMap((declaration) => {
    const isGlobal = declaration.getSourceFile().isDeclarationFile() ||
      declaration.getFirstAncestorByKind(SyntaxKind.ModuleDeclaration)?.getName() === "global";
    if (!isGlobal) return [];
    const owner = declaration.getFirstAncestor(Node.hasName)?.getSymbol()?.getName() ?? "__global";
    if (owner === "__global") return [name, `Window.${name}`];
    const receiver = Node.isPropertyAccessExpression(parent) ? parent.getExpression().getType() : undefined;
    // The receiver names the class of a mixin: `bytes` of a `Response` is declared in `Body`.
    return [owner, receiver?.getNonNullableType().getSymbol()?.getName() ?? owner].map((type) =>
      `${type.replace(/^Readonly|Constructor$|(?<=Iterator)Object$/, "")}.${name}`
    );
  });
}

/** Lists the recent APIs in a source file. It skips names that are absent from `code`, the file's part of a bundle. */
function findRecentApis(file: Node, code: string): string[] {
  const words = new Set(code.match(/\w+/g));
  const names = file.getDescendantsOfKind(SyntaxKind.Identifier)
    .filter((identifier) => words.has(identifier.getText()) && !Node.isTypeReference(identifier.getParent()))
    .flatMap(resolveApiNames);
  return [...new Set(names).intersection(RECENT_APIS)];
}

Deno.test("the search for recent APIs finds globals, static members and methods", () => {
  const code = `new DisposableStack(); URL.canParse(""); const { any } = AbortSignal; Object.groupBy([], String);
    new Map().values().map(String); [1].filter(Boolean); new Uint8Array().toBase64(); new Response().bytes();`;
  assert.deepEqual(findRecentApis(project.createSourceFile("example.ts", code), code), [
    "DisposableStack",
    "URL.canParse",
    "AbortSignal.any",
    "Object.groupBy",
    "Iterator.map",
    "Uint8Array.toBase64",
    "Response.bytes",
  ]);
});

Deno.test("no bundle for browsers uses a recent API without a polyfill or a guard", async () => {
  let bundles = await bundleDashboard("page.tsx");
  for (const entry of new Set([CLIENT_ENTRY, ...Object.values(CLIENT.exports)])) {
    bundles += await bundle(entry, "--external:npm:*");
  }
  // esbuild writes the path of each module before its code.
  const parts = Map.groupBy(
    bundles.split(/^\/\/ /m).filter((part) => part.startsWith("lib/")),
    (part) => part.split("\n")[0],
  );
  assert(parts.has("lib/dashboard/page.tsx"));
  const modules = Array.from(parts, ([path, code]) => {
    return { path, code: code.join(), file: project.addSourceFileAtPath(fileURLToPath(new URL(path, ROOT))) };
  });
  const uses = modules.flatMap(({ path, code, file }) =>
    findRecentApis(file, code).filter((api) => !POLYFILLED.includes(api)).map((api) => `${path}: ${api}`)
  );
  assert.deepEqual(uses.filter((use) => !GUARDED.includes(use)), []);
});

Deno.test("/spoke.js works in a browser without the recent APIs", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  await using browser = await startBrowser();
  const page = await browser.newPage();
  await removeRecentApis(page);
  await page.goto(`${hub.url}/healthz`);
  assert.equal(await page.evaluate("typeof Promise.withResolvers"), "undefined");
  const received = await page.evaluate(`import("/spoke.js").then(async ({ Spoke }) => {
    const spoke = new Spoke("ws://" + location.host);
    const event = new Promise((resolve) => spoke.addEventListener("color", resolve));
    await spoke.publish("color", "red");
    const { detail } = await event;
    await spoke[Symbol.for("Symbol.asyncDispose")]();
    return detail;
  })`);
  assert.equal(received, "red");
  const checkTexts = () =>
    ["", "a😀", "\ud83d", "\ude00\ud83d😀"].map((text) => [text.isWellFormed(), text.toWellFormed()]);
  assert.deepEqual(await page.evaluate(checkTexts), checkTexts());
});

Deno.test("the dashboard works in a browser without the recent APIs", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  await using browser = await startBrowser();
  await using tabs = await Tabs.of(browser, hub.url);
  const page = await tabs.openConnected();
  await removeRecentApis(page);
  await page.reload();
  await connected(page);
  await page.locator("#publish-topic").fill("color");
  await page.locator("#publish-payload").fill("red");
  await page.locator("#publish-button").click();
  await tailIs(page, ["color red"]);
});

Deno.test("the docs name the oldest browsers", () => {
  for (const path of ["docs/browser.md", "tools/release/npm/client.md"]) {
    const text = Deno.readTextFileSync(new URL(path, ROOT));
    for (const browser of Object.entries(OLDEST_BROWSERS)) assert.match(text, new RegExp(browser.join("\\s"), "i"));
  }
});
