/**
 * Buffers the bytes that a connection has received until they are consumed.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";

/**
 * A connection, such as a `Deno.Conn`.
 *
 * @internal
 */
export interface ByteStream {
  /** The address of the peer. A connection that does not use IP has no `hostname`. */
  readonly remoteAddr?: { readonly transport: string; readonly hostname?: string | undefined } | undefined;
  /** Reads some bytes. Returns how many, or `null` at the end. */
  read(buffer: Uint8Array): Promise<number | null>;
  /** Writes some bytes. Returns how many. */
  write(bytes: Uint8Array): Promise<number>;
  /** Closes both directions. Pending reads and writes end. */
  close(): void;
}

/**
 * A connection that supports half-close.
 *
 * @internal
 */
export interface DuplexStream extends ByteStream {
  /**
   * How long the peer of a WebSocket may be silent, in milliseconds. A stream sets this if the system takes long to
   * report that the peer has gone.
   *
   * @default what the server allows
   */
  readonly idleMs?: number | undefined;
  /** Shuts down the write side. */
  closeWrite(): Promise<void>;
}

/** A client's connection over TCP, which can begin TLS later. */
export interface TcpConnection {
  /** The unencrypted stream. */
  readonly stream: ByteStream;
  /**
   * Begins TLS, and returns the stream that replaces {@linkcode stream}. No read may be pending.
   *
   * @param caCerts additional certificates to trust, in PEM format
   * @param name the host for which the certificate must be valid; an IPv6 address has no brackets
   * @throws {Error} If the server's certificate is not trusted, or is not for that host.
   */
  startTls(caCerts: string[], name: string): Promise<ByteStream>;
}

/**
 * Closes a connection, unless it is closed.
 *
 * @param stream the connection; `undefined` does nothing
 */
export function closeStream(stream: ByteStream | undefined): void {
  // The stream may be closed already.
  tryOrUndefined(() => stream?.close());
}

/** Bytes of the buffer of a quiet connection. Ten thousand of them should take little memory. */
const MIN_BUFFER_BYTES = 1024;

/** Bytes of the buffer of a busy connection, unless its user needs more at once. */
const BUSY_BUFFER_BYTES = 64 * 1024;

/** Maximum bytes of a buffer that stays although most of it is empty. */
const MAX_SPARSE_BUFFER_BYTES = 1024 * 1024;

/** The received bytes of one connection. */
export class ReadBuffer {
  readonly #stream: ByteStream;
  #buffer = new Uint8Array(MIN_BUFFER_BYTES);
  #start = 0;
  #end = 0;

  constructor(stream: ByteStream) {
    this.#stream = stream;
  }

  /** The bytes that have not been consumed, valid until the next {@linkcode fill}. */
  get bytes(): Uint8Array {
    return this.#buffer.subarray(this.#start, this.#end);
  }

  /** Number of bytes that have not been consumed. */
  get size(): number {
    return this.#end - this.#start;
  }

  /**
   * Consumes bytes.
   *
   * @param count number of bytes, at most {@linkcode size}
   */
  consume(count: number): void {
    this.#start += count;
    // No budget counts the spare room, and the connection may stall before its next read.
    if (this.#buffer.length > MAX_SPARSE_BUFFER_BYTES && this.size < this.#buffer.length / 4) {
      const rest = this.bytes;
      this.#buffer = new Uint8Array(Math.max(MIN_BUFFER_BYTES, 2 * rest.length));
      this.#buffer.set(rest);
      this.#start = 0;
      this.#end = rest.length;
    }
  }

  /**
   * Reads more bytes.
   *
   * @returns false if the stream has ended
   */
  async fill(): Promise<boolean> {
    this.#compactAndResize();
    const bytes = await this.#stream.read(this.#buffer.subarray(this.#end));
    if (bytes === null) return false;
    this.#end += bytes;
    return true;
  }

  /**
   * Moves the unconsumed bytes to the front. A read that fills the buffer doubles it. A quiet connection gets a small
   * one again, even if a client leaves a byte in a large one.
   */
  #compactAndResize(): void {
    const unconsumed = this.size;
    const capacity = this.#buffer.length;
    const newCapacity = this.#end === capacity && (capacity < BUSY_BUFFER_BYTES || unconsumed > capacity / 2)
      ? 2 * capacity
      : (unconsumed === 0 && this.#end < capacity / 8) ||
          (unconsumed < MIN_BUFFER_BYTES && capacity > BUSY_BUFFER_BYTES)
      ? MIN_BUFFER_BYTES
      : capacity;
    if (newCapacity !== capacity) {
      const buffer = new Uint8Array(newCapacity);
      buffer.set(this.bytes);
      this.#buffer = buffer;
    } else if (this.#start > 0) {
      this.#buffer.copyWithin(0, this.#start, this.#end);
    }
    this.#start = 0;
    this.#end = unconsumed;
  }
}
