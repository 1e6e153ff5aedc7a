/** Free ports. The code is in lib, since the package exports the conformance suite. */
export * from "../../lib/conformance/support/ports.ts";
