/** Temporary directories. Most of the code is in lib, since the package exports the conformance suite. */
import "./after_each.ts";

export * from "../../lib/conformance/support/temporary.ts";

// Ollie refuses root a directory that a group can write to, so the tests must not create one by accident.
if (Deno.uid() === 0) Deno.umask(Deno.umask() | 0o022);

/** Returns whether a file exists. */
export function exists(path: string): boolean {
  try {
    Deno.statSync(path);
    return true;
  } catch {
    return false;
  }
}
