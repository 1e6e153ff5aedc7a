/**
 * A connection as a stream of Node, which `node:http` and `ws` take in place of a socket. So they serve a connection of
 * TCP, TLS or Iroh alike, and never accept one themselves: out of file descriptors, `node:http` stops accepting in
 * silence.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { Duplex } from "node:stream";
import { isTurnOver } from "../async/event_loop.ts";
import { messageOf } from "../runtime/errors.ts";
import type { MemoryOwner, SendBufferBudget } from "../runtime/memory_budget.ts";
import { closeStream, type DuplexStream } from "./input.ts";

/**
 * Bytes of a read on a quiet connection, and on a busy one. Ten thousand quiet ones should take little memory, and all
 * messages of one read are handled without a pause.
 */
const LEAST_BYTES = 512;
const MOST_BYTES = 16 * 1024;

/** Larger chunks are never copied, and count against the send budget. */
const SHORT_BYTES = 64 * 1024;

type Done = (error?: Error | null) => void;

/** A `Duplex` over a connection. A busy one yields between reads, so that it starves no others. */
export class NodeStream extends Duplex {
  /** The underlying connection. */
  readonly connection: DuplexStream;
  /** Number of bytes received. */
  bytesRead = 0;
  /** Number of bytes that the kernel has accepted. */
  bytesSent = 0;
  readonly #unread: SendBufferBudget | undefined;
  #buffer = new Uint8Array(LEAST_BYTES);
  #held: Promise<unknown> | undefined;
  /** The send budget's key and owner for the large chunk that is being written. */
  #long: { readonly memory: object; readonly owner: MemoryOwner } | undefined;

  /**
   * @param connection the connection, which closes with the stream
   * @param unread the memory that the long writes of all connections share. If it is full, it destroys a stream
   */
  constructor(connection: DuplexStream, unread?: SendBufferBudget) {
    super({ readableHighWaterMark: MOST_BYTES, writableHighWaterMark: SHORT_BYTES });
    this.connection = connection;
    this.#unread = unread;
  }

  /** Whether {@linkcode hold} keeps the stream from reading. */
  get isHeld(): boolean {
    return this.#held !== undefined;
  }

  /** Reads nothing more until a promise resolves. This applies backpressure to the peer. */
  hold(until: Promise<unknown>): void {
    const held = this.#held = until.then(() => {
      if (this.#held === held) this.#held = undefined;
    });
  }

  /** Closes the connection because of its peer. The stream first emits `drop` with the reason. */
  abandon(reason: string): this {
    if (!this.destroyed) this.emit("drop", reason);
    return this.destroy();
  }

  override _read(): void {
    if (this.#held !== undefined) {
      this.#resize(LEAST_BYTES);
      this.#held.then(() => this.#readSome());
    } else if (this.#buffer.length === MOST_BYTES && isTurnOver()) {
      // A read of a busy connection returns at once. Only before a timer does Deno poll the other sockets.
      setTimeout(() => this.#readSome());
    } else {
      this.#readSome();
    }
  }

  #readSome(): void {
    this.connection.read(this.#buffer).then((count) => {
      if (count === null) return this.push(null);
      const chunk = Buffer.from(this.#buffer.subarray(0, count));
      const { length } = this.#buffer;
      this.#resize(count === length ? Math.min(2 * length, MOST_BYTES) : count < length / 8 ? LEAST_BYTES : length);
      this.bytesRead += count;
      this.push(chunk);
    }).catch((error) => this.destroy(error));
  }

  #resize(bytes: number): void {
    if (bytes !== this.#buffer.length) this.#buffer = new Uint8Array(bytes);
  }

  override _writev(chunks: readonly { readonly chunk: Uint8Array }[], done: Done): void {
    const bytes = chunks.map(({ chunk }) => chunk);
    // Other connections may share a long chunk, so do not copy one.
    this.#writeAll(bytes.length === 1 || bytes.some(isLong) ? bytes : [Buffer.concat(bytes)], done);
  }

  async #writeAll(chunks: readonly Uint8Array[], done: Done): Promise<void> {
    try {
      for (const chunk of chunks) {
        if (isLong(chunk)) {
          this.#long = {
            memory: chunk.buffer,
            owner: { drop: () => this.abandon("the client reads too slowly, and others need the memory") },
          };
          this.#unread?.take(this.#long.memory, chunk.length, this.#long.owner);
        }
        for (let at = 0; at < chunk.length;) {
          const count = await this.connection.write(at === 0 ? chunk : chunk.subarray(at));
          at += count;
          this.bytesSent += count;
          if (this.#long !== undefined) this.#unread?.renew(chunk.buffer);
        }
        this.#giveLong();
      }
    } catch (error) {
      return done(new Error(messageOf(error), { cause: error }));
    }
    done();
  }

  #giveLong(): void {
    if (this.#long !== undefined) this.#unread?.give(this.#long.memory, this.#long.owner);
    this.#long = undefined;
  }

  override _final(done: Done): void {
    this.connection.closeWrite().then(() => done(), done);
  }

  override _destroy(error: Error | null, done: Done): void {
    this.#giveLong();
    closeStream(this.connection);
    done(error);
  }
}

function isLong({ length }: Uint8Array): boolean {
  return length > SHORT_BYTES;
}
