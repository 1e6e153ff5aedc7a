/**
 * Starts the writer thread, and exchanges its messages.
 *
 * The thread's program is `../writer_thread_main.ts`, which `deno task pack` turns into a text. A user's bundler takes
 * that along, but would not follow the URL of a module. The thread also needs no permission to read it.
 *
 * @module
 */
import type { MessagePort as NodeMessagePort } from "node:worker_threads";
import { BusError } from "../../platform/errors/bus_error.ts";
import { toErrorCode } from "../../platform/errors/error_code.ts";
import { type Caller, caller } from "../../platform/files/trust.ts";
import type { Command } from "../../platform/sqlite/group_commit.ts";
import { CorruptDatabaseError } from "../../platform/sqlite/sqlite.ts";
import program from "./writer_thread.json" with { type: "json" };

/** In Deno, a port of the web also has `ref` and `unref`, and Node's workers take it. Its type lacks that. */
type Port = MessagePort & NodeMessagePort;

/** Maximum time for which an exiting program waits for the thread, in milliseconds. */
const EXIT_TIMEOUT_MS = 1000;

/** An object that owns a writing connection. The arguments and results of its methods are plain data. */
export interface Writer {
  /** Closes the connection. A call that waits for a lock then fails. */
  close(): void;
}

/** The database of a writer: that of a `sqlite:` bus, or that of a directory's groups. */
export type WriterKind = "bus" | "groups";

/** An open writer, in either thread. */
export interface OpenWriter {
  call(command: Command): unknown;
  close(): unknown;
  closeSync(): void;
}

/** A request to the thread. `open` returns the writer's number. */
export type WriterRequest =
  | { readonly type: "open"; readonly kind: WriterKind; readonly caller: Caller; readonly path: string }
  | { readonly type: "call"; readonly writer: number; readonly command: Command }
  /** `done` is shared memory, in which the thread wakes a caller that blocks. */
  | { readonly type: "close"; readonly writer: number; readonly done?: Int32Array };

/** The answer to the request with the same id. */
export type WriterResponse = { readonly id: number } & ({ readonly result: unknown } | { readonly error: ErrorData });

/** An error as data. A structured clone would lose its class and its code. */
export interface ErrorData {
  readonly name: string;
  readonly message: string;
  readonly stack?: string;
  readonly code?: unknown;
  readonly cause?: ErrorData;
}

/** The thread that commits for all buses of a program. It does not keep the program running. */
export class WriterThread {
  readonly #port: Port;
  readonly #pending = new Map<number, PromiseWithResolvers<unknown>>();
  #lastId = 0;

  static async start(): Promise<WriterThread> {
    // A Web Worker cannot be unreferenced.
    const { Worker } = globalThis.process.getBuiltinModule("node:worker_threads");
    const worker = new Worker(program.source, { eval: true, env: {} });
    // The worker's own port visits each byte of a payload, which takes 0.2 s for a megabyte.
    const { port1, port2 } = new MessageChannel();
    worker.postMessage({ port: port2 }, [port2 as Port]);
    // A later error has no listener, so it ends the program, as it would in the caller's thread.
    await globalThis.process.getBuiltinModule("node:events").once(worker, "message");
    worker.unref();
    return new WriterThread(port1 as Port);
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

  async open(kind: WriterKind, path: string): Promise<OpenWriter> {
    const writer = Number(await this.#request({ type: "open", kind, path, caller }));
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

/** Rebuilds an error of the thread, with the class by which callers recognise it. */
function decodeError({ name, message, stack, code, cause }: ErrorData): Error {
  const classes: Record<string, new (message: string) => Error> = { ...Deno.errors, CorruptDatabaseError };
  const error = Object.assign(new (classes[name] ?? Error)(message), {
    stack,
    code,
    cause: cause && decodeError(cause),
  });
  return name === "BusError" ? new BusError(toErrorCode(error), message, { cause: error.cause }) : error;
}
