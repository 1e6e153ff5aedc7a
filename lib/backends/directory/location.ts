/**
 * The location of a bus in a directory.
 *
 * @module
 */
import type { BusLocation } from "../../core/bus/backend.ts";
import { PinnedPath } from "../../platform/files/pinned_path.ts";
import { hasIdentity } from "./identity.ts";
import { isBusDirectory } from "./presence.ts";

/** Describes the bus in a directory, which may be missing. */
export function locateDirectory(path: string): BusLocation {
  return {
    name: path,
    path,
    isCreatedBySubscriber: false,
    exists: () => isBusDirectory(path),
    hasIdentity: () => hasIdentity(path),
    resolveAddress: () => new PinnedPath(path).path,
    findWritableDirectory: () => path,
  };
}
