/**
 * Raises the limit of open files. `deno run` does that at its start, but an executable does not.
 *
 * @see https://man7.org/linux/man-pages/man2/getrlimit.2.html
 * @module
 */
import { openLibc } from "./libc.ts";

const RLIMIT_NOFILE = 7;

/** Raises the soft limit to the hard one, if this process runs on Linux and may load a library. */
export function raiseFileLimit(): void {
  const library = openLibc();
  const limits = new BigUint64Array(2);
  if (library?.symbols.getrlimit(RLIMIT_NOFILE, limits) === 0) {
    const [, hard] = limits;
    library.symbols.setrlimit(RLIMIT_NOFILE, limits.fill(hard));
  }
  library?.close();
}
