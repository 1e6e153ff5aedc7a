/** Fixtures that `publisher_test.ts` shares with the tests of `deno task test:all`. */

export const MOMENT = 1_777_777_777_000_000_000n;

/** Returns a clock that advances by a nanosecond with each call. */
export function clockFrom(moment: bigint): () => bigint {
  return () => moment++;
}
