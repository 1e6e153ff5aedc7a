/**
 * The package keeps the rules by which JSR's server refuses one. `deno publish --dry-run` checks only some of them.
 * `tests/docs/exports_test.ts` generates the documentation, as the server does.
 */
import assert from "node:assert/strict";
import { ts } from "ts-morph";
import project from "../../../deno.json" with { type: "json" };
import { ROOT } from "../../../tools/release/program.ts";
import { publishedFiles } from "../consumer/published.ts";

/** A module in the output of `deno info --json`. */
interface Module {
  readonly specifier: string;
  readonly error?: string;
  readonly dependencies?: readonly { readonly specifier: string }[];
}

const files = publishedFiles();
const modules = listReachedModules();

/** Lists the modules that the exports import, also lazily or for types. The server parses no other file. */
function listReachedModules(): Module[] {
  const imports = Object.values(project.exports).map((path) => `import "${new URL(path, ROOT)}";`);
  const args = ["info", "--json", `data:text/javascript,${encodeURIComponent(imports.join(""))}`];
  const { stdout } = new Deno.Command(Deno.execPath(), { args, cwd: ROOT, stderr: "inherit" }).outputSync();
  const graph: { modules: Module[] } = JSON.parse(new TextDecoder().decode(stdout));
  return graph.modules.filter(({ specifier }) => specifier.startsWith("file:"));
}

function getPath({ specifier }: Module): string {
  return specifier.slice(ROOT.href.length);
}

/** The limits of length leave room for `_dist/` and `.d.ts.map`, which JSR adds in its tarball for npm. */
function isAllowedPath(path: string): boolean {
  const isAllowedName = (name: string) =>
    /^[\w$()+.@[\]{}~-]{1,90}$/.test(name) && !/\.$|^(aux|con|nul|prn|(com|lpt)[1-9])(\.[^.]*)?$/i.test(name);
  return path.length <= 140 && !/^(_dist|\.git)(\/|$)/i.test(path) && path.split("/").every(isAllowedName);
}

function isAllowedSpecifier(specifier: string): boolean {
  const imports: Readonly<Record<string, string>> = project.imports;
  // Publishing replaces the names of deno.json. A package of npm needs a range of versions, other than `*`.
  return /^(\.\.?\/|node:|bun:|npm:(@[^/]+\/)?[^/@]+@[~^]?\d)/.test(imports[specifier] ?? specifier);
}

/** Whether a node changes global types, is CommonJS, or imports with other attributes than those of JSON. */
function isRefusedNode(node: ts.Node): boolean {
  if (ts.isModuleDeclaration(node)) return ts.isStringLiteral(node.name) || node.name.text === "global";
  if (ts.isExportAssignment(node)) return node.isExportEquals === true;
  if (ts.isImportAttributes(node)) return node.getText() !== 'with { type: "json" }';
  if (ts.isCallExpression(node) && node.expression.kind === ts.SyntaxKind.ImportKeyword) {
    return node.arguments.slice(1).some((options) => options.getText() !== '{ with: { type: "json" } }');
  }
  return ts.isNamespaceExportDeclaration(node) || ts.isExternalModuleReference(node);
}

/** Returns the first line of each part of a module that JSR refuses. */
function findRefusedSyntax(text: string): string[] {
  const found: string[] = Array.from(text.match(/^\/\/\/\s*<reference\s+(no-default-)?lib\b.*/gm) ?? []);
  const visit = (node: ts.Node): void => {
    if (isRefusedNode(node)) found.push(node.getText().split("\n")[0]);
    node.forEachChild(visit);
  };
  visit(ts.createSourceFile("module.ts", text, ts.ScriptTarget.Latest, true));
  return found;
}

Deno.test("the checks find paths, specifiers and syntax that JSR refuses", () => {
  const paths = ["a b.ts", "é.ts", "a:b", "lib/Aux.ts", "com1/a.ts", "a./b", "_dist/a.ts", ".git/a", "a".repeat(96)];
  assert.deepEqual([...paths, `${"a/".repeat(77)}a`].filter(isAllowedPath), []);
  assert.deepEqual(["npm:ws", "npm:ws@*", "npm:@a/b/c", "https://a.test/b.ts", "fs"].filter(isAllowedSpecifier), []);
  for (
    const text of [
      "declare global {}",
      'declare module "a" {}',
      "export as namespace a;",
      "export = 1;",
      'import a = require("a");',
      'import a from "./a.json" assert { type: "json" };',
      'export { default } from "./a.txt" with { type: "text" };',
      'await import("./a.png", { with: { type: "bytes" } });',
      '/// <reference lib="dom" />',
      '/// <reference no-default-lib="true" />',
    ]
  ) assert.equal(findRefusedSyntax(text).length, 1, text);
});

Deno.test("JSR accepts the paths of the package, which differ in more than case", () => {
  assert.deepEqual(files.filter((path) => !isAllowedPath(path)), []);
  assert.equal(new Set(files.map((path) => path.toLowerCase())).size, files.length);
});

Deno.test("the package has only regular files, of 20 MiB at most together", () => {
  const getInfo = (path: string) => Deno.lstatSync(new URL(path, ROOT));
  assert.deepEqual(files.filter((path) => !getInfo(path).isFile), []);
  const bytes = files.reduce((sum, path) => sum + getInfo(path).size, 0);
  assert(bytes <= 20 * 1024 * 1024, `${bytes} bytes`);
});

Deno.test("JSR accepts the name, the license and the exports of deno.json", () => {
  assert(files.includes("deno.json"));
  assert.match(project.name, /^@[a-z][a-z\d]{1,19}\/[a-z][a-z\d]{1,19}$/);
  // JSR takes only the identifiers of SPDX.
  assert.equal(project.license, "MIT");
  for (const [name, path] of Object.entries(project.exports)) {
    assert.match(name, /^\.(\/[\w-]+)*$/);
    assert.match(path, /^\.\/.+\.ts$/);
    assert(modules.map(getPath).includes(path.slice(2)), path);
  }
});

Deno.test("each module that the exports reach is in the package, and is an ES module or JSON", () => {
  assert.deepEqual(modules.flatMap(({ error }) => error ?? []), []);
  assert.deepEqual(modules.map(getPath).filter((path) => !files.includes(path) || !/\.(ts|js|json)$/.test(path)), []);
});

Deno.test("JSR accepts the imports and the syntax of each module that the exports reach", () => {
  const faults = modules.flatMap((module) => {
    const specifiers = (module.dependencies ?? []).map(({ specifier }) => specifier);
    return [
      ...specifiers.filter((specifier) => !isAllowedSpecifier(specifier)),
      ...findRefusedSyntax(Deno.readTextFileSync(new URL(module.specifier))),
    ].map((fault) => `${getPath(module)}: ${fault}`);
  });
  assert.deepEqual(faults, []);
});
