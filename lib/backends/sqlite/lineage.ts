/**
 * Detects a database file that does not belong to its write-ahead log (WAL), such as a backup that was moved or copied
 * over it. SQLite would apply the WAL to any file, and corrupt it.
 *
 * The first commit of a WAL writes a lineage record, which names the record before it, and so do some later commits. So
 * the WAL names each record that its own file can have, wherever a checkpoint has got to. SQLite shows only the two
 * files combined, so this module reads them itself.
 *
 * @see https://sqlite.org/fileformat.html, sections 1.3 and 4.1
 * @see https://sqlite.org/howtocorrupt.html, sections 1.4 and 2.2
 * @module
 */
import { computeHashPair } from "../../platform/encoding/hash.ts";
import { openRegularFile } from "../../platform/files/regular_file.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { type OpenFile, system } from "../../platform/runtime/system.ts";
import { runIfUnused, type Sqlite } from "../../platform/sqlite/sqlite.ts";
import { type Frame, readAt, readFrames, readUint32, WAL_HEADER } from "../../platform/sqlite/wal.ts";
import { PAGE_BYTES } from "./schema.ts";

/** The page of the first table. Its only row is at the end of the page. */
const RECORD_PAGE = 3;
const MAX_RECORD_BYTES = 256;

const FILE_HEADER = { bytes: 100, writeVersion: 18, schemaCookie: 40 } as const;

/** The identities of a file and its WAL. A WAL has a new one once it is copied or moved. */
export interface Inodes {
  readonly file: string;
  readonly wal: string;
}

interface LineageRecord extends Inodes {
  /** The number of the record, a dash, and a random text. */
  readonly id: string;
  readonly parent: string;
  /** The schema cookie. A backup by SQLite has the record of its source, but another cookie. */
  readonly schemaCookie: number;
}

/** The state of the file without its WAL. */
interface FileState extends Pick<LineageRecord, "id" | "schemaCookie"> {
  readonly usesWal: boolean;
}

/** Identifies the files of a database. Their birth times count, since a file system reuses the number of an inode. */
export function identifyFiles(path: string): Inodes {
  const [file, wal] = [system.lstatSync(path), system.lstatSync(`${path}-wal`)]
    .map(({ ino, birthtime }) => `${ino} ${birthtime?.getTime()}`);
  return { file, wal: `${wal} ${computeHashPair(path)[0]}` };
}

/** Writes the next lineage record in the current transaction. */
export function writeLineage(sql: Sqlite, inodes: Inodes): void {
  const parent = sql.get<{ id: string }>("SELECT json ->> 'id' AS id FROM stamp")?.id ?? "0";
  const id = `${parseInt(parent) + 1}-${crypto.randomUUID().slice(0, 8)}`;
  const record: LineageRecord = { id, parent, schemaCookie: sql.readPragma("schema_version"), ...inodes };
  sql.run("INSERT OR REPLACE INTO stamp VALUES (1, ?)", JSON.stringify(record));
}

/** The statement that marks a copy as a backup. The first commit to the copy replaces the mark. */
export const MARK_BACKUP = "UPDATE stamp SET json = json_set(json, '$.file', 'backup')";

/** Whether a database has the mark of {@linkcode MARK_BACKUP}. */
export function hasBackupMark(sql: Sqlite): boolean {
  return sql.get("SELECT 1 FROM stamp WHERE json ->> 'file' = 'backup'") !== undefined;
}

/**
 * The descriptors of database files. Each stays open, for the next connection, until {@linkcode runIfUnused} shows that
 * closing it releases no lock.
 */
const descriptors = new Map<string, OpenFile>();

/** Whether a file belongs to its WAL. It leaves no descriptor open, so it checks only a database that is not in use. */
export function verifyIfUnused(path: string): boolean {
  if (system.lstatSync(`${path}-wal`).size === 0) return true;
  return runIfUnused(path, () => {
    const checker = new LineageChecker(path);
    try {
      return checker.verify();
    } finally {
      checker.closeFile();
    }
  }) ?? true;
}

/** Compares one file with its WAL, for as long as a connection is open. */
export class LineageChecker {
  readonly #path: string;
  readonly #inodes: Inodes;
  readonly #descriptorKey: string;
  #verified: FileState | undefined;

  constructor(path: string) {
    this.#path = path;
    this.#inodes = identifyFiles(path);
    this.#descriptorKey = `${this.#inodes.file} ${path}`;
    closeRemovedDescriptors();
  }

  /** Whether the file belongs to its WAL. It reads the WAL only if the file has changed. */
  verify(): boolean {
    for (;;) {
      const state = this.#readFileState();
      if (isSameState(state, this.#verified)) return true;
      using wal = openRegularFile(`${this.#path}-wal`);
      const header = readAt(wal, 0, WAL_HEADER.bytes);
      if (!this.#hasRegressed(state) && this.#matchesFrames(state, readFrames(wal, header, PAGE_BYTES))) {
        this.#verified = state;
        return true;
      }
      // Another process may have run a checkpoint meanwhile, and restarted the WAL.
      const isSameWal = readAt(wal, 0, WAL_HEADER.bytes).join() === header.join();
      if (isSameWal && isSameState(state, this.#readFileState())) return false;
    }
  }

  /** Accepts the file as a checkpoint of this connection has left it. To verify that would read the whole WAL. */
  acceptCheckpoint(): void {
    this.#verified = this.#readFileState();
  }

  /** Whether the file has gone back to an earlier state. This reveals a backup even beside an empty WAL. */
  #hasRegressed({ id, usesWal }: FileState): boolean {
    const before = this.#verified;
    return before !== undefined && (parseInt(id) < parseInt(before.id) || (before.usesWal && !usesWal));
  }

  #matchesFrames(state: FileState, frames: Iterable<Frame>): boolean {
    const ids = new Set<string>();
    const cookies = new Set<number>();
    const pages = new Set<number>();
    let beginsWithForeignCommit = false;
    for (const { pageNumber, page, pageCount } of frames) {
      if (!state.usesWal) return false;
      pages.add(pageNumber);
      if (pageNumber === 1) cookies.add(readUint32(page, FILE_HEADER.schemaCookie));
      const record = pageNumber === RECORD_PAGE ? parseRecord(page) : undefined;
      if (record !== undefined) {
        if (record.wal === this.#inodes.wal && record.file !== this.#inodes.file) return false;
        ids.add(record.parent).add(record.id);
        cookies.add(record.schemaCookie);
      }
      if (ids.has(state.id) && (beginsWithForeignCommit || cookies.has(state.schemaCookie))) return true;
      if (pageCount === 0) continue;
      // After VACUUM or `.restore`, the WAL has each page, and so fits any file.
      if (pages.size >= pageCount && Array.from({ length: pageCount }).every((_, at) => pages.has(at + 1))) return true;
      // Another program raises the cookie when it adds views, and does not record the old one.
      beginsWithForeignCommit ||= ids.size === 0;
    }
    return ids.size === 0;
  }

  #readFileState(): FileState {
    const file = descriptors.getOrInsertComputed(this.#descriptorKey, () => openRegularFile(this.#path));
    const header = readAt(file, 0, FILE_HEADER.bytes);
    return {
      id: parseRecord(readAt(file, RECORD_PAGE * PAGE_BYTES - MAX_RECORD_BYTES, MAX_RECORD_BYTES))?.id ?? "0",
      schemaCookie: readUint32(header, FILE_HEADER.schemaCookie),
      usesWal: header[FILE_HEADER.writeVersion] === 2,
    };
  }

  /** Closes the file. Call it only in {@linkcode runIfUnused}. */
  closeFile(): void {
    closeDescriptor(this.#descriptorKey);
  }
}

/** Closes the descriptors of removed files. A file that a recovery has replaced would keep its disk space. */
export function closeRemovedDescriptors(): void {
  for (const [key, file] of descriptors) if (tryOrUndefined(() => file.statSync().nlink) === 0) closeDescriptor(key);
}

function closeDescriptor(key: string): void {
  descriptors.get(key)?.close();
  descriptors.delete(key);
}

function isSameState(state: FileState, other: FileState | undefined): boolean {
  return state.id === other?.id && state.schemaCookie === other.schemaCookie && state.usesWal === other.usesWal;
}

const decoder = new TextDecoder();

function parseRecord(page: Uint8Array): LineageRecord | undefined {
  const start = page.lastIndexOf("{".charCodeAt(0));
  return start === -1 ? undefined : tryOrUndefined(() => JSON.parse(decoder.decode(page.subarray(start))));
}
