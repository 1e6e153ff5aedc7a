/**
 * The working directory of commands. A deployment may replace it, while this process stays in the old one.
 *
 * @module
 */
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { readEnvironment } from "./system.ts";

/** Returns a function that returns the path of the working directory once another directory has taken its place. */
export function trackWorkingDirectory(): () => string | undefined {
  const stat = (path?: string) => path === undefined ? undefined : tryOrUndefined(() => Deno.statSync(path));
  const original = stat(".");
  if (original === undefined) return () => undefined;
  const isOriginal = (info?: Deno.FileInfo) => info?.dev === original.dev && info.ino === original.ino;
  // Only the shell's path still has a symbolic link such as `current`.
  const path = [readShellPath(), tryOrUndefined(Deno.cwd)].find((path) => isOriginal(stat(path)));
  return () => {
    const current = stat(path);
    // In /tmp, another user could take the path, and so choose the program.
    return current?.uid === original.uid && !isOriginal(current) ? path : undefined;
  };
}

/** Reads `$PWD`, for which the executable has no permission of Deno. */
function readShellPath(): string | undefined {
  const variables = readEnvironment().map((variable) => new TextDecoder().decode(variable));
  return variables.find((variable) => variable.startsWith("PWD=/"))?.slice("PWD=".length, -1);
}
