/**
 * Decides whether a subcommand must confine its writes. One that uses only private files never loads the code for it.
 *
 * @module
 */
import { isPath, parseDatabasePath } from "../../core/bus/address.ts";
import { isSharedDirectory } from "../../platform/files/regular_file.ts";
import { checkPath, inspectPath, UntrustedPathError } from "../../platform/files/trust.ts";
import { hasPermission } from "../../platform/runtime/system.ts";
import { CommandError } from "../errors.ts";
import { importModule } from "../modules.ts";
import type { WrittenFile } from "./confine.ts";
import type { LandlockRules } from "./landlock.ts";

/** How a subcommand uses the files of its bus. */
export interface FileUsage extends Pick<WrittenFile, "creates" | "isSource" | "permissions"> {
  /** The file of `--cursor`. */
  readonly cursor?: string;
}

/** Returns the files of a bus and of its cursor. */
export function listWrittenFiles(
  address: string,
  { cursor, creates, isSource, permissions }: FileUsage = {},
): WrittenFile[] {
  const files: WrittenFile[] = [];
  if (address.startsWith("sqlite:")) {
    files.push({ kind: "database", path: parseDatabasePath(address), creates, isSource, permissions });
  } else if (isPath(address) || address.startsWith("dir:")) {
    files.push({ kind: "directory", path: address.replace(/^dir:/, ""), creates, isSource });
  }
  const busPath = files.find(({ kind }) => kind === "directory")?.path;
  return cursor === undefined ? files : [...files, { kind: "cursor", path: cursor, busPath }];
}

/**
 * Whether other users can change one of the files.
 *
 * @throws {CommandError} If another user has prepared one of them.
 */
export function hasExposedFile(files: readonly WrittenFile[]): boolean {
  return files.map((file) => inspectFile(file, inspectPath)).includes(true);
}

/** Whether the other users who can change a file can also change another one, by the owners and modes of the two. */
export function sharesWriters(path: string, otherPath: string): boolean {
  const [first, second] = [path, otherPath].map((path) => inspectPath(path).info);
  if (first === undefined || second === undefined) return false;
  const writeBits = (first.mode ?? 0) & 0o022;
  if (writeBits === 0) return first.uid === second.uid;
  return first.gid === second.gid && ((second.mode ?? 0) & writeBits) === writeBits;
}

/**
 * Checks files that this thread will change.
 *
 * @throws {CommandError} If another user has prepared one of them, or can change it while root is not confined.
 */
export function checkFiles(files: readonly WrittenFile[]): void {
  for (const file of files) inspectFile(file, checkPath);
}

/** Inspects a file and the subdirectories of a bus. Returns whether one of them is exposed. */
function inspectFile({ kind, path }: WrittenFile, inspect: typeof inspectPath): boolean {
  try {
    const { exposedPath, info } = inspect(path);
    if (exposedPath !== undefined || kind !== "directory" || !info?.isDirectory) return exposedPath !== undefined;
    // The owner of a bus may open only its subdirectories to others.
    return Deno.readDirSync(path).some(({ name, isDirectory }) => {
      if (!isDirectory) return false;
      const part = Deno.lstatSync(`${path}/${name}`);
      return (part.uid !== info.uid || isSharedDirectory(part)) && inspect(`${path}/${name}`).exposedPath !== undefined;
    });
  } catch (cause) {
    if (cause instanceof UntrustedPathError) throw new CommandError(`cannot use ${path}: ${cause.message}`, { cause });
    // Another user can cause a failure here, so stay on the safe side. The use of the file reports it.
    return true;
  }
}

/**
 * Confines this thread to some files, if other users can change one of them. Call it before the process
 * opens them, and before it drops its permissions.
 *
 * @returns the rules, if it has confined the thread
 * @throws {CommandError} If another user has prepared one of them, or root cannot be confined.
 */
export async function confineIfExposed(files: readonly WrittenFile[]): Promise<LandlockRules | undefined> {
  if (!hasExposedFile(files)) return undefined;
  // Without this permission there is no Landlock, and the program may not be allowed to read further modules.
  const rules = hasPermission("ffi") ? await (await loadConfinement()).confine(files) : undefined;
  checkFiles(files);
  return rules;
}

function loadConfinement(): Promise<typeof import("./confine.ts")> {
  return importModule(new URL("./confine.ts", import.meta.url));
}
