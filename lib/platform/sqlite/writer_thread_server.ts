/**
 * The code that runs in the writer thread, and its messages. `writer_thread.ts` starts the thread and calls it.
 *
 * @module
 */
import { BusError } from "../errors/bus_error.ts";
import { toErrorCode } from "../errors/error_code.ts";
import { type Caller, caller } from "../files/trust.ts";
import { applyCommand, type Command } from "./group_commit.ts";
import { CorruptDatabaseError } from "./sqlite.ts";

/** An object that owns a writing connection. The arguments and results of its methods are plain data. */
export interface Writer {
  /** Closes the connection. A call that waits for a lock then fails. */
  close(): void;
}

/** A request to the thread. `open` calls the function `openWriter` of a module, and returns the writer's number. */
export type WriterRequest =
  | { readonly type: "open"; readonly module: string; readonly caller: Caller; readonly path: string }
  | { readonly type: "call"; readonly writer: number; readonly command: Command }
  /** `done` is shared memory, in which the thread wakes a caller that blocks. */
  | { readonly type: "close"; readonly writer: number; readonly done?: Int32Array };

/** The answer to the request with the same id. */
export type WriterResponse = { readonly id: number } & ({ readonly result: unknown } | { readonly error: ErrorData });

/** An error as data. A structured clone would lose its class and its code. */
interface ErrorData {
  readonly name: string;
  readonly message: string;
  readonly stack?: string;
  readonly code?: unknown;
  readonly cause?: ErrorData;
}

/** Answers the requests that arrive at a port. */
export function serveWriters(
  port: MessagePort,
  importWriter: (url: string) => Promise<{ openWriter(path: string): Promise<Writer> }>,
): void {
  const writers = new Map<number, Writer>();

  async function handle(id: number, request: WriterRequest): Promise<unknown> {
    if (request.type === "open") {
      Object.assign(caller, request.caller);
      const { openWriter } = await importWriter(request.module);
      writers.set(id, await openWriter(request.path));
      return id;
    }
    const writer = writers.get(request.writer);
    if (writer === undefined) throw new Error("the bus was closed");
    if (request.type === "call") return await applyCommand(writer, request.command);
    writers.delete(request.writer);
    writer.close();
    if (request.done === undefined) return;
    Atomics.store(request.done, 0, 1);
    Atomics.notify(request.done, 0);
  }

  const respond = (response: WriterResponse) => port.postMessage(response);
  port.onmessage = ({ data: [id, request] }: MessageEvent<[number, WriterRequest]>) => {
    handle(id, request).then(
      (result) => respond({ id, result }),
      (error) => respond({ id, error: encodeError(error) }),
    );
  };
}

function encodeError(error: unknown): ErrorData {
  if (!(error instanceof Error)) return { name: "Error", message: String(error) };
  const { name, message, stack } = error;
  const code = "code" in error ? error.code : undefined;
  return { name, message, stack, code, cause: error.cause === undefined ? undefined : encodeError(error.cause) };
}

/** Rebuilds an error of the thread, with the class by which callers recognise it. */
export function decodeError({ name, message, stack, code, cause }: ErrorData): Error {
  const classes: Record<string, new (message: string) => Error> = { ...Deno.errors, CorruptDatabaseError };
  const error = Object.assign(new (classes[name] ?? Error)(message), {
    stack,
    code,
    cause: cause && decodeError(cause),
  });
  return name === "BusError" ? new BusError(toErrorCode(error), message, { cause: error.cause }) : error;
}
