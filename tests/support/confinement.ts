/** Lets tests that run as root use shared directories in their own process. */
import { caller } from "../../lib/platform/files/trust.ts";

/** Makes the library behave as in a confined subcommand, until the result is disposed of. */
export function assumeConfinement(): Disposable {
  caller.isConfined = true;
  return { [Symbol.dispose]: () => void (caller.isConfined = false) };
}
