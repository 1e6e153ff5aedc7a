/**
 * Detects that the reader of standard output has closed it, as `head -1` does, while there is nothing to write.
 *
 * @module
 */
import { tryOpenLibc } from "../../platform/runtime/libc.ts";

const STDOUT = 1;

const SYMBOLS = { poll: { parameters: ["buffer", "u64", "i32"], result: "i32", nonblocking: true } } as const;

/**
 * Waits until the reader of standard output has closed it. WORKAROUND(Deno 2.9.6): Without a write, only poll(2)
 * reports that, and Deno has no function for it. So this calls the C library, which takes the permission to load a
 * library. Call this function first, and drop the permission right after that.
 *
 * @returns a promise that never resolves without the permission, or on systems other than Linux. The caller then
 *   detects the close only when the next write fails
 */
export async function waitForStdoutClose(): Promise<void> {
  const library = Deno.build.os === "linux" && !Deno.stdout.isTerminal() ? tryOpenLibc(SYMBOLS) : undefined;
  // One struct pollfd: the descriptor, and no events, since poll(2) always reports POLLERR and POLLHUP.
  const descriptors = Int32Array.of(STDOUT, 0);
  if (await library?.symbols.poll(descriptors, 1n, -1) === 1) return;
  await new Promise<never>(() => {});
}
