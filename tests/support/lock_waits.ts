/** Shortens the waits for a lock that a test holds on purpose. */
import { realTime } from "../../lib/platform/time/clock.ts";
import { replaceMethod } from "./replace.ts";

/** Lets each attempt to take a lock count as 200 ms, until the end of the block. */
export function hurryLockWaits(): Disposable {
  let now = realTime.now();
  return replaceMethod(realTime, "now", () => now += 200);
}
