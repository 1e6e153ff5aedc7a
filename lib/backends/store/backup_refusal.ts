/**
 * The errors with which a backup of either store spares its target.
 *
 * @module
 */

/** Returns the error for a target that a backup must not replace. The caller names the bus and the target. */
export function createRefusal(message: string): Error {
  return Object.assign(new Error(message), { code: "invalid" });
}
