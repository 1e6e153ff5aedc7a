/** Changes the date of this process. */
import { replaceMethod } from "./replace.ts";

/** Moves `Date.now()` until the end of the block. A negative number sets it back. */
export function secondsLater(seconds: number): Disposable {
  const { now } = Date;
  return replaceMethod(Date, "now", () => now() + seconds * 1000);
}
