/**
 * Finds the files that a module of the command line names. All paths are absolute.
 *
 * @module
 */
import { dirname, resolve } from "node:path";

/** The ways in which a module names another file. The only group of each pattern is its path. */
export const REFERENCES = {
  /** A static import of more than types. */
  static: /^(?:import|export) (?!type )(?:[^;]*?\bfrom )?"(\.[^"]+)"/gm,
  /** An `import()`. Deno reads that module with its importer, and only runs it later. */
  dynamic: /(?<!typeof )import\("(\.[^"]+)"\)/g,
  /** A URL, which Deno does not follow. `cli.ts` has a function for it. */
  url: /((?<=importPath\(\s*")[^"]+|(?<=new URL\(")[^"]+(?=", import\.meta\.url))/g,
};

/** A way in which a module names another file. */
export type Reference = keyof typeof REFERENCES;

const referencedPaths = new Map<string, readonly string[]>();

/** Whether a path is that of a module, and not of another file or a directory. */
export function isModule(path: string): boolean {
  return path.endsWith(".ts");
}

/** Returns the files that a module names in one way. */
export function findReferencedPaths(module: string, reference: Reference): readonly string[] {
  return referencedPaths.getOrInsertComputed(`${reference} ${module}`, () => {
    const matches = Deno.readTextFileSync(module).matchAll(REFERENCES[reference]);
    return Array.from(matches, ([, path]) => resolve(dirname(module), path));
  });
}

/** Returns a module, and all modules that it reaches in some ways. */
export function findReachedModules(entry: string, ...references: readonly Reference[]): Set<string> {
  const reached = new Set([entry]);
  for (const module of reached) {
    const paths = references.flatMap((reference) => findReferencedPaths(module, reference));
    for (const path of paths.filter(isModule)) reached.add(path);
  }
  return reached;
}
