/**
 * Chooses the thread that commits to a database. SQLite blocks while it syncs, which would stall all clients of a server.
 *
 * All buses share one writer thread, which starts at the first write. Where it cannot start, the same code runs in the
 * caller's thread.
 *
 * @module
 */
import { isOutOfDescriptors } from "../../platform/runtime/errors.ts";
import { applyCommand, type Arguments, type Returned } from "../../platform/sqlite/group_commit.ts";
import type { OpenWriter, Writer, WriterKind, WriterThread } from "./writer_thread.ts";

/** Number of file descriptors that a new thread needs, with a margin. */
const THREAD_DESCRIPTORS = 16;

/** Resolves to `undefined` if writers run in the caller's thread. */
let sharedThread: Promise<WriterThread | undefined> | undefined;

/** Makes later writers commit directly. A caller with nothing else to do then saves the start of the thread. */
export function disableWriterThread(): void {
  sharedThread = Promise.resolve(undefined);
}

/** Describes how to open a writer. */
export interface WriterSource<Target extends Writer> {
  readonly kind: WriterKind;
  /** Opens a writer of that kind in the caller's thread. */
  readonly openWriter: (path: string) => Promise<Target>;
  readonly path: string;
  /** A file without locks, which is opened to count the free descriptors. */
  readonly probePath: string;
}

/** A writer in the thread, or else in the caller's. It opens at its first call. */
export class WriterHandle<Target extends Writer> {
  readonly #source: WriterSource<Target>;
  #opening: Promise<OpenWriter> | undefined;
  #writer: OpenWriter | undefined;
  #isClosed = false;

  constructor(source: WriterSource<Target>) {
    this.#source = source;
  }

  /** Calls a method of the writer. */
  async call<Method extends keyof Target>(
    method: Method,
    ...args: Arguments<Target[Method]>
  ): Promise<Returned<Target[Method]>> {
    if (this.#isClosed) throw new Error("the bus was closed");
    this.#opening ??= this.#open().catch((error) => {
      this.#opening = undefined;
      throw error;
    });
    this.#writer = await this.#opening;
    // A command has no type while it crosses between threads.
    return await this.#writer.call([method, ...args]) as Returned<Target[Method]>;
  }

  async #open(): Promise<OpenWriter> {
    const { kind, openWriter, path, probePath } = this.#source;
    if (sharedThread === undefined && hasFreeDescriptors(probePath)) {
      sharedThread = import("./writer_thread.ts").then(({ WriterThread }) => WriterThread.start()).catch(() =>
        undefined
      );
    }
    const thread = await sharedThread;
    if (thread !== undefined) return await thread.open(kind, path);
    const writer = await openWriter(path);
    const close = () => writer.close();
    return { call: (command) => applyCommand(writer, command), close, closeSync: close };
  }

  /** Closes the writer, after the transaction that it is committing. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    const writer = await this.#opening?.catch(() => undefined);
    await writer?.close();
  }

  /** Closes the writer of a program that is exiting, and so can await nothing. */
  closeSync(): void {
    if (!this.#isClosed) this.#writer?.closeSync();
    this.#isClosed = true;
  }
}

/** Deno panics if a new thread gets no file descriptor, and the clients of a server can take all of them. */
function hasFreeDescriptors(probePath: string): boolean {
  using files = new DisposableStack();
  try {
    for (let count = 0; count < THREAD_DESCRIPTORS; count++) files.use(Deno.openSync(probePath));
    return true;
  } catch (error) {
    return !isOutOfDescriptors(error);
  }
}
