/** Reads a connection by numbers of bytes and by lines. */
import { concatBytes } from "../../../lib/platform/encoding/bytes.ts";
import { within } from "../../support/deadline.ts";

/** A source of bytes, such as a connection. */
export interface Source {
  read(buffer: Uint8Array): Promise<number | null>;
}

/** Reads from a connection only when it is called. */
export class BytesReader {
  readonly #source: Source;
  #unread: Uint8Array = new Uint8Array(0);

  /** @param source the source of bytes */
  constructor(source: Source) {
    this.#source = source;
  }

  /** Returns a number of bytes; `undefined` if the connection ends before them. */
  async take(count: number): Promise<Uint8Array | undefined> {
    const pieces = [this.#unread];
    let size = this.#unread.length;
    while (size < count) {
      const piece = await this.#more();
      if (piece === undefined) return undefined;
      pieces.push(piece);
      size += piece.length;
    }
    const all = concatBytes(pieces);
    this.#unread = all.subarray(count);
    return all.subarray(0, count);
  }

  /** Returns the text up to a delimiter, without it; `undefined` if the connection ends before it. */
  async takeUntil(delimiter: string): Promise<string | undefined> {
    for (;;) {
      // Latin-1 has one character a byte, so an index in the text is also an index in the bytes.
      const text = new TextDecoder("latin1").decode(this.#unread);
      const at = text.indexOf(delimiter);
      if (at >= 0) {
        const found = this.#unread.subarray(0, at);
        this.#unread = this.#unread.subarray(at + delimiter.length);
        return new TextDecoder().decode(found);
      }
      const piece = await this.#more();
      if (piece === undefined) return undefined;
      this.#unread = concatBytes([this.#unread, piece]);
    }
  }

  /** Returns all bytes up to the end of the connection. */
  async rest(): Promise<Uint8Array> {
    const pieces = [this.#unread];
    for (let piece; (piece = await this.#more()) !== undefined;) pieces.push(piece);
    this.#unread = new Uint8Array(0);
    return concatBytes(pieces);
  }

  async #more(): Promise<Uint8Array | undefined> {
    const buffer = new Uint8Array(64 * 1024);
    // A reset connection counts as ended.
    const size = await within(this.#source.read(buffer).catch(() => null), "more bytes, or the end of the connection");
    return size === null ? undefined : buffer.subarray(0, size);
  }
}

/** Writes all bytes, however few each call accepts. */
export async function writeAll(connection: { write(bytes: Uint8Array): Promise<number> }, bytes: Uint8Array) {
  for (let done = 0; done < bytes.length;) done += await connection.write(bytes.subarray(done));
}
