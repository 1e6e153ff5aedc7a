/**
 * Checks the shared index of a directory against itself and against the files, for `ollie doctor`.
 *
 * @module
 */
import { PinnedPath } from "../../../platform/files/pinned_path.ts";
import { errorReason, tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { isCorrupt, isLocked, isOutOfSpaceError, suggestDiskRemedy } from "../../../platform/sqlite/sqlite.ts";
import { UnusableDatabaseError } from "../../../platform/sqlite/unusable_database.ts";
import { UntrustedFileError } from "../database_file.ts";
import { reserveDiskSpace } from "./database.ts";
import type { EventIndex } from "./event_index.ts";
import { type ListingOptions, rescanDirectory, writeWhenUnlocked } from "./listing.ts";
import { openSharedIndex } from "./open.ts";

/** The state of an index after {@linkcode repairIndex}. */
export type IndexState =
  | { readonly state: "sound" | "rebuilt"; readonly events: number }
  | { readonly state: "private" }
  | { readonly state: "unusable"; readonly reason: string; readonly remedy: string };

/**
 * Brings an intact index up to date, which keeps all positions. Rebuilds a corrupt one.
 *
 * @param busPath the directory of the bus, which has `events/`
 */
export async function repairIndex(busPath: string, options: ListingOptions): Promise<IndexState> {
  const bus = new PinnedPath(busPath);
  let index: EventIndex | undefined;
  try {
    index = await openSharedIndex(bus);
    if (index === undefined) return { state: "private" };
    let state: "sound" | "rebuilt" = index.database.wasDamaged ? "rebuilt" : "sound";
    if (!passesIntegrityCheck(index)) {
      state = "rebuilt";
      index.database.discard();
      index = await openSharedIndex(bus);
      if (index === undefined) return { state: "private" };
    }
    const { database } = index;
    await rescanDirectory(index, options);
    await writeWhenUnlocked(index, () => database.write(() => {}));
    if (database.directory !== undefined) reserveDiskSpace(database.directory);
    return { state, events: index.readTotals().events };
  } catch (error) {
    if (isLocked(error)) {
      return { state: "unusable", reason: "another process holds its lock", remedy: "continue or kill that process" };
    }
    if (error instanceof UnusableDatabaseError) {
      return { state: "unusable", reason: error.reason, remedy: error.remedy };
    }
    const remedy = error instanceof UntrustedFileError
      ? "remove it"
      : isOutOfSpaceError(error)
      ? suggestDiskRemedy(error)
      : "remove the directory of the index";
    return { state: "unusable", reason: errorReason(error, bus.path), remedy };
  } finally {
    index?.database.close();
  }
}

function passesIntegrityCheck(index: EventIndex): boolean {
  return tryOrUndefined(() => index.isConsistent(), isCorrupt) ?? false;
}
