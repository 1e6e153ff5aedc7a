/**
 * Maps the offsets of reads to the bytes of a record: an event, a job, or the result of a publish. A record has no
 * fixed place in its file, since a mount moves one offset with each read and each write.
 *
 * @module
 */
import type { OpenMode } from "./file.ts";

/** The offsets of the current record of one fid. The record begins at the offset of its first read. */
export class RecordOffsets {
  readonly #isMount: boolean;
  #start: bigint | undefined;

  constructor({ isCloned }: Pick<OpenMode, "isCloned">) {
    this.#isMount = isCloned;
  }

  /** Returns the index in the record for the offset of a read. A read before the record's start moves the start. */
  toIndex(offset: bigint): number {
    if (this.#start === undefined || offset < this.#start) this.#start = offset;
    return Number(offset - this.#start);
  }

  /** Moves the record by the bytes of a successful write in a mount, so that the next read skips none of it. */
  skipWrite(bytes: number): void {
    if (this.#isMount && this.#start !== undefined) this.#start += BigInt(bytes);
  }

  /** Begins a record at an offset; without one, at that of the next read. */
  reset(start?: bigint): void {
    this.#start = start;
  }
}
