/**
 * A cursor in a file, which `ollie sub --cursor` uses.
 *
 * ```
 * ollie cursor 2
 * 5d41402a {"position":"…","number":41}
 * 7e240de7 {"filters":["color"]}
 * 8d777f38 {"id":"2026-05-08T12:35:01,000000001+00:00_color","time":"2026-05-08T12:35:01.000000001Z","number":43}
 * 2a5b8d11 {"position":"…","number":43}
 * ```
 *
 * The file is replaced atomically when it is opened and when it has grown. In between, each event appends a line, which
 * costs far less. Appended lines are not synced, so a kill or a power cut can leave any bytes in their place. Each line
 * starts with a checksum of itself and all lines before it. The cursor ends before the first wrong line, which can
 * only repeat events.
 *
 * A confined thread may not write to the directory, so it overwrites the file. The position is in the first sector.
 *
 * @module
 */
import { writeAllSync } from "../../../platform/encoding/bytes.ts";
import { type BusError, wrapError } from "../../../platform/errors/bus_error.ts";
import {
  breakHardLink,
  lockForAllRuntimes,
  openLocked,
  readLocked,
  writeLocked,
} from "../../../platform/files/locked_file.ts";
import { getParentDirectory, ignoreNotFound } from "../../../platform/files/paths.ts";
import { requestDirectory } from "../../../platform/files/permission_prompt.ts";
import { resolveTrustedPath } from "../../../platform/files/pinned_path.ts";
import { caller, confirmPath, resolveTrustedSymlink } from "../../../platform/files/trust.ts";
import {
  copyPermissions,
  ignorePrivateGroup,
  inheritPermissions,
  type Permissions,
  PRIVATE_FILE,
  STICKY_BIT,
} from "../../../platform/files/writer.ts";
import { errorReason, tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { hasPermission, type OpenFile, SEEK, system } from "../../../platform/runtime/system.ts";
import { type Cursor, type CursorRecord, CursorState } from "./cursor.ts";

const HEADER = "ollie cursor 2";

/** Minimum size of a file that is overwritten. After a power cut, an older size must not cut off a newer position. */
const SECTOR_BYTES = 512;

/** The content of a file that has no position yet. */
const RESERVED_TEXT = "ollie cursor, unused\n".padEnd(SECTOR_BYTES);

/** The file is replaced when the appended lines outnumber the old ones by more than this. */
const COMPACTION_SLACK_LINES = 1000;

/** The initial value of the checksum, 32-bit FNV-1a. */
const CHECKSUM_BASIS = 0x811c9dc5;

/** The remedy for a damaged file. */
const DAMAGED_FILE_REMEDY = "remove it to start again";

/** A cursor in a file. While it is open, no other process can open it. */
export class CursorFile implements Cursor {
  readonly state: CursorState = new CursorState();
  /** The path as the user has written it. */
  readonly #name: string;
  #path: string;
  #file: OpenFile | undefined;
  #lock: Disposable | undefined;
  #checksum = CHECKSUM_BASIS;
  /** Number of records in the file when it was last replaced, and number of lines that have been appended since. */
  #compactedLines = 0;
  #appendedLines = 0;

  private constructor(path: string) {
    this.#name = this.#path = path;
  }

  /**
   * Opens a cursor. The file may be missing or empty.
   *
   * @throws {BusError} If the file is damaged, in use, or cannot be read and written.
   */
  static async open(path: string): Promise<CursorFile> {
    requestDirectory(`use the cursor ${path}`, path, getParentDirectory(path));
    const cursor = new CursorFile(path);
    try {
      cursor.#path = resolveTrustedPath(resolveTrustedSymlink(path));
      cursor.#lock = await lockForAllRuntimes(cursor.#path);
      cursor.#file = await openLocked(cursor.#path);
      if (cursor.#file !== undefined) confirmPath(cursor.#path, cursor.#file);
      const text = cursor.#file === undefined ? "" : readCursorText(cursor.#file);
      if (text === "") cursor.#appendedLines = Infinity;
      else {
        cursor.#load(text);
        cursor.#rewrite("replace");
      }
    } catch (error) {
      cursor[Symbol.dispose]();
      throw cursor.#wrapError(error);
    }
    return cursor;
  }

  record(record: CursorRecord): void {
    this.state.add(record);
    try {
      if (this.#file === undefined) this.#rewrite("create");
      else if (this.#appendedLines > COMPACTION_SLACK_LINES + this.#compactedLines) this.#rewrite("replace");
      else writeAllSync(this.#file, this.#formatNextLine(JSON.stringify(record)));
      this.#appendedLines++;
    } catch (error) {
      // The file may have a part of the line, and the next checksum counts all of it. So the next change replaces the
      // file.
      this.#appendedLines = Infinity;
      throw this.#wrapError(error);
    }
  }

  /** Closes the file, which unlocks it. */
  [Symbol.dispose](): void {
    this.#file?.close();
    this.#lock?.[Symbol.dispose]();
    this.#file = this.#lock = undefined;
  }

  #wrapError(error: unknown): BusError {
    return wrapError(
      error,
      `cannot use the cursor ${this.#name}: ${errorReason(error, getParentDirectory(this.#path))}`,
    );
  }

  /** Restores the state from the file's text. */
  #load(text: string): void {
    const lines = text.split("\n");
    // A line without its newline is incomplete.
    lines.pop();
    for (const line of lines.slice(1)) {
      const record = this.#parse(line);
      if (record === undefined) break;
      this.state.add(record);
    }
    if (this.state.committed === undefined) {
      throw new Error(`it is damaged: it has no valid position; ${DAMAGED_FILE_REMEDY}`);
    }
  }

  /** Parses a line; `undefined` if its checksum is wrong. */
  #parse(line: string): CursorRecord | undefined {
    const json = line.slice(9);
    // A line with the right checksum was written by this class, which writes nothing but records.
    return this.#formatNextLine(json) === `${line}\n` ? JSON.parse(json) : undefined;
  }

  /** Formats a record as the file's next line. */
  #formatNextLine(json: string): string {
    for (let i = 0; i < json.length; i++) {
      this.#checksum = Math.imul(this.#checksum ^ json.charCodeAt(i), 0x01000193);
    }
    return `${(this.#checksum >>> 0).toString(16).padStart(8, "0")} ${json}\n`;
  }

  /** Writes a file with only the records that are still needed. */
  #rewrite(mode: "create" | "replace"): void {
    const records = this.state.compact();
    this.#checksum = CHECKSUM_BASIS;
    this.#appendedLines = 0;
    this.#compactedLines = records.length;
    const text = `${HEADER}\n${records.map((record) => this.#formatNextLine(JSON.stringify(record))).join("")}`;
    if (caller.isConfined && this.#file !== undefined) {
      this.#file.seekSync(0, SEEK.start);
      const padded = text.padEnd(SECTOR_BYTES);
      writeAllSync(this.#file, padded);
      this.#file.syncSync();
      this.#file.truncateSync(this.#file.seekSync(0, SEEK.current));
      this.#file.seekSync(text.length - padded.length, SEEK.current);
      return;
    }
    const file = writeLocked(this.#path, text, choosePermissions(this.#path), mode);
    this.#file?.close();
    this.#file = file;
  }
}

/**
 * Reads a cursor's file. Its size has no limit, so its start must show first that it is not another file.
 *
 * @returns an empty text if the file has no position yet
 * @throws {Error} If the file is not a cursor.
 */
function readCursorText(file: OpenFile): string {
  const start = readLocked(file, SECTOR_BYTES);
  if (start === "" || start === RESERVED_TEXT) return "";
  if (start.startsWith(`${HEADER}\n`)) return readLocked(file);
  throw new Error(
    `it is damaged: it does not begin with "${HEADER}"; check the path, and if it is a cursor, ${DAMAGED_FILE_REMEDY}`,
  );
}

/** Prepares a cursor for a thread that will be confined, and can then neither create nor replace the file. */
export async function reserveCursorFile(path: string): Promise<void> {
  const file = await openLocked(path, 0);
  if (file === undefined) return writeLocked(path, RESERVED_TEXT, choosePermissions(path), "create").close();
  const text = tryOrUndefined(() => readCursorText(file));
  // Another file must stay as it is. The confined thread reports it.
  if (text === undefined) return file.close();
  if (text !== "") return breakHardLink(path, file).close();
  using _emptyFile = file;
  writeLocked(path, RESERVED_TEXT, choosePermissions(path), "replace").close();
}

/**
 * Chooses the permissions of a cursor file. An existing file keeps its own; a new one is for the users who could
 * replace it.
 */
function choosePermissions(path: string): Permissions {
  const old = ignoreNotFound(() => system.lstatSync(path));
  if (old !== undefined) return copyPermissions(old);
  const parent = getParentDirectory(path);
  const directory = hasPermission("read", parent) ? ignoreNotFound(() => system.statSync(parent)) : undefined;
  if (directory === undefined || ((directory.mode ?? 0) & STICKY_BIT) !== 0) return PRIVATE_FILE;
  return inheritPermissions(ignorePrivateGroup(directory), "writers' file");
}
