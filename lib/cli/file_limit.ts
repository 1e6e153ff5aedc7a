/**
 * The number of files that this process may open. Deno reports the limit only to a program with every permission.
 * So this module opens files to find the limit.
 *
 * @module
 */

/**
 * Counts how many more files can be opened, by opening one again and again. Ten thousand take about 50 ms.
 *
 * @param path a file that can be read
 * @param most the number to stop at
 * @returns the number of files, at most `most`
 */
export function countOpenable(path: string, most: number): number {
  using files = new DisposableStack();
  for (let count = 0; count < most; count++) {
    try {
      files.use(Deno.openSync(path));
    } catch {
      return count;
    }
  }
  return most;
}
