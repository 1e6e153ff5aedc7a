/**
 * The location of a SQLite bus.
 *
 * @module
 */
import type { BusLocation } from "../../core/bus/backend.ts";
import { ignoreNotFound, resolvePath } from "../../platform/files/paths.ts";
import { PinnedPath } from "../../platform/files/pinned_path.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { system } from "../../platform/runtime/system.ts";

/** Describes a SQLite bus, which may be missing. */
export function locateDatabase(path: string): BusLocation {
  // Opening the database reports other failures.
  const exists = () => tryOrUndefined(() => ignoreNotFound(() => system.statSync(path)) !== undefined) ?? true;
  return {
    name: `sqlite:${path}`,
    path,
    isCreatedBySubscriber: true,
    exists,
    hasIdentity: exists,
    resolveAddress: () => `sqlite:${new PinnedPath(path).path}`,
    findWritableDirectory: () => `${resolvePath(path)}-run`,
  };
}
