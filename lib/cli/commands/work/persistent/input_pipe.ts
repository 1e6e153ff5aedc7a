/**
 * The standard input of a persistent command. It never blocks the worker, and shows how far the command has read.
 *
 * @module
 */
import { concatBytes } from "../../../../platform/encoding/bytes.ts";
import type { ChildProcesses } from "../children.ts";
import { type Descriptor, openPipe } from "../system.ts";

/** A pipe to a command. */
export class InputPipe implements Disposable {
  /** The read end, for the command. The worker keeps it open, so that the unread bytes outlast a crash. */
  readonly reader: Descriptor;
  readonly #writer: Descriptor;
  readonly #children: ChildProcesses;
  readonly #queue: Uint8Array[] = [];
  #writing: Promise<void> | undefined;
  #sentBytes = 0;
  #writtenBytes = 0;

  /** @throws {SystemError} If there are too many open files. */
  constructor(children: ChildProcesses) {
    this.#children = children;
    [this.reader, this.#writer] = openPipe();
    this.#writer.makeNonBlocking();
  }

  /** Number of bytes that the command has taken. It may have buffered some of them. */
  get readBytes(): number {
    return this.#writtenBytes - this.reader.countUnreadBytes();
  }

  /** Queues some bytes, and returns their offset in the input. */
  send(bytes: Uint8Array): number {
    this.#queue.push(bytes);
    // Jobs that arrive together share a write.
    this.#writing ??= Promise.resolve().then(() => this.#writeQueue());
    this.#sentBytes += bytes.length;
    return this.#sentBytes - bytes.length;
  }

  async #writeQueue(): Promise<void> {
    while (this.#queue.length > 0) {
      let bytes = concatBytes(this.#queue.splice(0));
      while (bytes.length > 0 && this.reader.isOpen) {
        const count = this.#writer.tryWrite(bytes);
        this.#writtenBytes += count;
        bytes = bytes.subarray(count);
        if (bytes.length > 0) await this.#children.waitUntilWritable(this.#writer);
      }
    }
    this.#writing = undefined;
  }

  /** Ends the input after the queued bytes. */
  async end(): Promise<void> {
    await this.#writing;
    this.#writer[Symbol.dispose]();
  }

  [Symbol.dispose](): void {
    // Without a reader, the wait for room in the pipe ends.
    this.reader[Symbol.dispose]();
    this.end();
  }
}
