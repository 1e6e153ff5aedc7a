/**
 * The thread that commits to databases. SQLite blocks while it syncs, which would stall all clients of a server.
 *
 * All buses share one thread. It starts at the first write, and does not keep the program running. Where it cannot
 * start, as in a user's bundle, the same code runs in the caller's thread.
 *
 * @module
 */
import type { MessagePort as NodeMessagePort } from "node:worker_threads";
import { caller } from "../files/trust.ts";
import { isOutOfDescriptors } from "../runtime/errors.ts";
import { applyCommand, type Arguments, type Command, type Returned } from "./group_commit.ts";
import { decodeError, type Writer, type WriterRequest, type WriterResponse } from "./writer_thread_server.ts";

/** Only a thread of `node:worker_threads` can be unreferenced, and that takes no `https:` URL as its module. */
const THREAD_SOURCE = `
  const { parentPort } = require("node:worker_threads");
  parentPort.on("message", ({ module, port }) => import(module)
    .then(({ serveWriters }) => serveWriters(port, (url) => import(url)))
    .then(() => parentPort.postMessage(true), () => parentPort.postMessage(false)));`;

/** In Deno, a port of the web also has `ref` and `unref`, and Node's workers take it. Its type lacks that. */
type Port = MessagePort & NodeMessagePort;

/** Maximum time for which an exiting program waits for the thread, in milliseconds. */
const EXIT_TIMEOUT_MS = 1000;

/** Number of file descriptors that a new thread needs, with a margin. */
const THREAD_DESCRIPTORS = 16;

/** An open writer, in either thread. */
interface OpenWriter {
  call(command: Command): unknown;
  close(): unknown;
  closeSync(): void;
}

/** Resolves to `undefined` if writers run in the caller's thread. */
let sharedThread: Promise<WriterThread | undefined> | undefined;

/** Makes later writers commit directly. A caller with nothing else to do then saves the start of the thread. */
export function disableWriterThread(): void {
  sharedThread = Promise.resolve(undefined);
}

/** Returns the directory of the thread's modules, if it needs a permission to read them and this thread has that. */
export function findReadableModules(): URL | undefined {
  if (Deno.build.standalone || !import.meta.url.startsWith("file:")) return undefined;
  // The bundle of the command line is flat.
  const path = new URL(import.meta.url.replace(/(platform\/sqlite\/writer_thread\.ts|[^/]*)$/, ""));
  const { state, partial } = Deno.permissions.querySync({ name: "read", path });
  return state === "granted" && !partial ? path : undefined;
}

/** Describes how to open a writer. */
export interface WriterSource<Target extends Writer> {
  /** The module from which the thread imports `openWriter`. The caller imports it too, so a compiled program has it. */
  readonly module: URL;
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
    const { module, openWriter, path, probePath } = this.#source;
    if (sharedThread === undefined && hasFreeDescriptors(probePath)) {
      sharedThread = WriterThread.start().catch(() => undefined);
    }
    // The thread may fail to load the module. An error of the database recurs below.
    const remote = await (await sharedThread)?.open(module, path).catch(() => undefined);
    if (remote !== undefined) return remote;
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

class WriterThread {
  readonly #port: Port;
  readonly #pending = new Map<number, PromiseWithResolvers<unknown>>();
  #lastId = 0;

  /** Returns `undefined`, or throws, if a thread cannot load Ollie's modules. */
  static async start(): Promise<WriterThread | undefined> {
    const module = new URL("./writer_thread_server.ts", import.meta.url);
    // Beside a user's bundle, a file of that name is not Ollie's.
    if (module.pathname.endsWith(".ts") && !import.meta.url.endsWith("/platform/sqlite/writer_thread.ts")) {
      return undefined;
    }
    // Deno would ask the user for the permission.
    if (module.protocol === "file:" && !Deno.build.standalone && !findReadableModules()) return undefined;
    const { Worker } = globalThis.process.getBuiltinModule("node:worker_threads");
    const worker = new Worker(THREAD_SOURCE, { eval: true, env: {} });
    // The worker's own port visits each byte of a payload, which takes 0.2 s for a megabyte.
    const { port1, port2 } = new MessageChannel();
    worker.postMessage({ module: module.href, port: port2 }, [port2 as Port]);
    // A later error has no listener, so it ends the program, as it would in the caller's thread.
    const [isLoaded] = await globalThis.process.getBuiltinModule("node:events").once(worker, "message");
    worker.unref();
    if (isLoaded) return new WriterThread(port1 as Port);
    await worker.terminate();
  }

  private constructor(port: Port) {
    this.#port = port;
    port.onmessage = ({ data: response }: MessageEvent<WriterResponse>) => {
      const request = this.#pending.get(response.id);
      this.#pending.delete(response.id);
      if (this.#pending.size === 0) port.unref();
      if ("error" in response) request?.reject(decodeError(response.error));
      else request?.resolve(response.result);
    };
  }

  async open(module: URL, path: string): Promise<OpenWriter> {
    const writer = Number(await this.#request({ type: "open", module: module.href, path, caller }));
    return {
      call: (command) => this.#request({ type: "call", writer, command }),
      close: () => this.#request({ type: "close", writer }),
      closeSync: () => {
        const done = new Int32Array(new SharedArrayBuffer(4));
        this.#request({ type: "close", writer, done });
        Atomics.wait(done, 0, 0, EXIT_TIMEOUT_MS);
      },
    };
  }

  #request(request: WriterRequest): Promise<unknown> {
    const id = ++this.#lastId;
    this.#port.postMessage([id, request]);
    const response = Promise.withResolvers();
    this.#pending.set(id, response);
    this.#port.ref();
    return response.promise;
  }
}
