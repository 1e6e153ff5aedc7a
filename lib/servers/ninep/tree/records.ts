/**
 * Answers the reads of `event`, `event.json` and `pub.json`, which wait for records. A read returns one record. If the
 * record is longer than the read, the next reads return the rest. Two records never share a read, and no record is cut.
 * After the last record, each read returns nothing.
 *
 * In a mount, a program may seek within the current record: bash's `read` reads ahead, and seeks back to its delimiter.
 * Any other offset is ignored, also that of the record's start, since a client may send 0 with each read.
 *
 * @module
 */
import { hasPassed } from "../../../core/event/headers.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import type { MemoryBudget, MemoryOwner } from "../../../platform/runtime/memory_budget.ts";
import { UNREADABLE_PREFIX } from "../../../protocols/ninep/bus_error.ts";
import { Errno, NinepError } from "../../../protocols/ninep/error.ts";
import type { OpenMode, ReadRequest } from "./file.ts";
import { RecordOffsets } from "./record_offsets.ts";

/** An answer that was shorter than its read. */
interface ShortRead {
  readonly end: bigint;
  readonly shortfall: number;
  /** Whether the read was as long as a read can be. */
  readonly isMaxCount: boolean;
}

/** The longest read of a mount through 9pfuse. */
const FUSE_IOUNIT = 8192;

/** Bytes of an answer above which it waits for a turn. */
const LONG_ANSWER_BYTES = 64 * 1024;

/** An empty array that all fids share, since even an empty one takes 200 bytes. */
const EMPTY_BYTES: Uint8Array = new Uint8Array(0);

/** A record that is kept for the next reads of clients. Those that read the same event share its bytes. */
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
    for (const reader of this.#readers) reader.dropRecord();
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
  /** The current record, from where its offsets begin. It is empty once its memory has been dropped. */
  #record = EMPTY_BYTES;
  /** The length of the current record, and the index of the next byte to read. */
  #length = 0;
  #index = 0;
  readonly #offsets: RecordOffsets;
  /** The memory of the current record, while it is kept for another read. */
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
    this.#offsets = new RecordOffsets(openMode);
  }

  /** Answers a read once there is a record. */
  read(request: ReadRequest): void {
    if (this.#continuesShortRead(request)) return request.answer(EMPTY_BYTES);
    // A read that is sent before the answer to another cannot know its offset.
    if (this.#openMode.isCloned && this.#pendingReads.size === 0) this.#seek(request.offset);
    this.#pendingReads.add(request);
    this.#serve();
  }

  /** Continues at an offset, if that is within a record that the client has begun to read. */
  #seek(offset: bigint): void {
    if (this.#index === 0) return;
    const index = this.#offsets.toIndex(offset);
    if (index > 0 && index < this.#length) this.#index = index;
  }

  /** Accounts for a successful write, which moves the offset of a mount. */
  skipWrite(bytes: number): void {
    this.#offsets.skipWrite(bytes);
  }

  /** Drops a read. Its record goes to the next one. */
  flush(request: ReadRequest): void {
    this.#pendingReads.delete(request);
  }

  /** Drops the current record. Others may follow, even if that was the last one. */
  discard(): void {
    this.#generation++;
    this.#isAtEnd = false;
    this.#setRecord(EMPTY_BYTES);
    this.#failure = undefined;
    this.#lastShortRead = undefined;
  }

  /** Drops the bytes of the current record. A read that needs them fails. */
  dropRecord(): void {
    this.#record = EMPTY_BYTES;
    this.#partialRecord?.release(this);
    this.#partialRecord = undefined;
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
      } else if (
        Math.min(request.count, this.#length - this.#index) > LONG_ANSWER_BYTES && !this.#hasYielded && isTurnOver()
      ) {
        // Each answer is a copy. Hundreds in one turn would fill the budget of replies before a socket could take one.
        this.#yieldTurn();
      } else if (this.#index < this.#length) {
        this.#hasYielded = false;
        // The record may have waited since a read that the client has cancelled.
        if (hasPassed(this.expires)) this.#setRecord(EMPTY_BYTES);
        else if (this.#record.length > 0) this.#answer(request);
        else this.#reportDroppedRecord();
      } else if (this.#isAtEnd) {
        this.#pendingReads.delete(request);
        request.answer(EMPTY_BYTES);
      } else if (!this.#hasYielded && isTurnOver()) {
        // Thousands of fids may ask for a stored event at once, and it takes 5 ms to read 10 MiB.
        this.#yieldTurn();
      } else {
        this.#hasYielded = false;
        this.#fetchRecord();
      }
    }
  }

  #yieldTurn(): void {
    this.#isBlocked = true;
    waitForTurn().then(() => {
      this.#hasYielded = true;
      this.#resume();
    });
  }

  readonly #resume = () => {
    this.#isBlocked = false;
    this.#serve();
  };

  /** Requests the next record. If all reads are flushed meanwhile, the record or the error waits for the next read. */
  #fetchRecord(): void {
    this.#isBlocked = true;
    this.expires = undefined;
    this.#setRecord(EMPTY_BYTES);
    const generation = this.#generation;
    this.#nextRecord().then(
      (record) => {
        if (record !== undefined && generation === this.#generation) {
          this.#setRecord(record);
          this.#isAtEnd = record.length === 0;
        }
        this.#resume();
        // If the client has cancelled the read, or does not take its answers, the record stays in memory.
        if (this.#record === record) this.#keepRecord();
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
    // If the offset is ignored, the rest of the record begins there.
    if (this.#index === 0 || this.#offsets.toIndex(offset) !== this.#index) {
      if (this.#index > 0) this.#record = this.#record.subarray(this.#index);
      this.#length = this.#record.length;
      this.#index = 0;
      this.#offsets.reset(offset);
    }
    const isWhole = this.#index === 0 && this.#length <= count;
    const data = isWhole ? this.#record : this.#record.subarray(this.#index, this.#index + count);
    this.#index += data.length;
    if (this.#index < this.#length || this.#openMode.isCloned) this.#keepRecord();
    else this.#setRecord(EMPTY_BYTES);
    this.#lastShortRead = data.length === count ? undefined : {
      end: offset + BigInt(data.length),
      shortfall: count - data.length,
      isMaxCount: count === this.#openMode.iounit,
    };
    this.#pendingReads.delete(request);
    request.answer(data);
  }

  #reportDroppedRecord(): void {
    this.#setRecord(EMPTY_BYTES);
    const message =
      `${UNREADABLE_PREFIX}the server dropped the partly read event to free memory; read each event without pausing`;
    this.#failure = { error: new NinepError(message, Errno.EIO, { code: "unreadable" }) };
  }

  #setRecord(record: Uint8Array): void {
    this.dropRecord();
    this.#record = record;
    this.#length = record.length;
    this.#index = 0;
  }

  /** Counts the current record against the memory budget, which may drop it. */
  #keepRecord(): void {
    if (this.#record.length === 0) return;
    const { buffer } = this.#record;
    if (this.#partialRecord === undefined) {
      this.#partialRecord = partialRecords.get(buffer) ?? new PartialRecord(this.#openMode.memory, buffer.byteLength);
      partialRecords.set(buffer, this.#partialRecord);
    }
    this.#partialRecord.retain(this);
  }
}
