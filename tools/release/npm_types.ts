/**
 * Writes the types of an npm package. They have only the declarations that its exports reach, since the internal
 * declarations beside those name `Deno` and packages that a user does not install.
 *
 * @module
 */
import { globSync } from "node:fs";
import { posix } from "node:path";
import { Node, Project, type SourceFile, type Symbol as CompilerSymbol, SyntaxKind } from "ts-morph";
import { ROOT } from "./program.ts";

/** The extension in an import of another module. */
const IMPORTED_EXTENSION = /(?<=(?:from |import\()"\.[^"]+)\.ts(?=")/g;

/** Deno's name for a package: its name on npm, a range of versions, and perhaps a path. */
export const NPM_SPECIFIER = /npm:(@?[^@"]+)@([^"/]+)([^"]*)/;

/** A directive that Deno writes, with a path on this machine. */
const AMD_MODULE = /^\/\/\/ <amd-module .*\n/m;

/** Vite's template lacks `Symbol.dispose`. */
const PREAMBLE = '/// <reference lib="esnext.disposable" />';

/**
 * Returns the files of types, by their paths.
 *
 * @param entries the paths of the exported modules
 * @throws {Error} If Deno fails.
 */
export async function emitDeclarations(entries: readonly string[]): Promise<Map<string, string>> {
  const reached = findReachedNodes(await loadDeclarations(entries));
  const files = new Set(reached.values().map((node) => node.getSourceFile()));
  return new Map(files.values().map((file) => [posix.relative("/", file.getFilePath()), print(file, reached)]));
}

/**
 * Returns the declarations of some modules, without the members that have the tag `@ignore`. The root of the project is
 * `/` in their paths.
 *
 * @throws {Error} If Deno fails.
 */
export async function loadDeclarations(entries: readonly string[]): Promise<SourceFile[]> {
  const directory = await Deno.makeTempDir({ prefix: "ollie-types-" });
  try {
    const { success, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["transpile", "--quiet", "--declaration", "--outdir", directory, ...entries],
      cwd: ROOT,
      stdin: "null",
    }).output();
    if (!success) throw new Error(`cannot write the types of the package: ${new TextDecoder().decode(stderr)}`);
    const project = new Project({ skipLoadingLibFiles: true, useInMemoryFileSystem: true });
    for (const path of globSync("**/*.d.ts", { cwd: directory })) {
      removeIgnoredMembers(project.createSourceFile(`/${path}`, Deno.readTextFileSync(`${directory}/${path}`)));
    }
    return entries.map((path) => project.getSourceFileOrThrow(posix.join("/", path.replace(/ts$/, "d.ts"))));
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

function removeIgnoredMembers(file: SourceFile): void {
  for (const member of [...file.getClasses(), ...file.getInterfaces()].flatMap((type) => [...type.getMembers()])) {
    if (member.getLeadingCommentRanges().some((comment) => comment.getText().includes("@ignore"))) member.remove();
  }
}

/**
 * Returns the statements, and the names in imports and exports, that some modules refer to, directly or not.
 *
 * @param isExcluded leaves out a statement, and those that only it refers to
 */
export function findReachedNodes(modules: readonly SourceFile[], isExcluded = (_: Node) => false): Set<Node> {
  const reached = new Set<Node>(modules);
  function addDeclarations(symbol: CompilerSymbol | undefined): void {
    for (const node of symbol?.getDeclarations() ?? []) {
      if (node.getSourceFile().isInNodeModules()) continue;
      const isWhole = Node.isSourceFile(node) || Node.isImportSpecifier(node) || Node.isExportSpecifier(node);
      const statement = isWhole ? node : [node, ...node.getAncestors()].at(-2) ?? node;
      if (!isExcluded(statement)) reached.add(statement);
    }
    if (symbol?.isAlias()) addDeclarations(symbol.getImmediatelyAliasedSymbol());
  }
  for (const node of reached) {
    if (Node.isSourceFile(node)) {
      node.getExportSymbols().forEach(addDeclarations);
      for (const statement of node.getExportDeclarations()) {
        if (!statement.isNamespaceExport()) continue;
        reached.add(statement);
        addDeclarations(statement.getModuleSpecifier()?.getSymbol());
      }
    } else if (!Node.isImportSpecifier(node) && !Node.isExportSpecifier(node)) {
      // Documentation may link to an internal declaration.
      const names = node.getDescendantsOfKind(SyntaxKind.Identifier);
      for (const name of names) if (!name.getFirstAncestor(Node.isJSDoc)) addDeclarations(name.getSymbol());
    }
  }
  return reached;
}

function print(file: SourceFile, reached: ReadonlySet<Node>): string {
  const statements = file.getStatements().flatMap((statement) => {
    const list = statement.getFirstDescendant((node) => Node.isNamedImports(node) || Node.isNamedExports(node));
    if (list === undefined) return reached.has(statement) ? statement.getText({ includeJsDocComments: true }) : [];
    const names = list.forEachChildAsArray().filter((name) => reached.has(name)).map((name) => name.getText());
    return names.length === 0 ? [] : statement.getText().replace(list.getText(), () => `{ ${names.join(", ")} }`);
  });
  // Without an empty export, TypeScript exports each declaration of the file.
  return [PREAMBLE, ...statements, "export {};\n"].join("\n").replace(AMD_MODULE, "")
    .replace(IMPORTED_EXTENSION, ".js").replace(new RegExp(NPM_SPECIFIER, "g"), "$1$3");
}
