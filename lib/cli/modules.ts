/**
 * Loads the modules of the command line by URL. WORKAROUND(Deno 2.9.6): Before Deno starts, it reads each module that a
 * literal `import()` names, which would delay `ollie pub`. The library must not do this: only Ollie's own bundler
 * follows such a URL.
 *
 * @module
 */
import { CommandError } from "./errors.ts";

/**
 * Returns the specifier of a module. A compiled program would look for a module that it lacks in `/tmp`, where any user
 * can put one. Its `stat` sees only the embedded files. Ollie's own bundle has an import map instead.
 *
 * @throws {CommandError} If this is a compiled program without that module.
 */
export function locateModule(url: URL): string {
  if (!url.pathname.endsWith(".ts")) return url.href;
  try {
    if (Deno.build.standalone && url.protocol === "file:") Deno.statSync(url);
  } catch (cause) {
    throw new CommandError(`cannot load ${url}: this program lacks it; add it with deno compile --include`, { cause });
  }
  return url.href;
}

/** Imports a module. The caller states its type. */
export async function importModule<Module>(url: URL): Promise<Module> {
  return await import(locateModule(url));
}
