/**
 * Sorts the keys of a million events in little memory, and in steps that do not block the event loop for long.
 *
 * @module
 */

/** Number of keys that are sorted at once, and number of those that are packed into one block. */
const RUN_SIZE = 8192;
const BLOCK_SIZE = 128;

/** Separates keys. No file name contains it. */
const SEPARATOR = "\0";

/** Sorted keys as bytes, which take half of the memory of strings and leave no garbage. */
interface Block {
  readonly first: string;
  readonly bytes: Uint8Array;
}

const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];

/** A merge sort. */
export class SortedKeys {
  /** Number of keys. */
  size = 0;
  #run: string[] = [];
  readonly #blocks: Block[] = [];

  /** Adds a key. */
  add(key: string): void {
    this.size++;
    if (this.#run.push(key) < RUN_SIZE) return;
    this.#run.sort();
    for (let at = 0; at < RUN_SIZE; at += BLOCK_SIZE) {
      const keys = this.#run.slice(at, at + BLOCK_SIZE);
      this.#blocks.push({ first: keys[0], bytes: encoder.encode(keys.join(SEPARATOR)) });
    }
    this.#run = [];
  }

  /** Returns the keys in order, in batches of at most `size`. Call it once. */
  *drainBatches(size: number): Generator<string[]> {
    const blocks = this.#blocks.sort((a, b) => a.first < b.first ? 1 : -1);
    for (let keys = this.#run; keys.length > 0 || blocks.length > 0;) {
      for (const { bytes } of blocks.splice(-Math.ceil(Math.max(size, RUN_SIZE) / BLOCK_SIZE))) {
        keys.push(...decoder.decode(bytes).split(SEPARATOR));
      }
      // No block that is left has a key before the first one of the next block.
      const next = blocks.at(-1)?.first;
      const end = keys.sort().findLastIndex((key) => next === undefined || key < next) + 1;
      for (let at = 0; at < end; at += size) yield keys.slice(at, Math.min(end, at + size));
      keys = keys.slice(end);
    }
  }
}
