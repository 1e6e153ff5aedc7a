/** Every export has an example that runs. `deno test --doc` runs them; these tests find exports without one. */
import assert from "node:assert/strict";

const ROOT = new URL("../../", import.meta.url);

/** A declaration in the output of `deno doc --json`. */
interface Declaration {
  readonly name: string;
  readonly kind: string;
  readonly location: { readonly filename: string };
  readonly jsDoc?: {
    readonly doc?: string;
    readonly tags?: readonly { readonly kind: string; readonly doc?: string }[];
  };
}

/** Returns the JSON of `deno doc` for each of some modules. */
function readDocumentation(modules: readonly string[]): ReadonlyMap<string, string> {
  const { stdout } = new Deno.Command(Deno.execPath(), { args: ["doc", "--json", ...modules], cwd: ROOT }).outputSync();
  const { nodes } = JSON.parse(new TextDecoder().decode(stdout));
  return new Map(modules.map((module) => [module, JSON.stringify(nodes[new URL(module, ROOT).href])]));
}

/** Returns the exports of a module. */
function parseExports(json: string): Declaration[] {
  const { symbols }: { symbols: { name: string; declarations: Omit<Declaration, "name">[] }[] } = JSON.parse(json);
  return symbols.flatMap(({ name, declarations }) => declarations.map((declaration) => ({ ...declaration, name })));
}

const { exports }: { exports: Readonly<Record<string, string>> } = JSON.parse(
  Deno.readTextFileSync(new URL("deno.json", ROOT)),
);
/** The documentation of each module that the package exports. */
const documentation = readDocumentation(Object.values(exports).map((file) => file.slice(2)));
/** The names that a link may have as its target. */
const names = new Set(Array.from(documentation.values(), parseExports).flat().map(({ name }) => name));

for (const [module, text] of documentation) {
  Deno.test(`every function and class of ${module} but the errors has an example that runs`, () => {
    const all = parseExports(text).filter(({ kind, name, location }) =>
      // A package documents its own exports.
      location.filename.startsWith(ROOT.href) && (kind === "function" || (kind === "class" && !name.endsWith("Error")))
    );
    const shown = all.filter(({ jsDoc }) =>
      jsDoc?.tags?.some(({ kind, doc }) => kind === "example" && /^```ts$/m.test(doc ?? ""))
    );
    // Each overload of a function is a declaration, and one example serves all.
    const without = all.filter(({ name }) => !shown.some((other) => other.name === name));
    assert.deepEqual(without.map(({ name }) => name), []);
  });

  Deno.test(`the links in the documentation of ${module} lead to exports`, () => {
    const links = Array.from(text.matchAll(/\{@link(?:code)? ([^}| ]+)/g), ([, target]) => target);
    assert.deepEqual(links.filter((target) => !names.has(target.split(".")[0])), []);
  });
}
