/**
 * Opens files that other users may replace. A symbolic link could lead to a file that only this process may use, and
 * opening a named pipe would block.
 *
 * WORKAROUND(Deno 2.9.6): Deno cannot open a file with `O_NOFOLLOW`. So the file is checked before it is opened, and
 * compared afterwards. If a link has replaced it in between, the link's target is opened, but neither read nor written.
 *
 * @module
 */
import type * as NodeFs from "node:fs";
import { hasCode } from "../runtime/errors.ts";
import { type FileInfo, loadNodeFs, type OpenFile, type OpenOptions, system } from "../runtime/system.ts";

/** Maximum number of tries if a file is replaced while it is being opened. More replacements are an attack. */
const MAX_OPEN_ATTEMPTS = 100;

/** The permission bits that let users other than the owner write. */
const WRITABLE_BY_OTHERS = 0o022;

/**
 * Opens a regular file, and refuses a symbolic link.
 *
 * @param options how to open it `@default {{ read: true }}`
 * @throws {Deno.errors.NotFound} If the file is missing.
 * @throws {NotRegularFileError} If the path is a link, a directory, a pipe, a socket or a device.
 */
export function openRegularFile(path: string, options: OpenOptions = { read: true }): OpenFile {
  return retryWhileReplaced(() => openIfUnchanged(path, statRegularFile(path), options));
}

/** Checks that a path is a regular file. */
function statRegularFile(path: string): FileInfo {
  const info = system.lstatSync(path);
  if (!info.isFile) throw new NotRegularFileError(info);
  return info;
}

/** Opens a file; returns `undefined` if another one has replaced it since the check. */
function openIfUnchanged(path: string, expected: FileInfo, options: OpenOptions): OpenFile | undefined {
  const file = system.openSync(path, options);
  try {
    if (isSameInode(file.statSync(), expected)) return file;
  } catch (error) {
    file.close();
    throw error;
  }
  file.close();
  return undefined;
}

/** Repeats an action on a file until the file is not replaced meanwhile. */
function retryWhileReplaced<Result>(attempt: () => Result | undefined): Result {
  for (let tries = 0; tries < MAX_OPEN_ATTEMPTS; tries++) {
    const result = attempt();
    if (result !== undefined) return result;
  }
  throw new Error("another process keeps replacing the file; stop that process, or retry");
}

/**
 * Reads a file.
 *
 * @param isShared whether other users may replace it at any moment, see {@linkcode isSharedDirectory}. Then a pipe that
 * replaces the file after the check does not block. This needs Linux, and takes 13 µs in place of 9
 * @param maxBytes maximum size in bytes
 * @param check receives the metadata of the very file that is read, and throws to refuse it
 * @throws {Deno.errors.NotFound} If the file is missing.
 * @throws {NotRegularFileError} If the path is a link, a directory, a pipe, a socket or a device.
 * @throws {FileTooLargeError} If the file is larger than `maxBytes`.
 */
export function readRegularFile(
  path: string,
  isShared = false,
  maxBytes = Infinity,
  check?: (info: FileInfo) => void,
): Uint8Array<ArrayBuffer> {
  return retryWhileReplaced(() => {
    const expected = statRegularFile(path);
    check?.(expected);
    if (expected.size > maxBytes) throw new FileTooLargeError(expected.size);
    return readIfUnchanged(path, expected, isShared);
  });
}

/** Reads a regular file that the caller has checked. Returns `undefined` if it was replaced or truncated since. */
export function readIfUnchanged(
  path: string,
  expected: FileInfo,
  isShared: boolean,
): Uint8Array<ArrayBuffer> | undefined {
  return isShared && system.build.os === "linux" ? readNonBlocking(path, expected) : readBlocking(path, expected);
}

/** Reads a file as text, as {@linkcode readRegularFile} does. */
export function readRegularTextFile(path: string, maxBytes = Infinity): string {
  return new TextDecoder().decode(readRegularFile(path, false, maxBytes));
}

/** Whether users other than its owner may create and replace files in a directory. */
export function isSharedDirectory({ mode }: FileInfo): boolean {
  return mode !== null && (mode & WRITABLE_BY_OTHERS) !== 0;
}

/** Whether two results of `stat` are of the same file. */
export function isSameInode(info: FileInfo, other: FileInfo): boolean {
  return info.ino === other.ino && info.dev === other.dev;
}

/** The error for a file that is larger than allowed. */
export class FileTooLargeError extends Error {
  /** `"FileTooLargeError"`. */
  override name = "FileTooLargeError";
  /** Size of the file in bytes. */
  readonly bytes: number;

  constructor(bytes: number) {
    super(`it has ${bytes} bytes`);
    this.bytes = bytes;
  }
}

/** The error for a path that is not a regular file. */
export class NotRegularFileError extends Error {
  /** `"NotRegularFileError"`. */
  override name = "NotRegularFileError";
  /** Whether the path is a directory. */
  readonly isDirectory: boolean;

  constructor(info: FileInfo) {
    super(`it is ${describeFileType(info)}, not a file`);
    this.isDirectory = info.isDirectory;
  }
}

function describeFileType({ isSymlink, isDirectory, isFifo, isSocket }: FileInfo): string {
  if (isSymlink) return "a symbolic link";
  if (isDirectory) return "a directory";
  if (isFifo) return "a named pipe";
  return isSocket ? "a socket" : "a device";
}

/** Reads a file; returns `undefined` if it was replaced or truncated since the check. */
function readBlocking(path: string, expected: FileInfo): Uint8Array<ArrayBuffer> | undefined {
  const file = openIfUnchanged(path, expected, { read: true });
  try {
    return file && readExactly(expected.size, (bytes) => file.readSync(bytes));
  } finally {
    file?.close();
  }
}

/** Reads a number of bytes; returns `undefined` if there are fewer. */
export function readExactly(
  size: number,
  read: (bytes: Uint8Array) => number | null,
): Uint8Array<ArrayBuffer> | undefined {
  const bytes = new Uint8Array(size);
  for (let bytesRead = 0; bytesRead < size;) {
    const count = read(bytes.subarray(bytesRead));
    if (count === null || count === 0) return undefined;
    bytesRead += count;
  }
  return bytes;
}

function readNonBlocking(path: string, expected: FileInfo): Uint8Array<ArrayBuffer> | undefined {
  try {
    return useDescriptor(path, expected, (fs, file) => readExactly(expected.size, (bytes) => fs.readSync(file, bytes)));
  } catch (error) {
    // The file is missing, or a link has replaced it. The next check reports that.
    if (hasCode(error, "ENOENT", "ELOOP")) return undefined;
    throw error;
  }
}

/**
 * Opens a file or directory for calls by descriptor. WORKAROUND(Deno 2.9.6): Deno has them only for paths, where they
 * would follow a link.
 *
 * @param expected the file's metadata at an earlier check
 * @param use receives `node:fs` and the descriptor
 * @returns the result of `use`; `undefined` if another file has replaced this one
 */
export function useDescriptor<Result>(
  path: string,
  expected: FileInfo,
  use: (fs: typeof NodeFs, descriptor: number) => Result,
): Result | undefined {
  const fs = loadNodeFs();
  const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK } = fs.constants;
  // Where the flags have no effect, opening a pipe only for reading would block. Opening it for writing as well does
  // not.
  const flags = system.build.os === "linux" ? O_RDONLY | O_NOFOLLOW | O_NONBLOCK : expected.isFile ? "r+" : "r";
  const file = fs.openSync(path, flags);
  try {
    const { ino, dev } = fs.fstatSync(file);
    return ino === expected.ino && dev === expected.dev ? use(fs, file) : undefined;
  } finally {
    fs.closeSync(file);
  }
}
