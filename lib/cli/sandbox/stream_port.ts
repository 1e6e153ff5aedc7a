/**
 * Streams of bytes between threads, over a `MessagePort`. So a worker that may not use a connection itself can serve
 * its client.
 *
 * @module
 */
import { closeStream, type DuplexStream } from "../../network/input.ts";
import { messageOf } from "../../runtime/errors.ts";

/** A request of the worker: read up to a number of bytes, write some, or close one or both directions. */
type Call = { readonly read: number } | { readonly write: Uint8Array } | "closeWrite" | "close";

/** The answer: the bytes that were read, the number of bytes that were written, or the reason for a failure. */
type Answer = { readonly result: Uint8Array | number | null } | { readonly error: string };

/** The kinds of calls. At most one of each kind is pending. */
type Kind = "read" | "write" | "closeWrite";

/**
 * Handles the requests from the other end of a port, until that end closes the stream.
 *
 * @param stream the connection
 * @param port the port, which closes with it
 */
export function lendStream(stream: DuplexStream, port: MessagePort): void {
  const send = (kind: Kind, answer: Answer) => port.postMessage([kind, answer]);
  const answer = (kind: Kind, result: Promise<Uint8Array | number | null>) =>
    result.then((result) => send(kind, { result }), (error) => send(kind, { error: messageOf(error) }));
  const read = async (bytes: number) => {
    const buffer = new Uint8Array(bytes);
    const count = await stream.read(buffer);
    return count === null ? null : buffer.slice(0, count);
  };
  port.onmessage = ({ data }: MessageEvent<Call>) => {
    if (data === "close") {
      closeStream(stream);
      port.close();
    } else if (data === "closeWrite") {
      answer("closeWrite", stream.closeWrite().then(() => null));
    } else if ("read" in data) {
      answer("read", read(data.read));
    } else {
      answer("write", stream.write(data.write));
    }
  };
}

/** A stream whose connection belongs to the other end of a port. */
export class LentStream implements DuplexStream {
  readonly idleMs: number | undefined;
  readonly #port: MessagePort;
  readonly #waiting = new Map<Kind, PromiseWithResolvers<Uint8Array | number | null>>();
  #isClosed = false;

  /**
   * @param port one end of a channel, of which {@linkcode lendStream} got the other end
   * @param idleMs as the stream has it
   */
  constructor(port: MessagePort, idleMs: number | undefined) {
    this.idleMs = idleMs;
    this.#port = port;
    port.onmessage = ({ data: [kind, answer] }: MessageEvent<[Kind, Answer]>) => {
      const waiting = this.#waiting.get(kind);
      this.#waiting.delete(kind);
      if ("error" in answer) waiting?.reject(new Error(answer.error));
      else waiting?.resolve(answer.result);
    };
  }

  /** Reads some bytes. Returns how many, or `null` at the end. */
  async read(into: Uint8Array): Promise<number | null> {
    const bytes = await this.#call("read", { read: into.length });
    if (!(bytes instanceof Uint8Array)) return null;
    into.set(bytes);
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
    for (const { reject } of this.#waiting.values()) reject(new Error("the stream was closed"));
  }

  #call(kind: Kind, call: Call): Promise<Uint8Array | number | null> {
    if (this.#isClosed) return Promise.reject(new Error("the stream was closed"));
    const waiting = Promise.withResolvers<Uint8Array | number | null>();
    this.#waiting.set(kind, waiting);
    this.#port.postMessage(call);
    return waiting.promise;
  }
}
