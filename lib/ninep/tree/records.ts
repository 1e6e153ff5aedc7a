/**
 * Answers the reads of `event`, `event.json` and `pub.json`, which wait for records. A read returns one record. If the
 * record is longer than the read, the next reads return the rest. Two records never share a read, no record is cut, and
 * the offset is ignored. After the last record, each read returns nothing.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../async/event_loop.ts";
import type { MemoryBudget, MemoryOwner } from "../../runtime/memory_budget.ts";
import { UNREADABLE } from "../protocol/bus_error.ts";
import { Errno, NinepError } from "../protocol/error.ts";
import type { OpenMode, ReadRequest } from "./file.ts";

/** An answer that was shorter than its read. */
interface ShortAnswer {
  readonly end: bigint;
  readonly lacking: number;
  /** Whether the read was as long as a read can be. */
  readonly longest: boolean;
}

/** The longest read of a mount through 9pfuse. */
const FUSE_IOUNIT = 8192;

/** Shared by all, since even an empty array takes 200 bytes. */
const NOTHING: Uint8Array = new Uint8Array(0);

/** A record that clients have read in part. Those that read the same event share its bytes. */
class BegunRecord implements MemoryOwner {
  readonly #readers = new Set<RecordReads>();
  readonly #memory: MemoryBudget;
  readonly #bytes: number;

  constructor(memory: MemoryBudget, bytes: number) {
    this.#memory = memory;
    this.#bytes = bytes;
  }

  /** Adds a reader, and renews the reservation so that the budget evicts in LRU order. */
  keepFor(reader: RecordReads): void {
    this.#readers.add(reader);
    this.#memory.give(this);
    this.#memory.take(this, this.#bytes);
  }

  release(reader: RecordReads): void {
    this.#readers.delete(reader);
    if (this.#readers.size === 0) this.#memory.give(this);
  }

  drop(): void {
    for (const reader of this.#readers) reader.dropRest();
  }
}

/** The partly read records, by their buffers. */
const begun = new WeakMap<ArrayBufferLike, BegunRecord>();

/** The reads of one fid. It answers them in the order in which they came. */
export class RecordReads {
  readonly #how: OpenMode;
  readonly #next: () => Promise<Uint8Array | undefined>;
  /** The unanswered reads, in order. */
  readonly #waiting = new Set<ReadRequest>();
  /** The rest of the current record. */
  #rest = NOTHING;
  /** The current record, once a part of it has been read. */
  #begun: BegunRecord | undefined;
  #last: ShortAnswer | undefined;
  /** The answer to the next read, if it is an error. */
  #failure: { readonly error: unknown } | undefined;
  /** Whether there are no more records. */
  #isOver = false;
  /** Whether it waits for the next record, a time slice, or the output to drain. */
  #asking = false;
  /** Whether it has just yielded. It then fetches a record even if the time slice is over. */
  #hasTurn = false;
  /** Number of calls of {@linkcode discard}. A record that was requested before the last call is dropped. */
  #discarded = 0;

  /**
   * @param how the mode of the file
   * @param next returns the next record, an empty one after the last, or `undefined` to be called again. An error is
   * the answer to the oldest read
   */
  constructor(how: OpenMode, next: () => Promise<Uint8Array | undefined>) {
    this.#how = how;
    this.#next = next;
  }

  /** Answers a read once there is a record. */
  read(request: ReadRequest): void {
    if (this.#completes(request)) return request.answer(NOTHING);
    this.#waiting.add(request);
    this.#serve();
  }

  /** Drops a read. Its record goes to the next one. */
  flush(request: ReadRequest): void {
    this.#waiting.delete(request);
  }

  /** Drops the current record. Others may follow, even if that was the last one. */
  discard(): void {
    this.#discarded++;
    this.#isOver = false;
    this.#setRest(NOTHING);
    this.#failure = undefined;
    this.#last = undefined;
  }

  /** Drops the rest of a record, and reports that to the next read. */
  dropRest(): void {
    this.#setRest(NOTHING);
    this.#last = undefined;
    const message =
      `${UNREADABLE}its client read it too slowly, and others needed the memory; read it to its end at once`;
    this.#failure = { error: new NinepError(message, Errno.EIO, { code: "unreadable" }) };
  }

  /** Answers all waiting reads with an error. */
  fail(error: unknown): void {
    for (const request of this.#waiting) request.fail(error);
    this.#waiting.clear();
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
  #completes({ offset, count }: ReadRequest): boolean {
    const last = this.#last;
    this.#last = undefined;
    const { copied, dialect, iounit } = this.#how;
    if (last === undefined || !copied || offset !== last.end) return false;
    if (count === last.lacking) return true;
    return last.longest && count > last.lacking && (count < iounit || dialect !== "9P2000" || iounit > FUSE_IOUNIT);
  }

  /**
   * Answers the waiting reads as far as there are records. This is not an async function, nor are those that it calls:
   * ten thousand fids may wait, and a suspended call takes half a kilobyte.
   */
  #serve(): void {
    for (let request; !this.#asking && (request = this.#waiting.values().next().value) !== undefined;) {
      const room = request.room();
      if (room !== undefined) {
        this.#asking = true;
        room.then(this.#resume);
      } else if (this.#failure !== undefined) {
        this.#waiting.delete(request);
        request.fail(this.#failure.error);
        this.#failure = undefined;
      } else if (this.#rest.length > 0) {
        this.#answer(request);
      } else if (this.#isOver) {
        this.#waiting.delete(request);
        request.answer(NOTHING);
      } else if (!this.#hasTurn && isTurnOver()) {
        // Thousands of fids may ask for a stored event at once, and it takes 5 ms to read 10 MiB.
        this.#asking = true;
        yieldToEventLoop().then(() => {
          this.#hasTurn = true;
          this.#resume();
        });
      } else {
        this.#hasTurn = false;
        this.#take();
      }
    }
  }

  readonly #resume = () => {
    this.#asking = false;
    this.#serve();
  };

  /** Requests the next record. If all reads are flushed meanwhile, the record or the error waits for the next read. */
  #take(): void {
    this.#asking = true;
    const discarded = this.#discarded;
    this.#next().then(
      (record) => {
        if (record !== undefined && discarded === this.#discarded) {
          this.#rest = record;
          this.#isOver = record.length === 0;
        }
        this.#resume();
        // If the client has cancelled the read, or does not take its answers, the record stays in memory.
        if (this.#rest === record) this.#setRest(record);
      },
      (error) => {
        if (discarded === this.#discarded) this.#failure = { error };
        this.#resume();
      },
    );
  }

  #answer(request: ReadRequest): void {
    const { offset, count } = request;
    const isWhole = this.#rest.length <= count;
    const data = isWhole ? this.#rest : this.#rest.subarray(0, count);
    this.#setRest(isWhole ? NOTHING : this.#rest.subarray(count));
    this.#last = data.length === count
      ? undefined
      : { end: offset + BigInt(data.length), lacking: count - data.length, longest: count === this.#how.iounit };
    this.#waiting.delete(request);
    request.answer(data);
  }

  /** Sets the rest of a record of which a part has been read. */
  #setRest(rest: Uint8Array): void {
    this.#rest = rest;
    if (rest.length === 0) {
      this.#begun?.release(this);
      this.#begun = undefined;
      return;
    }
    const { buffer } = rest;
    if (this.#begun === undefined) {
      this.#begun = begun.get(buffer) ?? new BegunRecord(this.#how.memory, buffer.byteLength);
      begun.set(buffer, this.#begun);
    }
    this.#begun.keepFor(this);
  }
}
