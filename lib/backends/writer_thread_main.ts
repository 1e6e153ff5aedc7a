/**
 * The program of the writer thread. After a change to it or to its imports, run `deno task pack`: the thread runs the
 * copy in `store/writer_thread.json`.
 *
 * @module
 */
import { parentPort } from "node:worker_threads";
import { caller } from "../platform/files/trust.ts";
import { applyCommand } from "../platform/sqlite/group_commit.ts";
import { openWriter as openGroupWriter } from "./directory/work/group_writer.ts";
import { openWriter as openBusWriter } from "./sqlite/writer.ts";
import type { ErrorData, Writer, WriterRequest, WriterResponse } from "./store/writer_thread.ts";

const writers = new Map<number, Writer>();

parentPort?.on("message", ({ port }: { port: MessagePort }) => {
  const respond = (response: WriterResponse) => port.postMessage(response);
  port.onmessage = ({ data: [id, request] }: MessageEvent<[number, WriterRequest]>) => {
    handleRequest(id, request).then(
      (result) => respond({ id, result }),
      (error) => respond({ id, error: encodeError(error) }),
    );
  };
  parentPort?.postMessage("ready");
});

async function handleRequest(id: number, request: WriterRequest): Promise<unknown> {
  if (request.type === "open") {
    Object.assign(caller, request.caller);
    const openWriter = request.kind === "bus" ? openBusWriter : openGroupWriter;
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

function encodeError(error: unknown): ErrorData {
  if (!(error instanceof Error)) return { name: "Error", message: String(error) };
  const { name, message, stack } = error;
  const code = "code" in error ? error.code : undefined;
  return { name, message, stack, code, cause: error.cause === undefined ? undefined : encodeError(error.cause) };
}
