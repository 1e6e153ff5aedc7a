/**
 * Streams of bytes between threads, over a `MessagePort`. So a worker that may not use a connection itself can serve
 * its client.
 *
 * @module
 */
import { closeStream, type DuplexStream } from "../../platform/network/byte_stream.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";

/** A request of the worker: read up to a number of bytes, write some, or close one or both directions. */
type StreamCall = { readonly read: number } | { readonly write: Uint8Array } | "closeWrite" | "close";

/** The answer: the bytes that were read, the number of bytes that were written, or the reason for a failure. */
type CallResult = { readonly result: Uint8Array | number | null } | { readonly error: string };

/** The kinds of calls. At most one of each kind is pending. */
type CallKind = "read" | "write" | "closeWrite";

/**
 * Handles the requests from the other end of a port, until that end closes the stream.
 *
 * @param port the port, which is closed with the stream
 */
export function exposeStream(stream: DuplexStream, port: MessagePort): void {
  const send = (kind: CallKind, reply: CallResult) => port.postMessage([kind, reply]);
  const reply = (kind: CallKind, result: Promise<Uint8Array | number | null>) =>
    result.then((result) => send(kind, { result }), (error) => send(kind, { error: errorMessage(error) }));
  const read = async (bytes: number) => {
    const buffer = new Uint8Array(bytes);
    const count = await stream.read(buffer);
    return count === null ? null : buffer.slice(0, count);
  };
  port.onmessage = ({ data }: MessageEvent<StreamCall>) => {
    if (data === "close") {
      closeStream(stream);
      port.close();
    } else if (data === "closeWrite") {
      reply("closeWrite", stream.closeWrite().then(() => null));
    } else if ("read" in data) {
      reply("read", read(data.read));
    } else {
      reply("write", stream.write(data.write));
    }
  };
}

/** A stream whose connection belongs to the other end of a port. */
export class RemoteStream implements DuplexStream {
  readonly idleMs: number | undefined;
  readonly #port: MessagePort;
  readonly #pendingCalls = new Map<CallKind, PromiseWithResolvers<Uint8Array | number | null>>();
  #isClosed = false;

  /**
   * @param port one end of a channel, of which {@linkcode exposeStream} got the other end
   * @param idleMs the idle timeout of the exposed stream
   */
  constructor(port: MessagePort, idleMs: number | undefined) {
    this.idleMs = idleMs;
    this.#port = port;
    port.onmessage = ({ data: [kind, reply] }: MessageEvent<[CallKind, CallResult]>) => {
      const pending = this.#pendingCalls.get(kind);
      this.#pendingCalls.delete(kind);
      if ("error" in reply) pending?.reject(new Error(reply.error));
      else pending?.resolve(reply.result);
    };
  }

  /** Reads some bytes. Returns how many, or `null` at the end. */
  async read(buffer: Uint8Array): Promise<number | null> {
    const bytes = await this.#call("read", { read: buffer.length });
    if (!(bytes instanceof Uint8Array)) return null;
    buffer.set(bytes);
    return bytes.length;
  }

  /** Writes some bytes. Returns how many. */
  async write(bytes: Uint8Array): Promise<number> {
    // Copy the bytes, since a message with a part of a buffer would contain the whole buffer.
    return Number(await this.#call("write", { write: bytes.slice() }));
  }

  /** Closes the direction to the peer. */
  async closeWrite(): Promise<void> {
    await this.#call("closeWrite", "closeWrite");
  }

  /** Closes both directions. Pending reads and writes end. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#port.postMessage("close");
    this.#port.close();
    for (const { reject } of this.#pendingCalls.values()) reject(new Error("the stream was closed"));
  }

  #call(kind: CallKind, call: StreamCall): Promise<Uint8Array | number | null> {
    if (this.#isClosed) return Promise.reject(new Error("the stream was closed"));
    const pending = Promise.withResolvers<Uint8Array | number | null>();
    this.#pendingCalls.set(kind, pending);
    this.#port.postMessage(call);
    return pending.promise;
  }
}
