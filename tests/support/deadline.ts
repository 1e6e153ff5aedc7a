/** Waits with a limit. The code is in lib, since the package exports the conformance suite. */
import "./memory.ts";
export * from "../../lib/conformance/support/deadline.ts";
