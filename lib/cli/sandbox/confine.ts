/**
 * Confines the writes of a thread to its buses and its named files, in two steps. The first allows the directories in
 * which missing files must be created. The second takes those away, before the thread enters a directory of a bus.
 * Otherwise a cursor in `/etc` would let the writers of the bus redirect files there.
 *
 * @module
 */
import { readOrCreateIdentity } from "../../backends/directory/identity.ts";
import { ensureSubdirectory } from "../../backends/directory/layout.ts";
import { isOnNetworkFileSystem } from "../../platform/files/network_file_system.ts";
import { getParentDirectory } from "../../platform/files/paths.ts";
import { caller, inspectPath } from "../../platform/files/trust.ts";
import { createDirectories, createPrivateDirectory, probeUserId } from "../../platform/files/writer.ts";
import { errorReason, tryOrUndefined } from "../../platform/runtime/errors.ts";
import { CommandError } from "../errors.ts";
import { restrictWrites } from "./landlock.ts";

/** A file or a directory that a command line names, and that the subcommand may change. */
export interface WrittenFile {
  readonly kind: "directory" | "database" | "cursor" | "tokens";
  readonly path: string;
  /** Whether the subcommand creates a missing bus. `@default {false}` */
  readonly creates?: boolean;
}

/** Confines this thread, if the system has Landlock. A file that cannot be created fails again at its use. */
export async function confine(namedFiles: readonly WrittenFile[]): Promise<void> {
  const files = namedFiles.map((file) => {
    try {
      return { ...file, path: inspectPath(file.path).path };
    } catch (cause) {
      throw new CommandError(`cannot use ${file.path}: ${errorReason(cause)}`, { cause });
    }
  });
  const directories = files.map(({ kind, path }) =>
    kind === "directory" ? findExisting(path) : getParentDirectory(path)
  );
  if (!restrictWrites(directories)) return;
  caller.isConfined = true;
  const allowed: string[] = [];
  for (const [i, file] of files.entries()) allowed.push(...await prepareFile(file, files[i - 1]));
  const [from, to] = files.filter(({ kind }) => kind !== "cursor");
  if (from?.kind === "directory" && to !== undefined && hasOtherWriters(to.path, from.path)) {
    allowed.splice(0, 1, ...prepareSource(from.path));
  }
  caller.isConfined = restrictWrites(allowed);
}

/**
 * Creates a file if it is missing, and returns the paths that its use changes.
 *
 * @param bus the bus of a cursor
 */
async function prepareFile({ kind, path, creates = false }: WrittenFile, bus?: WrittenFile): Promise<string[]> {
  switch (kind) {
    case "directory":
      if (creates) tryOrUndefined(() => createDirectories(path));
      return [path];
    case "database": {
      const { prepareFiles, prepareRunDirectory } = await import("../../backends/sqlite/files.ts");
      const { retryWhileLocked } = await import("../../platform/sqlite/sqlite.ts");
      await retryWhileLocked(() => prepareRunDirectory(prepareFiles(path, creates))).catch(() => {});
      return ["", "-wal", "-shm", "-run"].map((suffix) => path + suffix);
    }
    case "cursor": {
      const { reserveCursorFile } = await import("../../core/bus/position/cursor_file.ts");
      await reserveCursorFile(path).catch(() => {});
      if (bus?.kind === "directory" && !mayShareIndex(bus.path)) {
        tryOrUndefined(() => createPrivateDirectory(`${path}.index`, caller.uid));
      }
      return [path, `${path}.index`];
    }
    case "tokens":
      return [getParentDirectory(path)];
  }
}

/** Whether a user may be able to change one bus, but not the other. */
function hasOtherWriters(path: string, otherPath: string): boolean {
  return ["", "/events", "/tmp"].some((part) => {
    const [bus, other] = [path, otherPath].map((path) => tryOrUndefined(() => inspectPath(path + part)));
    const isAlike = (["uid", "gid", "mode"] as const).every((key) => bus?.info?.[key] === other?.info?.[key]);
    return bus?.isExposed !== false && !(isAlike && other?.isExposed);
  });
}

/** Returns what `ollie link` must change in FROM. With more, a writer of TO could redirect an event into FROM. */
function prepareSource(busPath: string): string[] {
  tryOrUndefined(() => readOrCreateIdentity(busPath));
  return (["index", "cursors"] as const).map((name) => {
    tryOrUndefined(() => ensureSubdirectory(busPath, name));
    return `${busPath}/${name}`;
  });
}

/** Returns a path if it exists, or else its nearest parent that does. */
function findExisting(path: string): string {
  if (path === "" || tryOrUndefined(() => Deno.lstatSync(path)) !== undefined) return path;
  return findExisting(path.slice(0, path.lastIndexOf("/")));
}

function mayShareIndex(busPath: string): boolean {
  return tryOrUndefined(() => {
    probeUserId(findExisting(`${busPath}/index`));
    return !isOnNetworkFileSystem(busPath, Deno.statSync(busPath));
  }) ?? false;
}
