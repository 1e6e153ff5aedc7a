/**
 * The protocol of Redis, version 2: commands to bytes, and bytes to replies.
 *
 * A package would do this, too. `@redis/client` has 12.8 MB, of which an executable would hold all, and takes 150 ms to
 * load.
 *
 * @see https://redis.io/docs/latest/develop/reference/protocol-spec/
 * @module
 */

/** An argument of a command. Text is sent as UTF-8. */
export type Argument = string | number | Uint8Array;

/** A reply. A simple string is text, and a bulk string is bytes. */
export type Reply = string | number | null | Uint8Array | RedisError | readonly Reply[];

/** An error that the server has replied. */
export class RedisError extends Error {
  /** `"RedisError"`. */
  override name = "RedisError";

  /** The word with which the message begins, such as `WRONGTYPE`. */
  get code(): string {
    return /^[A-Z]+/.exec(this.message)?.[0] ?? "";
  }
}

const utf8 = new TextEncoder();
const text = new TextDecoder();

const CR = 13;
const MINUS = 45;

/** Size of the buffer for commands at first, in bytes. */
const BUFFER_BYTES = 16 * 1024;
/** Maximum length of text that is encoded in place, and of commands that are copied. */
const SHORT = 1024;

/** Collects commands until they are sent. */
export class CommandBuffer {
  #bytes = new Uint8Array(BUFFER_BYTES);
  #length = 0;

  /** Number of bytes that wait. */
  get length(): number {
    return this.#length;
  }

  /** Adds a command. */
  add(command: readonly Argument[]): void {
    this.#header("*", command.length);
    for (const argument of command) {
      const value = typeof argument === "number" ? String(argument) : argument;
      if (typeof value === "string" && value.length <= SHORT) this.#addShort(value);
      else this.#addBytes(typeof value === "string" ? utf8.encode(value) : value);
    }
  }

  /** Returns the bytes of all commands since the last call. */
  take(): Uint8Array {
    const length = this.#length;
    this.#length = 0;
    // Most commands are short, and a new buffer would take longer than a copy.
    if (length <= SHORT) return this.#bytes.slice(0, length);
    const taken = this.#bytes.subarray(0, length);
    this.#bytes = new Uint8Array(BUFFER_BYTES);
    return taken;
  }

  /** Adds text that is most often ASCII, of which the length is known before it is encoded. */
  #addShort(value: string): void {
    this.#reserve(3 * value.length + 16);
    const start = this.#length;
    this.#header("$", value.length);
    const { written } = utf8.encodeInto(value, this.#bytes.subarray(this.#length));
    if (written !== value.length) {
      this.#length = start;
      return this.#addBytes(utf8.encode(value));
    }
    this.#length += written;
    this.#end();
  }

  #addBytes(value: Uint8Array): void {
    this.#header("$", value.length);
    this.#reserve(value.length + 2);
    this.#bytes.set(value, this.#length);
    this.#length += value.length;
    this.#end();
  }

  #header(kind: string, count: number): void {
    this.#reserve(16);
    const digits = String(count);
    this.#bytes[this.#length++] = kind.charCodeAt(0);
    for (let at = 0; at < digits.length; at++) this.#bytes[this.#length++] = digits.charCodeAt(at);
    this.#end();
  }

  #end(): void {
    this.#bytes[this.#length++] = CR;
    this.#bytes[this.#length++] = 10;
  }

  #reserve(count: number): void {
    if (this.#length + count <= this.#bytes.length) return;
    const larger = new Uint8Array(Math.max(2 * this.#bytes.length, this.#length + count));
    larger.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = larger;
  }
}

/** Reads replies from chunks of any size. */
export class ReplyParser {
  readonly #onReply: (reply: Reply) => void;
  /** A line, or the end of a bulk string, that has yet to come in full. */
  #rest = new Uint8Array(0);
  /** The arrays that have yet to come in full, the outermost first. */
  readonly #arrays: { readonly items: Reply[]; readonly length: number }[] = [];
  /** A bulk string that has yet to come in full, with the two bytes that end it. */
  #bulk: { readonly bytes: Uint8Array; filled: number } | undefined;

  /** @param onReply receives each reply */
  constructor(onReply: (reply: Reply) => void) {
    this.#onReply = onReply;
  }

  /**
   * Reads a chunk.
   *
   * @param received the bytes, which stay as they are: the replies are parts of them
   * @throws {Error} If they are not of this protocol.
   */
  read(received: Uint8Array): void {
    let chunk = received;
    if (this.#rest.length > 0) {
      chunk = new Uint8Array(this.#rest.length + received.length);
      chunk.set(this.#rest);
      chunk.set(received, this.#rest.length);
      this.#rest = new Uint8Array(0);
    }
    let at = 0;
    while (at < chunk.length) {
      const next = this.#bulk === undefined ? this.#readLine(chunk, at) : this.#readBulk(chunk, at, this.#bulk);
      if (next === undefined) {
        this.#rest = chunk.slice(at);
        return;
      }
      at = next;
    }
  }

  /** Reads a line and what belongs to it. Returns the position after it; `undefined` if the line is not complete. */
  #readLine(chunk: Uint8Array, at: number): number | undefined {
    let end = at + 1;
    // Most lines have a few bytes. `indexOf` takes several times as long for these.
    while (end < chunk.length && chunk[end] !== CR) end++;
    if (end + 1 >= chunk.length) {
      if (chunk.length - at > 64 * 1024) throw new Error("it is not a Redis server");
      return undefined;
    }
    const start = at + 1;
    switch (chunk[at]) {
      case 36: { // $
        const length = numberIn(chunk, start, end);
        if (length < 0) this.#add(null);
        else if (end + 4 + length <= chunk.length) {
          this.#add(chunk.subarray(end + 2, end + 2 + length));
          return end + 4 + length;
        } else this.#bulk = { bytes: new Uint8Array(length + 2), filled: 0 };
        return end + 2;
      }
      case 42: { // *
        const length = numberIn(chunk, start, end);
        if (length > 0) this.#arrays.push({ items: [], length });
        else this.#add(length < 0 ? null : []);
        return end + 2;
      }
      case 58: // :
        this.#add(numberIn(chunk, start, end));
        return end + 2;
      case 43: // +
        this.#add(text.decode(chunk.subarray(start, end)));
        return end + 2;
      case MINUS:
        this.#add(new RedisError(text.decode(chunk.subarray(start, end))));
        return end + 2;
    }
    throw new Error("it is not a Redis server");
  }

  /** Fills the bulk string and returns the position after what it took. */
  #readBulk(chunk: Uint8Array, at: number, bulk: { readonly bytes: Uint8Array; filled: number }): number {
    const part = chunk.subarray(at, at + bulk.bytes.length - bulk.filled);
    bulk.bytes.set(part, bulk.filled);
    bulk.filled += part.length;
    if (bulk.filled === bulk.bytes.length) {
      this.#bulk = undefined;
      this.#add(bulk.bytes.subarray(0, -2));
    }
    return at + part.length;
  }

  #add(value: Reply): void {
    let reply = value;
    for (let array; (array = this.#arrays.at(-1)) !== undefined;) {
      array.items.push(reply);
      if (array.items.length < array.length) return;
      this.#arrays.pop();
      reply = array.items;
    }
    this.#onReply(reply);
  }
}

function numberIn(bytes: Uint8Array, start: number, end: number): number {
  const isNegative = bytes[start] === MINUS;
  let number = 0;
  for (let at = isNegative ? start + 1 : start; at < end; at++) number = number * 10 + bytes[at] - 48;
  return isNegative ? -number : number;
}

/** Returns a reply that is a text; an empty text for any other. */
export function textOf(reply: Reply | undefined): string {
  if (typeof reply === "string") return reply;
  return reply instanceof Uint8Array ? text.decode(reply) : "";
}

/** Returns the items of a reply that is an array; none for any other. */
export function itemsOf(reply: Reply | undefined): readonly Reply[] {
  return Array.isArray(reply) ? reply : [];
}
