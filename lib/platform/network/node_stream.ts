/**
 * A connection as a stream of Node, which `node:http` and `ws` take in place of a socket. So they serve a connection of
 * TCP, TLS or Iroh alike, and never accept one themselves: out of file descriptors, `node:http` stops accepting in
 * silence.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { Client, isTurnOver, runFor, waitForTurn } from "../async/fair_share.ts";
import { errorMessage } from "../runtime/errors.ts";
import type { MemoryOwner, SendBufferBudget } from "../runtime/memory_budget.ts";
import { closeStream, type DuplexStream } from "./byte_stream.ts";

/**
 * Bytes of a read on a quiet connection, and on a busy one. Ten thousand quiet ones should take little memory, and all
 * messages of one read are handled without a pause.
 */
const MIN_READ_BYTES = 512;
const MAX_READ_BYTES = 16 * 1024;

/** Maximum bytes of a read for a limited account. They can be hundreds of pings, which take milliseconds. */
const MAX_LIMITED_READ_BYTES = 2048;

/** Larger chunks are not joined with others, which would copy them. */
const MAX_COPIED_BYTES = 16 * 1024;

/** Larger chunks count against the send budget. */
const LARGE_CHUNK_BYTES = 64 * 1024;

/** Unsent bytes at which a writer gets backpressure. No budget counts them, and the kernel has a buffer of its own. */
const HIGH_WATER_BYTES = 8 * 1024;

type StreamCallback = (error?: Error | null) => void;

/** A `Duplex` over a connection. It hands on the received bytes in the turns of its client. */
export class NodeStream extends Duplex {
  /** The underlying connection. */
  readonly connection: DuplexStream;
  /** The client that pays for the handling of the received bytes. */
  client = new Client();
  /** Whether only a failed read ends the stream. A peer that has left may have sent bytes that wait for their turn. */
  ignoresWriteErrors = false;
  /** Whether received bytes wait for the client's turn. */
  isWaitingForTurn = false;
  /** Number of bytes received. */
  bytesRead = 0;
  /** Number of bytes that the kernel has accepted. */
  bytesSent = 0;
  /** The value of {@linkcode bytesSent} when the last write had ended. */
  #bytesSentBeforeWrite = 0;
  readonly #sendBudget: SendBufferBudget | undefined;
  #readBuffer = new Uint8Array(MIN_READ_BYTES);
  #readPause: Promise<unknown> | undefined;
  /** The send budget's key and owner for the large chunk that is being written. */
  #reservation: { readonly memory: object; readonly owner: MemoryOwner } | undefined;

  /**
   * @param connection the connection, which closes with the stream
   * @param sendBudget the memory that the long writes of all connections share. If it is full, it destroys a stream
   */
  constructor(connection: DuplexStream, sendBudget?: SendBufferBudget) {
    super({ readableHighWaterMark: MAX_READ_BYTES, writableHighWaterMark: HIGH_WATER_BYTES });
    this.connection = connection;
    this.#sendBudget = sendBudget;
  }

  /** Number of bytes that the kernel has yet to accept. Unlike `writableLength`, it falls during a long write. */
  get unsentBytes(): number {
    return Math.max(0, this.writableLength - (this.bytesSent - this.#bytesSentBeforeWrite));
  }

  /** Whether {@linkcode suspendReads} keeps the stream from reading. */
  get isReadSuspended(): boolean {
    return this.#readPause !== undefined;
  }

  /** Reads nothing more until a promise resolves. This applies backpressure to the peer. */
  suspendReads(until: Promise<unknown>): void {
    const pause = this.#readPause = until.then(() => {
      if (this.#readPause === pause) this.#readPause = undefined;
    });
  }

  /** Closes the connection because of its peer. The stream first emits `drop` with the reason. */
  dropConnection(reason: string): this {
    if (!this.destroyed) this.emit("drop", reason);
    return this.destroy();
  }

  override _read(): void {
    this.#readChunk().catch((error) => this.destroy(error));
  }

  async #readChunk(): Promise<void> {
    if (this.#readPause !== undefined) {
      this.#resizeReadBuffer(MIN_READ_BYTES);
      await this.#readPause;
    }
    const count = await this.connection.read(this.#readBuffer);
    if (count === null) return void this.push(null);
    const chunk = Buffer.from(this.#readBuffer.subarray(0, count));
    const { length } = this.#readBuffer;
    const maxBytes = this.client.account.isLimited ? MAX_LIMITED_READ_BYTES : MAX_READ_BYTES;
    if (count === length) this.#resizeReadBuffer(Math.min(2 * length, maxBytes));
    else if (count < length / 8) this.#resizeReadBuffer(MIN_READ_BYTES);
    this.bytesRead += count;
    // All that the bytes cause happens in the client's turn: parsing, answers to pings, and refusals.
    await runFor(this.client, async () => {
      this.isWaitingForTurn = isTurnOver();
      if (this.isWaitingForTurn) await waitForTurn();
      this.isWaitingForTurn = false;
      this.push(chunk);
    });
  }

  #resizeReadBuffer(bytes: number): void {
    if (bytes !== this.#readBuffer.length) this.#readBuffer = new Uint8Array(bytes);
  }

  override _writev(chunks: readonly { readonly chunk: Uint8Array }[], done: StreamCallback): void {
    const bytes = chunks.map(({ chunk }) => chunk);
    const canJoin = bytes.length > 1 && bytes.every(({ length }) => length <= MAX_COPIED_BYTES);
    this.#writeAll(canJoin ? [Buffer.concat(bytes)] : bytes, done);
  }

  async #writeAll(chunks: readonly Uint8Array[], done: StreamCallback): Promise<void> {
    try {
      for (const chunk of chunks) {
        if (chunk.length > LARGE_CHUNK_BYTES) {
          this.#reservation = {
            memory: chunk.buffer,
            owner: { drop: () => this.dropConnection("the client reads too slowly, and the send buffers are full") },
          };
          this.#sendBudget?.reserve(this.#reservation.memory, chunk.length, this.#reservation.owner);
        }
        for (let offset = 0; offset < chunk.length;) {
          const count = await this.connection.write(offset === 0 ? chunk : chunk.subarray(offset));
          offset += count;
          this.bytesSent += count;
          if (this.#reservation !== undefined) this.#sendBudget?.touch(chunk.buffer);
        }
        this.#releaseReservation();
      }
    } catch (error) {
      if (!this.ignoresWriteErrors) return done(new Error(errorMessage(error), { cause: error }));
      this.#releaseReservation();
    }
    this.#bytesSentBeforeWrite = this.bytesSent;
    done();
  }

  #releaseReservation(): void {
    if (this.#reservation !== undefined) this.#sendBudget?.release(this.#reservation.memory, this.#reservation.owner);
    this.#reservation = undefined;
  }

  override _final(done: StreamCallback): void {
    this.connection.closeWrite().then(() => done(), done);
  }

  override _destroy(error: Error | null, done: StreamCallback): void {
    this.#releaseReservation();
    closeStream(this.connection);
    done(error);
  }
}

/** Returns a socket of `node:net` or `node:tls` as a connection. The socket must allow half-close. */
export function adaptNodeSocket(socket: Socket): DuplexStream {
  // Reads and writes report the errors.
  const chunks = socket.on("error", () => {}).iterator({ destroyOnReturn: false });
  let unread: Uint8Array | undefined;
  return {
    remoteAddr: { transport: "tcp", hostname: socket.remoteAddress },
    async read(buffer) {
      if (!unread?.length) unread = (await chunks.next()).value;
      if (unread === undefined) return null;
      const count = Math.min(unread.length, buffer.length);
      buffer.set(unread.subarray(0, count));
      unread = unread.subarray(count);
      return count;
    },
    write(bytes) {
      // A socket reports only the end of a write, and the caller must see that a slow client makes progress.
      const part = bytes.subarray(0, LARGE_CHUNK_BYTES);
      return new Promise((resolve, reject) =>
        socket.write(part, (error) => error ? reject(error) : resolve(part.length))
      );
    },
    closeWrite: () => new Promise((resolve) => socket.end(resolve)),
    close: () => socket.destroy(),
  };
}
