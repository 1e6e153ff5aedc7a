/** Changes the date of this process. `tools/run_tests.ts` gives each file that does so an isolate of its own. */
import { replaceMethod } from "./replace.ts";

/** Moves `Date.now()` until the end of the block. A negative number sets it back. */
export function secondsLater(seconds: number): Disposable {
  const { now } = Date;
  return replaceMethod(Date, "now", () => now() + seconds * 1000);
}
