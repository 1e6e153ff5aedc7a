/**
 * Answers the reads of `event`, `event.json` and `pub.json`, which wait for records. A read returns one record. If the
 * record is longer than the read, the next reads return the rest. Two records never share a read, no record is cut, and
 * the offset is ignored. After the last record, each read returns nothing.
 *
 * @module
 */
import { hasPassed } from "../../../core/event/headers.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import type { MemoryBudget, MemoryOwner } from "../../../platform/runtime/memory_budget.ts";
import { UNREADABLE_PREFIX } from "../../../protocols/ninep/bus_error.ts";
import { Errno, NinepError } from "../../../protocols/ninep/error.ts";
import type { OpenMode, ReadRequest } from "./file.ts";

/** An answer that was shorter than its read. */
interface ShortRead {
  readonly end: bigint;
  readonly shortfall: number;
  /** Whether the read was as long as a read can be. */
  readonly isMaxCount: boolean;
}

/** The longest read of a mount through 9pfuse. */
const FUSE_IOUNIT = 8192;

/** An empty array that all fids share, since even an empty one takes 200 bytes. */
const EMPTY_BYTES: Uint8Array = new Uint8Array(0);

/** A record that clients have read in part. Those that read the same event share its bytes. */
class PartialRecord implements MemoryOwner {
  readonly #readers = new Set<RecordReads>();
  readonly #memory: MemoryBudget;
  readonly #bytes: number;

  constructor(memory: MemoryBudget, bytes: number) {
    this.#memory = memory;
    this.#bytes = bytes;
  }

  /** Adds a reader, and renews the reservation so that the budget evicts in LRU order. */
  retain(reader: RecordReads): void {
    this.#readers.add(reader);
    this.#memory.release(this);
    this.#memory.reserve(this, this.#bytes);
  }

  release(reader: RecordReads): void {
    this.#readers.delete(reader);
    if (this.#readers.size === 0) this.#memory.release(this);
  }

  drop(): void {
    for (const reader of this.#readers) reader.dropRemainder();
  }
}

/** The partly read records, by their buffers. */
const partialRecords = new WeakMap<ArrayBufferLike, PartialRecord>();

/** The reads of one fid. It answers them in the order in which they came. */
export class RecordReads {
  /**
   * When the current record expires, in milliseconds since 1970. A record no longer expires once a client has begun to
   * read it.
   */
  expires: number | undefined;
  readonly #openMode: OpenMode;
  readonly #nextRecord: () => Promise<Uint8Array | undefined>;
  /** The unanswered reads, in order. */
  readonly #pendingReads = new Set<ReadRequest>();
  /** The rest of the current record. */
  #remainder = EMPTY_BYTES;
  /** The current record, once a part of it has been read. */
  #partialRecord: PartialRecord | undefined;
  #lastShortRead: ShortRead | undefined;
  /** The answer to the next read, if it is an error. */
  #failure: { readonly error: unknown } | undefined;
  /** Whether there are no more records. */
  #isAtEnd = false;
  /** Whether the fid waits for the next record, a turn, or the output to drain. */
  #isBlocked = false;
  /** Whether the fid has just yielded. It then fetches a record even if its turn is over. */
  #hasYielded = false;
  /** Number of calls of {@linkcode discard}. A record that was requested before the last call is dropped. */
  #generation = 0;

  /**
   * @param next returns the next record, an empty one after the last, or `undefined` to be called again. An error is
   * the answer to the oldest read
   */
  constructor(openMode: OpenMode, next: () => Promise<Uint8Array | undefined>) {
    this.#openMode = openMode;
    this.#nextRecord = next;
  }

  /** Answers a read once there is a record. */
  read(request: ReadRequest): void {
    if (this.#continuesShortRead(request)) return request.answer(EMPTY_BYTES);
    this.#pendingReads.add(request);
    this.#serve();
  }

  /** Drops a read. Its record goes to the next one. */
  flush(request: ReadRequest): void {
    this.#pendingReads.delete(request);
  }

  /** Drops the current record. Others may follow, even if that was the last one. */
  discard(): void {
    this.#generation++;
    this.#isAtEnd = false;
    this.#setRemainder(EMPTY_BYTES);
    this.#failure = undefined;
    this.#lastShortRead = undefined;
  }

  /** Drops the rest of a record, and reports that to the next read. */
  dropRemainder(): void {
    this.#setRemainder(EMPTY_BYTES);
    this.#lastShortRead = undefined;
    const message =
      `${UNREADABLE_PREFIX}its client read it too slowly, and others needed the memory; read it to its end at once`;
    this.#failure = { error: new NinepError(message, Errno.EIO, { code: "unreadable" }) };
  }

  /** Answers all waiting reads with an error. */
  fail(error: unknown): void {
    for (const request of this.#pendingReads) request.fail(error);
    this.#pendingReads.clear();
  }

  /**
   * Whether a read only asks for the bytes that the last answer lacked.
   *
   * For a program's read(2), Linux's mount sends Treads until the buffer is full or an answer is empty. Only then does
   * it return to the program. So after a short answer, the server answers a Tread with 0 bytes if it continues there
   * and asks for exactly the missing bytes. The program then receives each event at once, one for each read(2). Other
   * clients would take 0 bytes for the end of the file, so this only applies to fids that were opened as a mount opens
   * them.
   *
   * If the buffer is longer than a message, the Tread asks for more than the missing bytes: for the rest of the buffer,
   * or for as much as a read can have. In the latter case, the Tread may also be the next read(2) of plan9port's
   * 9pfuse, which needs no such answer. That mount speaks 9P2000, with short messages.
   */
  #continuesShortRead({ offset, count }: ReadRequest): boolean {
    const last = this.#lastShortRead;
    this.#lastShortRead = undefined;
    const { isCloned, dialect, iounit } = this.#openMode;
    if (last === undefined || !isCloned || offset !== last.end) return false;
    if (count === last.shortfall) return true;
    return last.isMaxCount && count > last.shortfall &&
      (count < iounit || dialect !== "9P2000" || iounit > FUSE_IOUNIT);
  }

  /**
   * Answers the waiting reads as far as there are records. This is not an async function, nor are those that it calls:
   * ten thousand fids may wait, and a suspended call takes half a kilobyte.
   */
  #serve(): void {
    for (let request; !this.#isBlocked && (request = this.#pendingReads.values().next().value) !== undefined;) {
      const backpressure = request.backpressure();
      if (backpressure !== undefined) {
        this.#isBlocked = true;
        backpressure.then(this.#resume);
      } else if (this.#failure !== undefined) {
        this.#pendingReads.delete(request);
        request.fail(this.#failure.error);
        this.#failure = undefined;
      } else if (this.#remainder.length > 0) {
        // The record may have waited since a read that the client has cancelled.
        if (hasPassed(this.expires)) this.#setRemainder(EMPTY_BYTES);
        else this.#answer(request);
      } else if (this.#isAtEnd) {
        this.#pendingReads.delete(request);
        request.answer(EMPTY_BYTES);
      } else if (!this.#hasYielded && isTurnOver()) {
        // Thousands of fids may ask for a stored event at once, and it takes 5 ms to read 10 MiB.
        this.#isBlocked = true;
        waitForTurn().then(() => {
          this.#hasYielded = true;
          this.#resume();
        });
      } else {
        this.#hasYielded = false;
        this.#fetchRecord();
      }
    }
  }

  readonly #resume = () => {
    this.#isBlocked = false;
    this.#serve();
  };

  /** Requests the next record. If all reads are flushed meanwhile, the record or the error waits for the next read. */
  #fetchRecord(): void {
    this.#isBlocked = true;
    this.expires = undefined;
    const generation = this.#generation;
    this.#nextRecord().then(
      (record) => {
        if (record !== undefined && generation === this.#generation) {
          this.#remainder = record;
          this.#isAtEnd = record.length === 0;
        }
        this.#resume();
        // If the client has cancelled the read, or does not take its answers, the record stays in memory.
        if (this.#remainder === record) this.#setRemainder(record);
      },
      (error) => {
        if (generation === this.#generation) this.#failure = { error };
        this.#resume();
      },
    );
  }

  #answer(request: ReadRequest): void {
    const { offset, count } = request;
    this.expires = undefined;
    const isWhole = this.#remainder.length <= count;
    const data = isWhole ? this.#remainder : this.#remainder.subarray(0, count);
    this.#setRemainder(isWhole ? EMPTY_BYTES : this.#remainder.subarray(count));
    this.#lastShortRead = data.length === count ? undefined : {
      end: offset + BigInt(data.length),
      shortfall: count - data.length,
      isMaxCount: count === this.#openMode.iounit,
    };
    this.#pendingReads.delete(request);
    request.answer(data);
  }

  /** Sets the rest of a record of which a part has been read. */
  #setRemainder(remainder: Uint8Array): void {
    this.#remainder = remainder;
    if (remainder.length === 0) {
      this.#partialRecord?.release(this);
      this.#partialRecord = undefined;
      return;
    }
    const { buffer } = remainder;
    if (this.#partialRecord === undefined) {
      this.#partialRecord = partialRecords.get(buffer) ?? new PartialRecord(this.#openMode.memory, buffer.byteLength);
      partialRecords.set(buffer, this.#partialRecord);
    }
    this.#partialRecord.retain(this);
  }
}
