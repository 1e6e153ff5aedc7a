/**
 * The version of this program. A test ensures that `deno.json` has the same. The version is not read from there, since
 * a worker may be allowed to read only its modules.
 *
 * @module
 */

/** The version, as in `ollie --version`. */
export const VERSION = "0.1.0";
