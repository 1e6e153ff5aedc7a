// deno-lint-ignore-file no-import-prefix -- a program that imports a checkout lacks the import map
// @ts-self-types="./ws_import.d.ts"
/**
 * Imports the npm package `ws` unseen by the type checker. WORKAROUND(Deno 2.9.6): With any package, Deno adds the
 * types of Node to those of a page, and the two conflict.
 *
 * @module
 */

export async function importWs() {
  try {
    // Only Deno's tools resolve this name. esbuild skips it because of the `try`, and Vite 8 because of the comment.
    return await import(/* @vite-ignore */ "npm:ws@^8.23.4");
  } catch (cause) {
    throw new Error(`cannot load the npm package ws: ${cause.message}`, { cause });
  }
}
