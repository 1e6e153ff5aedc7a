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
import { isTurnOver, yieldToEventLoop } from "../../async/event_loop.ts";
import { concatenated } from "../../encoding/bytes.ts";
import type { MemoryOwner } from "../../runtime/memory_budget.ts";
import { encodeDirent, encodeStat } from "../protocol/codec.ts";
import { Errno, NinepError, refusal } from "../protocol/error.ts";
import { direntOf } from "../protocol/linux.ts";
import type { Stat } from "../protocol/message.ts";
import type { Directory, OpenFile, OpenMode, ReadRequest } from "../tree/file.ts";

/** Memory of an unfinished listing, and of each entry that it holds, in bytes. */
const LISTING_BYTES = 128 * 1024;
const ENTRY_BYTES = 1024;
/**
 * Bytes of entries after which a read is answered, even if it has room for more. They take three times as much memory.
 */
const PAGE_BYTES = 64 * 1024;

/**
 * Lets one directory of a connection be listed at a time. If 16,384 fids had a page each, that would take gigabytes,
 * and no listing would end much earlier than the last one.
 */
export class Listings {
  #last = Promise.resolve();

  /** Waits until no other directory is being listed. Returns a function that releases the mutex. */
  async begin(): Promise<() => void> {
    const before = this.#last;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#last = promise;
    await before;
    return resolve;
  }
}

/** The reads of one fid. It answers them in the order in which they came. */
export class DirectoryReads implements OpenFile, MemoryOwner {
  readonly #directory: Directory;
  readonly #how: OpenMode;
  readonly #listings: Listings;
  /** The unanswered reads, in order. */
  readonly #waiting = new Set<ReadRequest>();
  #isAnswering = false;
  /** The entries to be read next, encoded, and those that follow them. */
  #entries: Uint8Array[] = [];
  #more: AsyncIterator<readonly Stat[]> | undefined;
  /** The offset that the next read must have, unless it begins anew. */
  #offset: bigint | undefined;
  /** Number of entries that the listing has returned, and of those that the client has asked to skip. */
  #listed = 0n;
  #skipped = 0n;
  /** Number of bytes by which the last answer was shorter than its read. */
  #lacking: number | undefined;

  /**
   * @param directory the directory to read
   * @param how the mode in which it was opened
   * @param listings serializes the listings of the connection
   */
  constructor(directory: Directory, how: OpenMode, listings: Listings) {
    this.#directory = directory;
    this.#how = how;
    this.#listings = listings;
  }

  /** Answers with the next entries, or with the first ones if the offset is 0. */
  read(request: ReadRequest): void {
    this.#waiting.add(request);
    if (!this.#isAnswering) this.#answerAll();
  }

  /** Drops a read. The next one may have the same offset. */
  flush(request: ReadRequest): void {
    this.#waiting.delete(request);
  }

  close(): void {
    for (const request of this.#waiting) request.fail(new NinepError("the file was closed", Errno.EBADF));
    this.#waiting.clear();
    this.drop();
    this.#how.memory.give(this);
  }

  /** Drops the rest of a listing that the client has not read for long. Only 9P2000.L can continue it. */
  drop(): void {
    this.#more?.return?.().catch(() => {});
    this.#more = undefined;
    this.#entries = [];
    this.#offset = undefined;
  }

  /** Answers the waiting reads. Those of a directory that does not change are answered before the call returns. */
  async #answerAll(): Promise<void> {
    this.#isAnswering = true;
    this.#how.memory.give(this);
    for (const request of this.#waiting) {
      const end = "list" in this.#directory.entries ? await this.#listings.begin() : undefined;
      try {
        if (!this.#waiting.has(request)) continue;
        if (request.offset === 0n || request.offset !== this.#offset) this.#begin(request.offset);
        if (this.#more !== undefined) await this.#list(request.count);
        const room = request.room();
        if (room !== undefined) await room;
        if (!this.#waiting.has(request)) continue;
        const data = this.#take(request.count);
        this.#waiting.delete(request);
        request.answer(data);
      } catch (error) {
        if (this.#waiting.delete(request)) request.fail(error);
      } finally {
        end?.();
      }
    }
    this.#isAnswering = false;
    // The listing has failed, or the client has closed the directory in the meantime.
    if (this.#offset === undefined) this.drop();
    const bytes = this.#entries.length * ENTRY_BYTES + (this.#more === undefined ? 0 : LISTING_BYTES);
    if (bytes > 0) this.#how.memory.take(this, bytes);
  }

  #begin(offset: bigint): void {
    if (offset > 0n && this.#how.dialect !== "9P2000.L") throw refusal("badOffset");
    const { entries } = this.#directory;
    this.drop();
    this.#offset = this.#skipped = offset;
    this.#listed = 0n;
    if ("list" in entries) this.#more = entries.list()[Symbol.asyncIterator]();
    else for (const { stat } of entries.values()) this.#add(stat);
  }

  /** Adds the next entry of the listing, unless it is to be skipped. Returns the bytes that it has added. */
  #add(stat: Stat): number {
    if (++this.#listed <= this.#skipped) return 0;
    const { dialect } = this.#how;
    const entry = dialect === "9P2000.L" ? encodeDirent(direntOf(stat, this.#listed)) : encodeStat(stat, dialect);
    this.#entries.push(entry);
    return entry.length;
  }

  /** Lists entries until they fill a read or a page, or there are no more. */
  async #list(count: number): Promise<void> {
    let bytes = this.#entries.reduce((sum, { length }) => sum + length, 0);
    try {
      while (this.#more !== undefined && bytes <= Math.min(count, PAGE_BYTES)) {
        if (isTurnOver()) await yieldToEventLoop();
        if (this.#more === undefined) return;
        const { done, value } = await this.#more.next();
        if (done) {
          this.#more = undefined;
          return;
        }
        for (const stat of value) bytes += this.#add(stat);
      }
    } catch (error) {
      // The listing is incomplete, so the client has to begin again at offset 0.
      this.#offset = this.#more = undefined;
      throw error;
    }
  }

  /** Takes the next entries that fit in a read. */
  #take(count: number): Uint8Array {
    let taken = 0;
    let bytes = 0;
    for (let entry; (entry = this.#entries[taken]) !== undefined && bytes + entry.length <= count; taken++) {
      bytes += entry.length;
    }
    // Linux's mount fills its buffer by several reads, and needs an answer of 0 bytes once no entry fits into the rest.
    if (bytes === 0 && count > 0 && count !== this.#lacking && this.#entries.length > 0) {
      throw new NinepError(`a read of ${count} bytes has no room for an entry of the directory`, Errno.EINVAL);
    }
    const isReaddir = this.#how.dialect === "9P2000.L";
    this.#lacking = bytes === 0 || isReaddir ? undefined : count - bytes;
    this.#offset = (this.#offset ?? 0n) + BigInt(isReaddir ? taken : bytes);
    return concatenated(this.#entries.splice(0, taken));
  }
}
