/**
 * The journal of a work group: `DIR/work/GROUP/jobs`. Each line is a JSON array of records. To change the group, a
 * process locks `DIR/work/GROUP/lock`, reads what others have added, and adds a line, or several for thousands of jobs.
 *
 * A line is whole or missing. If a process is killed while it writes, or the disk is full, the next one drops the part
 * of a line. When the journal has grown to a multiple of the state, a new file with the state takes its place.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { concatenated } from "../../../internal/bytes.ts";
import { createReplacement, discard, lockSoon } from "../../../internal/files/locked_file.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { isOutOfFiles } from "../../../internal/errors.ts";
import { isSame } from "../../../internal/files/plain_file.ts";
import { type GroupRecord, GroupState } from "../../../work/group_state.ts";
import { createLockFile } from "../lock_file.ts";
import { topicOfName } from "../name.ts";
import { shareAsEvents } from "../layout.ts";
import { checkedPath, type GroupPart, openShared, openToUse } from "./group_files.ts";
import { appendWithReserve, Reserve } from "./reserve.ts";

/** First line of the file. */
const HEADER = "ollie jobs 1";

/** Last line of a file that another one has replaced. */
const MOVED = "moved";

/** A journal is replaced when it has at least this size, in bytes, and is this many times as long as the state. */
const MIN_BYTES = 256 * 1024;
const GROWTH = 4;

/** Maximum bytes that are read at once. */
const CHUNK_BYTES = 256 * 1024;

/** Number of records in a line. One more follows if it must be stored with the last one. */
const LINE_RECORDS = 1000;

/** Maximum bytes of a line. Ollie writes shorter ones, so a longer one comes from another program. */
const MAX_LINE_BYTES = 8 * 1024 * 1024;

const NEWLINE = 10;

/** The journal of one group, in one process. */
export class Journal {
  /** Whether each change must survive a power cut. */
  isSynced = false;
  readonly #bus: string;
  readonly #group: GroupPart;
  readonly #path: string;
  readonly #lockPath: string;
  readonly #utf8 = new TextDecoder();
  readonly #chunk = new Uint8Array(CHUNK_BYTES);
  #file: Deno.FsFile;
  /** Opened when this process first changes the group. */
  #lock: Deno.FsFile | undefined;
  readonly #reserve: Reserve;
  #state = new GroupState(topicOfName);
  /** Number of bytes that have been read, up to the end of a line. */
  #size = 0;
  /** Size at which the file is replaced. */
  #maxSize = MIN_BYTES;
  /** Resolves when no step reads or changes the state. */
  #idle: Promise<unknown> = Promise.resolve();

  /**
   * Opens a journal, or creates it.
   *
   * @param bus the directory of the bus
   * @param group the directory of the group, which exists
   */
  constructor(bus: string, group: GroupPart) {
    this.#bus = bus;
    this.#group = group;
    this.#path = `${bus}/${group}/jobs`;
    this.#lockPath = `${bus}/${group}/lock`;
    this.#reserve = new Reserve(bus);
    this.#file = unlessMissing(() => openToUse(this.#path)) ?? openShared(bus, this.#path);
  }

  /**
   * Changes the group. No other process does so meanwhile.
   *
   * @param change records the changes in the state
   * @param onStored is called once the records are written, before another process can change the group
   * @returns the result of `change`
   * @throws the error of `change`; then nothing has changed
   */
  async change<Result>(change: (state: GroupState) => Result, onStored: () => void = () => {}): Promise<Result> {
    // The clients of a server can change hundreds of groups at the same moment.
    if (isTurnOver()) await yieldToEventLoop();
    const lock = await this.#lockSoon();
    try {
      return await this.#alone(async () => {
        await this.#read(true);
        const result = change(this.#state);
        const news = this.#state.takeNews();
        if (news.length > 0) await this.#append(await formatRecords(news));
        onStored();
        if (this.#size > this.#maxSize) await this.#replace();
        this.#reserve.fill();
        return result;
      }, () => true);
    } finally {
      lock.unlockSync();
    }
  }

  /** Reads what other processes have added, while other work has its turns. */
  refresh(): Promise<GroupState> {
    const read = async () => {
      await this.#read(false);
      return this.#state;
    };
    // The journal may name a new file that this process cannot open yet. Then the next read starts over.
    return this.#alone(read, isOutOfFiles);
  }

  /** Closes the files. */
  async close(): Promise<void> {
    await this.#idle;
    this.#file.close();
    this.#lock?.close();
  }

  /**
   * Does a step after those that were asked for before. They share the state and the place in the file.
   *
   * @param step the step
   * @param spoils whether the next step has to read the file from its start after an error of this one
   */
  #alone<Result>(step: () => Promise<Result>, spoils: (error: unknown) => boolean): Promise<Result> {
    const done = this.#idle.then(step).catch((error) => {
      if (spoils(error)) this.#startOver();
      throw error;
    });
    this.#idle = done.catch(() => {});
    return done;
  }

  /**
   * Locks the journal. The lock counts only as long as other processes find the same file. Since the file never
   * changes, programs that clean `/tmp` remove it after some days.
   */
  async #lockSoon(): Promise<Deno.FsFile> {
    const open = () => openShared(this.#bus, this.#lockPath, () => createLockFile(this.#lockPath));
    for (;;) {
      const lock = this.#lock ??= open();
      await lockSoon(lock, Infinity);
      const there = unlessMissing(() => Deno.lstatSync(this.#lockPath));
      if (there !== undefined && isSame(there, lock.statSync())) return lock;
      const other = unlessMissing(open);
      // The group has been deleted. Its workers soon learn of that.
      if (other === undefined) return lock;
      lock.close();
      this.#lock = other;
    }
  }

  /**
   * Reads to the end of the file, while other work has its turns.
   *
   * @param isLocked whether this process may change the file. Otherwise another one may be writing the last line
   */
  async #read(isLocked: boolean): Promise<void> {
    /** The parts of a line whose end has yet to be read, and their size. */
    let [parts, size]: [Uint8Array[], number] = [[], 0];
    for (;;) {
      const count = this.#file.readSync(this.#chunk) ?? 0;
      if (count === 0 || size > MAX_LINE_BYTES) {
        if (size > 0) this.#dropFrom(this.#size, isLocked);
        return;
      }
      const bytes = this.#chunk.subarray(0, count);
      const end = bytes.lastIndexOf(NEWLINE) + 1;
      if (end > 0) {
        const file = this.#file;
        const isGood = this.#applyLines(concatenated([...parts, bytes.subarray(0, end)]), isLocked);
        [parts, size] = [[], 0];
        if (!isGood) {
          if (this.#file === file) return;
          // Another file has taken its place. Read that one.
          continue;
        }
      }
      if (end < count) parts.push(bytes.slice(end));
      size += count - end;
      // Fewer bytes are the end of the file. Other processes wait for the lock, so do not rest there.
      if (count === CHUNK_BYTES && isTurnOver()) await yieldToEventLoop();
    }
  }

  /** Applies whole lines. Returns whether the rest of the file is worth reading. */
  #applyLines(bytes: Uint8Array, isLocked: boolean): boolean {
    for (let at = 0, end; at < bytes.length; at = end) {
      end = bytes.indexOf(NEWLINE, at) + 1;
      const line = this.#utf8.decode(bytes.subarray(at, end - 1));
      if (line === MOVED) {
        // Another process is about to replace the file. If this one has the lock, the other was killed before it could.
        if (!this.#follow()) this.#dropFrom(this.#size, isLocked);
        return false;
      }
      if (this.#size === 0) {
        if (line !== HEADER) throw new Error(`${this.#path} is damaged: it does not begin with "${HEADER}"`);
      } else if (!this.#apply(line)) {
        return this.#dropFrom(this.#size, isLocked), false;
      }
      this.#size += end - at;
    }
    return true;
  }

  /** Applies one line. Returns `false` if a power cut has damaged it. */
  #apply(line: string): boolean {
    try {
      const records = JSON.parse(line);
      // Another user may have written the line. Half of it must not count.
      if (!records.every(isRecord)) return false;
      for (const record of records) this.#state.apply(record);
      return true;
    } catch {
      return false;
    }
  }

  /** Goes back to the end of a line, and drops the rest if this process may change the file. */
  #dropFrom(size: number, isLocked: boolean): void {
    if (isLocked) this.#file.truncateSync(size);
    this.#file.seekSync(size, Deno.SeekMode.Start);
  }

  async #append(text: string): Promise<void> {
    const added = this.#size === 0 ? `${HEADER}\n${text}` : text;
    this.#size = appendWithReserve(this.#bus, this.#file, this.#size, added);
    if (this.isSynced) await this.#file.syncData();
  }

  /** Replaces the file by one with the present state, if that is much shorter. A full disk delays this. */
  async #replace(): Promise<void> {
    const text = `${HEADER}\n${await formatRecords(this.#state.snapshot())}`;
    this.#maxSize = Math.max(MIN_BYTES, GROWTH * text.length);
    if (this.#size <= this.#maxSize) return;
    const size = this.#size;
    let replacement;
    let directory;
    using opened = new DisposableStack();
    try {
      checkedPath(this.#bus, this.#group);
      // Open it before the rename: after that, this process must not go on with the old file.
      if (this.isSynced) directory = opened.use(Deno.openSync(`${this.#bus}/${this.#group}`));
      replacement = createReplacement(this.#path, text);
      shareAsEvents(this.#bus, replacement);
      // After a power cut, an empty file must not have replaced the old one.
      await replacement.file.syncData();
      // Other processes look for the new file when they come to this line.
      await this.#append(`${MOVED}\n`);
      Deno.renameSync(replacement.path, this.#path);
    } catch {
      if (replacement !== undefined) discard(replacement);
      this.#dropFrom(size, true);
      this.#size = size;
      this.#maxSize *= 2;
      return;
    }
    this.#use(replacement.file);
    await this.#read(true);
    await directory?.sync();
  }

  /** Opens the file that has replaced the present one. Returns `false` if there is none. */
  #follow(): boolean {
    const file = openToUse(this.#path);
    if (isSame(file.statSync(), this.#file.statSync())) {
      file.close();
      return false;
    }
    this.#use(file);
    return true;
  }

  /** Continues with another file, which has yet to be read. */
  #use(file: Deno.FsFile): void {
    this.#file.close();
    this.#file = file;
    this.#startOver();
    this.#maxSize = Math.max(MIN_BYTES, GROWTH * file.statSync().size);
  }

  /** Reads the file from its start again. */
  #startOver(): void {
    this.#state = new GroupState(topicOfName);
    this.#size = 0;
    this.#file.seekSync(0, Deno.SeekMode.Start);
  }
}

/** Whether a value has the parts without which it cannot be applied. */
function isRecord(value: unknown): value is GroupRecord {
  if (!Array.isArray(value)) return false;
  const [type, part] = value;
  return type === "add" ? Array.isArray(part) : type !== "group" || Array.isArray(part?.filters);
}

/** Formats records as lines. A single line would be too long if thousands of jobs have failed. */
async function formatRecords(records: Iterable<GroupRecord>): Promise<string> {
  let lines = "";
  let line: GroupRecord[] = [];
  for (const record of records) {
    // The next record is the position after these events. They must be stored together.
    if (line.push(record) < LINE_RECORDS || record[0] === "add") continue;
    lines += `${JSON.stringify(line)}\n`;
    line = [];
    if (isTurnOver()) await yieldToEventLoop();
  }
  return line.length === 0 ? lines : `${lines}${JSON.stringify(line)}\n`;
}
