/**
 * Paths, and files that may be missing.
 *
 * @module
 */

/**
 * Returns the directory of a file.
 *
 * @param path the path of the file
 * @returns such as `/run/` for `/run/ollie`, and `.` for `ollie`
 */
export function directoryOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/") + 1) || ".";
}

/**
 * Calls a function that throws `NotFound` if a file is missing.
 *
 * @param look uses the file
 * @returns the result of `look`; `undefined` if the file is missing
 */
export function unlessMissing<Found>(look: () => Found): Found | undefined {
  try {
    return look();
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  }
}
