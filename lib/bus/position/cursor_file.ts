/**
 * A cursor in a file, which `ollie sub --cursor` uses.
 *
 * ```
 * ollie cursor 1
 * 5d41402a {"after":"2026-05-08T12:34:56,123456789+00:00_color","time":"2026-05-08T12:34:56.123456789Z","settled":{"time":"…"}}
 * 8d777f38 {"seen":"2026-05-08T12:35:01,000000001+00:00_color","time":"2026-05-08T12:35:01.000000001Z"}
 * 2a5b8d11 {"gone":"2026-05-08T12:35:00,000000001+00:00_color","time":"2026-05-08T12:35:00.000000001Z"}
 * ```
 *
 * The file is replaced atomically when it is opened and when it has grown. In between, each event appends a line. If a
 * window has some thousands of events, writing the whole file for each event would cost more than delivering it. Each
 * line starts with a checksum of itself and all lines before it. A last line without its newline belongs to an event
 * that was being handled when the process was killed, and does not count. Any other wrong line is reported as damage.
 *
 * @module
 */
import { writeAllSync } from "../../internal/bytes.ts";
import { moveWhereNoneIs, openLocked, readLocked, replaceLocked } from "../../internal/files/locked_file.ts";
import { followOwnLink } from "../../internal/files/own_link.ts";
import { reasonOf } from "../../internal/errors.ts";
import { directoryOf } from "../../internal/files/paths.ts";
import { type Cursor, type CursorRecord, CursorState, type Progress } from "./cursor.ts";
import { BusError } from "../errors.ts";
import type { EventKey } from "../event/event.ts";
import type { Position } from "./position.ts";

const HEADER = "ollie cursor 1";

/** The file is replaced when the appended lines outnumber the old ones by more than this. */
const SPARE_LINES = 1000;

/** Matches any start of an appended line. */
const TORN_LINE =
  /^(?:[0-9a-f]{0,8}|[0-9a-f]{8} (?:\{|\{"|\{"(?:s|se|see|g|go|gon)|\{"(?:seen|gone)(?:"|":|":"[^\0]*)?)?)$/;

/** The initial value of the checksum, 32-bit FNV-1a. */
const CHECKSUM_BASIS = 0x811c9dc5;

/** The remedy for a damaged file. */
const REMEDY = "remove it to start again";

/** A cursor in a file. While it is open, no other process can open it. */
export class CursorFile implements Cursor {
  readonly #path: string;
  readonly #state: CursorState;
  #file: Deno.FsFile | undefined;
  #checksum = CHECKSUM_BASIS;
  /** Number of events in the file when it was last replaced, and number of lines that have been appended since. */
  #kept = 0;
  #appended = 0;

  private constructor(path: string, state: CursorState) {
    this.#path = path;
    this.#state = state;
  }

  /**
   * Opens a cursor. The file need not exist.
   *
   * @param path the file
   * @param windowMs how far back events are remembered one by one, where the bus does not report when events arrived
   * @throws {BusError} If the file is damaged, in use, or cannot be read and written.
   */
  static async open(path: string, windowMs: number): Promise<CursorFile> {
    let cursor = new CursorFile(path, new CursorState(windowMs));
    try {
      cursor = new CursorFile(followOwnLink(path), cursor.#state);
      using file = await openLocked(cursor.#path);
      if (file !== undefined) {
        cursor.#load(readLocked(file), file.statSync().mtime?.getTime());
        cursor.#replace();
      }
    } catch (error) {
      throw cursor.#failure(error);
    }
    return cursor;
  }

  get position(): Position | undefined {
    return this.#file === undefined ? undefined : this.#state.position;
  }

  begin(position: Position): void {
    const isNew = this.#file === undefined;
    if (isNew) this.#state.begin(position);
    else if (!this.#state.resume(position)) return;
    try {
      this.#replace(isNew ? moveWhereNoneIs : undefined);
    } catch (error) {
      throw this.#failure(error);
    }
  }

  returned(event: EventKey): void {
    this.#state.returned(event);
  }

  record(event: EventKey, progress: Progress = {}): void {
    const record = this.#state.record(event, progress);
    this.#append(record, this.#state.size > SPARE_LINES && this.#state.canForgetMost());
  }

  recordGap(until: EventKey): void {
    const record = this.#state.recordGap(until);
    if (record !== undefined) this.#append(record);
  }

  /** Closes the file, which unlocks it. */
  [Symbol.dispose](): void {
    this.#file?.close();
    this.#file = undefined;
  }

  #append(record: CursorRecord, canShrink = false): void {
    try {
      if (canShrink || this.#appended > SPARE_LINES + this.#kept) this.#replace();
      else if (this.#file !== undefined) writeAllSync(this.#file, this.#line(JSON.stringify(record)));
      this.#appended++;
    } catch (error) {
      // The file may have a part of the line, and the next checksum counts all of it. So the next change replaces the
      // file.
      this.#appended = Infinity;
      throw this.#failure(error);
    }
  }

  #failure(error: unknown): BusError {
    return new BusError(`cannot use the cursor ${this.#path}: ${reasonOf(error, directoryOf(this.#path))}`, {
      cause: error,
    });
  }

  /** Restores the state from the file's text. `changed` is when the file last changed, in milliseconds since 1970. */
  #load(text: string, changed: number | undefined): void {
    const lines = text.split("\n");
    // After the last newline: nothing, or the line that was being written when the process was killed.
    const torn = lines.pop() ?? "";
    if (lines.shift() !== HEADER) throw new Error(`it is damaged: it does not begin with "${HEADER}"; ${REMEDY}`);
    lines.forEach((line, i) => {
      const record = this.#parse(line);
      if (record === undefined || (record.after === undefined) === (i === 0)) {
        throw new Error(`it is damaged: line ${i + 2} does not match its checksum; ${REMEDY}`);
      }
      this.#state.restore(record, changed);
    });
    if (!TORN_LINE.test(torn)) throw new Error(`it is damaged: its end does not match its checksum; ${REMEDY}`);
    if (lines.length === 0) throw new Error(`it is damaged: it ends after its first line; ${REMEDY}`);
  }

  /** Parses a line; `undefined` if it is not as it was written. */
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

  /** Replaces the file by one with only the records that are still needed. */
  #replace(put?: typeof moveWhereNoneIs): void {
    const records = this.#state.compact();
    this.#checksum = CHECKSUM_BASIS;
    this.#appended = 0;
    this.#kept = this.#state.size;
    const text = `${HEADER}\n${records.map((record) => this.#line(JSON.stringify(record))).join("")}`;
    const file = replaceLocked(this.#path, text, put);
    this.#file?.close();
    this.#file = file;
  }
}
