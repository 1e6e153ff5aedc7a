/**
 * A cursor in a file, which `ollie sub --cursor` uses.
 *
 * ```
 * ollie cursor 2
 * 5d41402a {"position":"…","number":41}
 * 8d777f38 {"id":"2026-05-08T12:35:01,000000001+00:00_color","time":"2026-05-08T12:35:01.000000001Z","number":43}
 * 2a5b8d11 {"position":"…","number":43}
 * ```
 *
 * The file is replaced atomically when it is opened and when it has grown. In between, each event appends a line, which
 * costs far less. Appended lines are not synced, so a kill or a power cut can leave any bytes in their place. Each line
 * starts with a checksum of itself and all lines before it. The cursor ends before the first wrong line, which can
 * only repeat events.
 *
 * @module
 */
import { writeAllSync } from "../../encoding/bytes.ts";
import { BusError } from "../../errors/bus_error.ts";
import { toErrorCode } from "../../errors/error_code.ts";
import { openLocked, readLocked, writeLocked } from "../../files/locked_file.ts";
import { followOwnLink } from "../../files/own_link.ts";
import { directoryOf, unlessMissing } from "../../files/paths.ts";
import {
  copyPermissions,
  inheritPermissions,
  isGranted,
  type Permissions,
  PRIVATE_FILE,
  STICKY,
} from "../../files/writer.ts";
import { reasonOf } from "../../runtime/errors.ts";
import { type Cursor, type CursorRecord, CursorState } from "./cursor.ts";

const HEADER = "ollie cursor 2";

/** The file is replaced when the appended lines outnumber the old ones by more than this. */
const SPARE_LINES = 1000;

/** The initial value of the checksum, 32-bit FNV-1a. */
const CHECKSUM_BASIS = 0x811c9dc5;

/** The remedy for a damaged file. */
const REMEDY = "remove it to start again";

/** A cursor in a file. While it is open, no other process can open it. */
export class CursorFile implements Cursor {
  readonly state: CursorState = new CursorState();
  readonly #path: string;
  #file: Deno.FsFile | undefined;
  #checksum = CHECKSUM_BASIS;
  /** Number of records in the file when it was last replaced, and number of lines that have been appended since. */
  #kept = 0;
  #appended = 0;

  private constructor(path: string) {
    this.#path = path;
  }

  /**
   * Opens a cursor. The file need not exist.
   *
   * @param path the file
   * @throws {BusError} If the file is damaged, in use, or cannot be read and written.
   */
  static async open(path: string): Promise<CursorFile> {
    let cursor = new CursorFile(path);
    try {
      cursor = new CursorFile(followOwnLink(path));
      using file = await openLocked(cursor.#path);
      if (file !== undefined) {
        cursor.#load(readLocked(file));
        cursor.#write("replace");
      }
    } catch (error) {
      throw cursor.#failure(error);
    }
    return cursor;
  }

  record(record: CursorRecord): void {
    this.state.add(record);
    try {
      if (this.#file === undefined) this.#write("create");
      else if (this.#appended > SPARE_LINES + this.#kept) this.#write("replace");
      else writeAllSync(this.#file, this.#line(JSON.stringify(record)));
      this.#appended++;
    } catch (error) {
      // The file may have a part of the line, and the next checksum counts all of it. So the next change replaces the
      // file.
      this.#appended = Infinity;
      throw this.#failure(error);
    }
  }

  /** Closes the file, which unlocks it. */
  [Symbol.dispose](): void {
    this.#file?.close();
    this.#file = undefined;
  }

  #failure(error: unknown): BusError {
    return new BusError(
      toErrorCode(error),
      `cannot use the cursor ${this.#path}: ${reasonOf(error, directoryOf(this.#path))}`,
      {
        cause: error,
      },
    );
  }

  /** Restores the state from the file's text. */
  #load(text: string): void {
    const lines = text.split("\n");
    // A line without its newline is incomplete.
    lines.pop();
    if (lines.shift() !== HEADER) throw new Error(`it is damaged: it does not begin with "${HEADER}"; ${REMEDY}`);
    for (const line of lines) {
      const record = this.#parse(line);
      if (record === undefined) break;
      this.state.add(record);
    }
    if (this.state.reached === undefined) throw new Error(`it is damaged: it has no valid position; ${REMEDY}`);
  }

  /** Parses a line; `undefined` if its checksum is wrong. */
  #parse(line: string): CursorRecord | undefined {
    const json = line.slice(9);
    // A line with the right checksum was written by this class, which writes nothing but records.
    return this.#line(json) === `${line}\n` ? JSON.parse(json) : undefined;
  }

  /** Formats a record as the file's next line. */
  #line(json: string): string {
    for (let i = 0; i < json.length; i++) {
      this.#checksum = Math.imul(this.#checksum ^ json.charCodeAt(i), 0x01000193);
    }
    return `${(this.#checksum >>> 0).toString(16).padStart(8, "0")} ${json}\n`;
  }

  /** Writes a file with only the records that are still needed. */
  #write(how: "create" | "replace"): void {
    const records = this.state.compact();
    this.#checksum = CHECKSUM_BASIS;
    this.#appended = 0;
    this.#kept = records.length;
    const text = `${HEADER}\n${records.map((record) => this.#line(JSON.stringify(record))).join("")}`;
    const file = writeLocked(this.#path, text, choosePermissions(this.#path), how);
    this.#file?.close();
    this.#file = file;
  }
}

/** A cursor keeps its permissions. A new one is for the users who could replace it. */
function choosePermissions(path: string): Permissions {
  const old = unlessMissing(() => Deno.lstatSync(path));
  if (old !== undefined) return copyPermissions(old);
  const parent = directoryOf(path);
  const directory = isGranted("read", parent) ? unlessMissing(() => Deno.statSync(parent)) : undefined;
  if (directory === undefined || ((directory.mode ?? 0) & STICKY) !== 0) return PRIVATE_FILE;
  return inheritPermissions(directory, "writers' file");
}
