/**
 * Answers the reads of a directory. Each gets as many whole entries as fit: read(5).
 *
 * In 9P2000 an offset counts bytes, and a client can only continue or begin again. In 9P2000.L it counts entries, and a
 * client can seek to any of them.
 *
 * A directory may have a million entries, so the server lists only as many as the client asks for.
 *
 * @module
 */
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import type { SingleFlight } from "../../../platform/async/single_flight.ts";
import { concatBytes } from "../../../platform/encoding/bytes.ts";
import type { MemoryOwner } from "../../../platform/runtime/memory_budget.ts";
import { encodeDirent, encodeStat } from "../../../protocols/ninep/codec.ts";
import { createStandardError, Errno, NinepError } from "../../../protocols/ninep/error.ts";
import { toDirent } from "../../../protocols/ninep/linux.ts";
import type { Stat } from "../../../protocols/ninep/message.ts";
import type { Directory, OpenFile, OpenMode, ReadRequest } from "../tree/file.ts";

/** Memory of an unfinished listing, and of each entry that it holds, in bytes. */
const LISTING_BYTES = 128 * 1024;
const ENTRY_BYTES = 1024;
/**
 * Bytes of entries after which a read is answered, even if it has room for more. They take three times as much memory.
 */
const PAGE_BYTES = 64 * 1024;

/** The reads of one fid. It answers them in the order in which they came. */
export class DirectoryReads implements OpenFile, MemoryOwner {
  readonly #directory: Directory;
  readonly #openMode: OpenMode;
  readonly #mutex: SingleFlight;
  /** The unanswered reads, in order. */
  readonly #pendingReads = new Set<ReadRequest>();
  #isAnswering = false;
  /** The entries to be read next, encoded, and those that follow them. */
  #entries: Uint8Array[] = [];
  #listing: AsyncIterator<readonly Stat[]> | undefined;
  /** The offset that the next read must have, unless it begins anew. */
  #offset: bigint | undefined;
  /** Number of entries that the listing has returned, and of those that the client has asked to skip. */
  #listedCount = 0n;
  #skipCount = 0n;
  /** Number of bytes by which the last answer was shorter than its read. */
  #shortfall: number | undefined;

  /**
   * @param openMode the mode in which the directory was opened
   * @param mutex lets one directory of the connection be listed at a time. If 16,384 fids had a page each, that would
   *   take gigabytes, and no listing would end much earlier than the last one
   */
  constructor(directory: Directory, openMode: OpenMode, mutex: SingleFlight) {
    this.#directory = directory;
    this.#openMode = openMode;
    this.#mutex = mutex;
  }

  /** Answers with the next entries, or with the first ones if the offset is 0. */
  read(request: ReadRequest): void {
    this.#pendingReads.add(request);
    if (this.#isAnswering) return;
    this.#isAnswering = true;
    this.#openMode.memory.release(this);
    if ("list" in this.#directory.entries) this.#mutex.runExclusive(() => this.#answerAll());
    else this.#answerAll();
  }

  /** Drops a read. The next one may have the same offset. */
  flush(request: ReadRequest): void {
    this.#pendingReads.delete(request);
  }

  close(): void {
    for (const request of this.#pendingReads) request.fail(new NinepError("the file was closed", Errno.EBADF));
    this.#pendingReads.clear();
    this.drop();
    this.#openMode.memory.release(this);
  }

  /** Drops the rest of a listing that the client has not read for long. Only 9P2000.L can continue it. */
  drop(): void {
    this.#listing?.return?.().catch(() => {});
    this.#listing = undefined;
    this.#entries = [];
    this.#offset = undefined;
  }

  /** Answers the waiting reads. Those of a directory that does not change are answered before the call returns. */
  async #answerAll(): Promise<void> {
    for (const request of this.#pendingReads) {
      try {
        if (request.offset === 0n || request.offset !== this.#offset) this.#restartListing(request.offset);
        if (this.#listing !== undefined) await this.#fillPage(request.count);
        const backpressure = request.backpressure();
        if (backpressure !== undefined) await backpressure;
        if (!this.#pendingReads.has(request)) continue;
        const data = this.#takeEntries(request.count);
        this.#pendingReads.delete(request);
        request.answer(data);
      } catch (error) {
        if (this.#pendingReads.delete(request)) request.fail(error);
      }
    }
    this.#isAnswering = false;
    // The listing has failed, or the client has closed the directory in the meantime.
    if (this.#offset === undefined) this.drop();
    const bytes = this.#entries.length * ENTRY_BYTES + (this.#listing === undefined ? 0 : LISTING_BYTES);
    if (bytes > 0) this.#openMode.memory.reserve(this, bytes);
  }

  #restartListing(offset: bigint): void {
    if (offset > 0n && this.#openMode.dialect !== "9P2000.L") throw createStandardError("badOffset");
    const { entries } = this.#directory;
    this.drop();
    this.#offset = this.#skipCount = offset;
    this.#listedCount = 0n;
    if ("list" in entries) this.#listing = entries.list()[Symbol.asyncIterator]();
    else for (const { stat } of entries.values()) this.#addEntry(stat);
  }

  /** Adds the next entry of the listing, unless it is to be skipped. Returns the bytes that it has added. */
  #addEntry(stat: Stat): number {
    if (++this.#listedCount <= this.#skipCount) return 0;
    const { dialect } = this.#openMode;
    const entry = dialect === "9P2000.L" ? encodeDirent(toDirent(stat, this.#listedCount)) : encodeStat(stat, dialect);
    this.#entries.push(entry);
    return entry.length;
  }

  /** Lists entries until they fill a read or a page, or there are no more. */
  async #fillPage(count: number): Promise<void> {
    let bytes = this.#entries.reduce((sum, { length }) => sum + length, 0);
    try {
      while (this.#listing !== undefined && bytes <= Math.min(count, PAGE_BYTES)) {
        if (isTurnOver()) await waitForTurn();
        if (this.#listing === undefined) return;
        const { done, value } = await this.#listing.next();
        if (done) {
          this.#listing = undefined;
          return;
        }
        for (const stat of value) bytes += this.#addEntry(stat);
      }
    } catch (error) {
      // The listing is incomplete, so the client has to begin again at offset 0.
      this.#offset = this.#listing = undefined;
      throw error;
    }
  }

  /** Takes the next entries that fit in a read. */
  #takeEntries(count: number): Uint8Array {
    let taken = 0;
    let bytes = 0;
    for (let entry; (entry = this.#entries[taken]) !== undefined && bytes + entry.length <= count; taken++) {
      bytes += entry.length;
    }
    // Linux's mount fills its buffer by several reads, and needs an answer of 0 bytes once no entry fits into the rest.
    if (bytes === 0 && count > 0 && count !== this.#shortfall && this.#entries.length > 0) {
      throw new NinepError(`a read of ${count} bytes has no room for an entry of the directory`, Errno.EINVAL);
    }
    const isReaddir = this.#openMode.dialect === "9P2000.L";
    this.#shortfall = bytes === 0 || isReaddir ? undefined : count - bytes;
    this.#offset = (this.#offset ?? 0n) + BigInt(isReaddir ? taken : bytes);
    return concatBytes(this.#entries.splice(0, taken));
  }
}
