/** Waits with a limit, and reports what did not happen. */

/** The limit in milliseconds. Only a hang takes so long, however busy the machine is. */
export const DEADLINE_MS = 120_000;

/** The real clock, also while a test replaces `performance.now()`. */
const realNow = performance.now.bind(performance);

/**
 * Waits for a promise with a limit, since a test that hangs reports nothing.
 *
 * @param description what is awaited, for the error
 * @param milliseconds the time limit, far above what a slow machine needs
 */
export async function within<T>(promise: Promise<T>, description: string, milliseconds = DEADLINE_MS): Promise<T> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`${description} did not come within ${milliseconds} ms`)), milliseconds);
  });
  try {
    return await Promise.race([promise, timeout]);
  } finally {
    clearTimeout(timer);
  }
}

/**
 * Repeats a check until it returns true. Use it where no event reports a change, such as in another process's memory or
 * files.
 */
export async function until(description: string, check: () => boolean | Promise<boolean>): Promise<void> {
  const start = realNow();
  for (let checkedAt = start; !await check(); checkedAt = realNow()) {
    const now = realNow();
    if (now - start > DEADLINE_MS) throw new Error(`${description} did not come within ${DEADLINE_MS} ms`);
    // A check may list thousands of files. Leave most of the CPU to the processes that the test waits for.
    await new Promise((resolve) => setTimeout(resolve, Math.max(10, 4 * (now - checkedAt))));
  }
}
