/**
 * The option `ca`, which all backends with TLS share.
 *
 * @module
 */
import type { BackendOption } from "./backend.ts";

/** The variable with the default of `--ca`. `ollie work` sets it for its commands. */
export const CA_VARIABLE = "OLLIE_CA";

/** The command-line option `--ca`. */
export const CA_OPTION = {
  flag: "ca",
  value: "FILE",
  help: "also trust the CA or self-signed TLS certificates in the PEM file FILE (default: $OLLIE_CA)",
  variable: CA_VARIABLE,
  needs: "a bus at wss://, tls:// or rediss://",
  isForBoth: true,
} as const satisfies BackendOption;
