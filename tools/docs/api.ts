/**
 * Lists the stable names and types of the package. `deno task api` writes the listing to `docs/api.txt`, so that a
 * review shows each change of the API.
 *
 * @module
 */
import { Node, ts } from "ts-morph";
import project from "../../deno.json" with { type: "json" };
import { findReachedNodes, loadDeclarations } from "../release/npm_types.ts";

/** Types that stable signatures name, but that are outside semantic versioning themselves. */
const UNSTABLE_TYPES = ["RawBus", "Transport"];

/** Entry points that docs/operations/backup-and-upgrade.md calls experimental. */
const EXPERIMENTAL_ENTRIES = ["./iroh", "./ntfy", "./redis"];

const HEADING = `// The stable API of Ollie: the exports of each entry point, and then all types that they refer to.
// "deno task api" writes this file. ${
  UNSTABLE_TYPES.join(", ")
} and all names of presence are outside semantic versioning.`;

/** Returns the text of `docs/api.txt`. */
export async function formatApiListing(): Promise<string> {
  const entries = Object.entries(project.exports)
    .filter(([name]) => !name.startsWith("./unstable/") && !EXPERIMENTAL_ENTRIES.includes(name));
  const modules = await loadDeclarations(entries.map(([, path]) => path));
  const exportLists = modules.map((module, index) => {
    const names = module.getExportSymbols().map((symbol) => `  ${symbol.getName()}\n`).sort();
    return `module "${project.name}${entries[index][0].slice(1)}" {\n${names.join("")}}`;
  });
  const printer = ts.createPrinter({ removeComments: true });
  const declarations = [...findReachedNodes(modules, (node) => UNSTABLE_TYPES.includes(getName(node)))]
    .filter((node) => Node.isStatement(node) && getName(node) !== "")
    .sort((a, b) => getName(a) === getName(b) ? 0 : getName(a) < getName(b) ? -1 : 1)
    .map((node) => printer.printNode(ts.EmitHint.Unspecified, node.compilerNode, node.getSourceFile().compilerNode))
    .map((text) => text.replace(/^(export )?(declare )?/, "").replace(/^ +#private;\n/m, ""));
  return `${[HEADING, ...exportLists, ...declarations].join("\n\n")}\n`;
}

function getName(node: Node): string {
  if (Node.isVariableStatement(node)) return node.getDeclarations()[0].getName();
  return Node.hasName(node) && Node.isStatement(node) ? node.getName() : "";
}

if (import.meta.main) {
  await Deno.writeTextFile(new URL("../../docs/api.txt", import.meta.url), await formatApiListing());
}
