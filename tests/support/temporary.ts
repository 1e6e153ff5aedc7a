/** Temporary directories. Most of the code is in lib, since the package exports the conformance suite. */
export * from "../../lib/conformance/support/temporary.ts";

/** Returns whether a file exists. */
export function exists(path: string): boolean {
  try {
    Deno.statSync(path);
    return true;
  } catch {
    return false;
  }
}
