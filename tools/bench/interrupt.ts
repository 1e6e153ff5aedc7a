/** Handles Ctrl-C in a benchmark: waiting promises reject, so that each block cleans up before the process exits. */

/** A signal stopped the benchmark. */
class Interrupted extends Error {
  /** `"Interrupted"`. */
  override name = "Interrupted";
}

const interruption = new AbortController();

/** Aborts on SIGINT and SIGTERM, once {@linkcode runInterruptibly} has begun. */
export const interruptSignal: AbortSignal = interruption.signal;

/**
 * Runs a program until it returns or a signal comes, and exits.
 *
 * @param program returns the exit status
 */
export async function runInterruptibly(program: () => Promise<number>): Promise<never> {
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    Deno.addSignalListener(signal, () => interruption.abort(new Interrupted(`stopped by ${signal}`)));
  }
  let status = 130;
  try {
    status = await program();
  } catch (error) {
    if (!(error instanceof Interrupted)) throw error;
    console.error(error.message);
  }
  Deno.exit(status);
}

/**
 * Waits for some milliseconds.
 *
 * @throws {Interrupted} If a signal comes first.
 */
export async function sleep(milliseconds: number): Promise<void> {
  interruptSignal.throwIfAborted();
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const onAbort = () => reject(interruptSignal.reason);
  interruptSignal.addEventListener("abort", onAbort);
  const timer = setTimeout(resolve, Math.max(0, milliseconds));
  try {
    await promise;
  } finally {
    clearTimeout(timer);
    interruptSignal.removeEventListener("abort", onAbort);
  }
}
