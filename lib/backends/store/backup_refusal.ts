/**
 * The errors with which a backup of either store spares its target.
 *
 * @module
 */

/** Returns the error for a target that a backup must not replace. The caller names the bus and the target. */
export function createRefusal(message: string): Error {
  return Object.assign(new Error(message), { code: "invalid" });
}

/** Returns the error for a target with another identity. After the loss of a bus, a publisher begins a new one. */
export function createOtherBusRefusal(): Error {
  return createRefusal(
    "that is another bus, or its backup; if your bus was lost and is new, restore it from there; " +
      "otherwise name another path",
  );
}

/** Returns the error for a target that has gone on since the bus was as it is now. A user may have swapped the two. */
export function createNewerTargetRefusal(): Error {
  return createRefusal(
    "that has events or changes that the bus lacks; check which of the two is the backup; to restore a bus, see " +
      "docs/operations/backup-and-upgrade.md; otherwise name another path",
  );
}
