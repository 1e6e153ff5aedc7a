/**
 * Confines a thread to its buses and its named files, in two steps. The first allows the directories in
 * which missing files must be created. The second takes those away, before the thread enters a directory of a bus.
 * Otherwise a cursor in `/etc` would let the writers of the bus redirect files there. The second step also
 * confines reads, since a link in the place of `events/` could lead to a private bus.
 *
 * @module
 */
import { readOrCreateIdentity } from "../../backends/directory/identity.ts";
import { ensureSubdirectory } from "../../backends/directory/layout.ts";
import { isOnNetworkFileSystem } from "../../platform/files/network_file_system.ts";
import { findExistingPath, getParentDirectory } from "../../platform/files/paths.ts";
import { caller, inspectPath } from "../../platform/files/trust.ts";
import {
  createDirectories,
  createPrivateDirectory,
  type Permissions,
  probeUserId,
} from "../../platform/files/writer.ts";
import { errorReason, tryOrUndefined } from "../../platform/runtime/errors.ts";
import { CommandError } from "../errors.ts";
import { type LandlockRules, REFUSED_RULES, restrictAccess } from "./landlock.ts";
import { listRuntimeFiles } from "./runtime_files.ts";

/** A file or a directory that a command line names, and that the subcommand may change. */
export interface WrittenFile {
  readonly kind: "directory" | "database" | "cursor" | "tokens" | "backup";
  readonly path: string;
  /** Whether the subcommand creates a missing bus. `@default {false}` */
  readonly creates?: boolean;
  /** The permissions of a database that is created, in place of the ones that its directory suggests. */
  readonly permissions?: Permissions;
  /** Whether the file is the bus FROM of `ollie link`. `@default {false}` */
  readonly isSource?: boolean;
  /** The directory of the bus that a cursor belongs to. */
  readonly busPath?: string;
}

/**
 * Confines this thread, and returns the rules; `undefined` if the system has no Landlock. A file that cannot be created
 * fails again at its use.
 */
export async function confine(namedFiles: readonly WrittenFile[]): Promise<LandlockRules | undefined> {
  const files = namedFiles.map((file) => {
    try {
      return { ...file, path: inspectPath(file.path).path };
    } catch (cause) {
      throw new CommandError(`cannot use ${file.path}: ${errorReason(cause)}`, { cause });
    }
  });
  const directories = files.map(({ kind, path }) =>
    kind === "directory" ? findExistingPath(path) : getParentDirectory(path)
  );
  if (!restrictAccess({ writable: directories })) return undefined;
  caller.isConfined = true;
  const writable = new Map<WrittenFile, string[]>();
  for (const file of files) writable.set(file, await prepareFile(file));
  const buses = files.filter(({ kind }) => kind === "directory" || kind === "database");
  const from = buses.find(({ isSource }) => isSource);
  if (from?.kind === "directory" && buses.some((to) => to !== from && hasOtherWriters(to.path, from.path))) {
    writable.set(from, prepareSource(from.path));
  }
  // A subscriber may wait for its bus.
  const readable = buses.length === 0
    ? undefined
    : [...buses.map(({ path }) => findExistingPath(path)), ...listRuntimeFiles()];
  const rules = { writable: [...writable.values()].flat(), readable };
  if (!restrictAccess(rules)) throw new CommandError(REFUSED_RULES);
  return rules;
}

/** Creates a file if it is missing, and returns the paths that its use changes. */
async function prepareFile({ kind, path, creates = false, permissions, busPath }: WrittenFile): Promise<string[]> {
  switch (kind) {
    case "directory":
      if (creates) tryOrUndefined(() => createDirectories(path));
      return [path];
    case "database": {
      const { prepareFiles, createRunDirectory, toBusError } = await import("../../backends/sqlite/files.ts");
      const { retryWhileLocked } = await import("../../platform/sqlite/sqlite.ts");
      const { retryWhileInUse, UnusableDatabaseError } = await import("../../platform/sqlite/unusable_database.ts");
      const prepare = () => createRunDirectory(prepareFiles(path, creates, permissions));
      await retryWhileInUse(() => retryWhileLocked(prepare)).catch((error) => {
        // After the second step, a recovery would only report that it may not replace the files.
        if (error instanceof UnusableDatabaseError) throw toBusError(`open sqlite:${path}`, error);
      });
      return ["", "-wal", "-shm", "-run"].map((suffix) => path + suffix);
    }
    case "cursor": {
      const { reserveCursorFile } = await import("../../core/bus/position/cursor_file.ts");
      await reserveCursorFile(path).catch(() => {});
      if (busPath !== undefined && !mayShareIndex(busPath)) {
        tryOrUndefined(() => createPrivateDirectory(`${path}.index`, caller.uid));
      }
      return [path, `${path}.index`];
    }
    case "tokens":
    case "backup":
      return [getParentDirectory(path)];
  }
}

/** Whether a user may be able to change one bus, but not the other. */
function hasOtherWriters(path: string, otherPath: string): boolean {
  return ["", "/events", "/tmp"].some((part) => {
    const [bus, other] = [path, otherPath].map((path) => tryOrUndefined(() => inspectPath(path + part)));
    const isAlike = (["uid", "gid", "mode"] as const).every((key) => bus?.info?.[key] === other?.info?.[key]);
    return (bus === undefined || bus.exposedPath !== undefined) && !(isAlike && other?.exposedPath !== undefined);
  });
}

/**
 * Returns the paths that `ollie link` must be able to change in FROM. With more, a writer of TO could redirect an event
 * into FROM.
 */
function prepareSource(busPath: string): string[] {
  tryOrUndefined(() => readOrCreateIdentity(busPath));
  return (["index", "cursors"] as const).map((name) => {
    tryOrUndefined(() => ensureSubdirectory(busPath, name));
    return `${busPath}/${name}`;
  });
}

function mayShareIndex(busPath: string): boolean {
  return tryOrUndefined(() => {
    probeUserId(findExistingPath(`${inspectPath(busPath).path}/index`));
    return !isOnNetworkFileSystem(busPath, Deno.statSync(busPath));
  }) ?? false;
}
