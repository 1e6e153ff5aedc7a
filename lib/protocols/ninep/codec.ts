/**
 * Encodes and decodes the messages of `message.ts` by its table.
 *
 * @module
 */
import {
  type Dialect,
  DIRENT,
  type Dirent,
  type FieldTypes,
  FrameError,
  getLayout,
  type Message,
  type MessageName,
  MESSAGES,
  type Qid,
  STAT,
  type Stat,
  STAT_U,
} from "./message.ts";

type FieldList = readonly (readonly [name: string, kind: keyof FieldTypes])[];

/** The fields of everything in one dialect, in the order in which they are written. */
class Layouts {
  readonly byNumber: ReadonlyMap<number, { readonly name: MessageName; readonly steps: FieldList }>;
  readonly byName: Readonly<Record<MessageName, { readonly number: number; readonly steps: FieldList }>>;
  readonly stat: FieldList;

  constructor(dialect: Dialect) {
    const all = Object.entries(MESSAGES).map(([name, row]) => ({
      // The table's keys are the names.
      name: name as MessageName,
      number: row.type,
      steps: Object.entries(getLayout(row, dialect)),
    }));
    this.byNumber = new Map(all.map((entry) => [entry.number, entry]));
    // There is an entry for each name.
    this.byName = Object.fromEntries(all.map((entry) => [entry.name, entry])) as unknown as typeof this.byName;
    this.stat = Object.entries(getLayout({ fields: STAT, dotu: STAT_U }, dialect));
  }
}

const LAYOUTS = {
  "9P2000": new Layouts("9P2000"),
  "9P2000.u": new Layouts("9P2000.u"),
  "9P2000.L": new Layouts("9P2000.L"),
};
const DIRENT_FIELDS: FieldList = Object.entries(DIRENT);

const EMPTY_BYTES = new Uint8Array(0);
const EMPTY_VIEW = new DataView(EMPTY_BYTES.buffer);

const utf8Encoder = new TextEncoder();
// Not fatal: a mount that sends a name which is not UTF-8 gets an error, and keeps its connection.
const utf8Decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/**
 * Decodes one message.
 *
 * @returns the message, whose data are a view of the frame
 * @throws {FrameError} If a field exceeds the frame, if bytes follow the last field, or if the type is unknown.
 *
 * @example
 * ```ts
 * import { decodeMessage } from "./codec.ts";
 * import assert from "node:assert/strict";
 *
 * const frame = Uint8Array.of(11, 0, 0, 0, 120, 1, 0, 7, 0, 0, 0);
 * assert.deepEqual(decodeMessage(frame, "9P2000"), { type: "Tclunk", tag: 1, fid: 7 });
 * ```
 */
export function decodeMessage(frame: Uint8Array, dialect: Dialect): Message {
  const decoder = new Decoder(frame, dialect);
  const size = decoder.u32();
  const number = decoder.u8();
  const tag = decoder.u16();
  if (size !== frame.length) throw new FrameError(`a frame of ${frame.length} bytes says that it has ${size}`);
  const layout = LAYOUTS[dialect].byNumber.get(number);
  if (layout === undefined) throw new FrameError(`there is no message of type ${number}`);
  const message: Record<string, unknown> = { type: layout.name, tag };
  decoder.fields(layout.steps, message);
  if (decoder.remainingBytes > 0) {
    throw new FrameError(`${decoder.remainingBytes} bytes follow the fields of a ${layout.name}`);
  }
  // The type of the message and the layout that decoded it come from the same table.
  return message as Message;
}

/** Encodes the attributes of a file, as an entry of a directory or for an Rstat. */
export function encodeStat(stat: Stat, dialect: Dialect): Uint8Array {
  const encoder = new Encoder(dialect);
  encoder.entry(stat);
  return encoder.take();
}

/** Encodes an entry of a directory for an Rreaddir. */
export function encodeDirent(dirent: Dirent): Uint8Array {
  const encoder = new Encoder("9P2000.L");
  encoder.fields(DIRENT_FIELDS, dirent);
  return encoder.take();
}

/**
 * Decodes the entries of a directory.
 *
 * @param data the data of one or more Rreads, with whole entries
 * @throws {FrameError} If an entry is incomplete.
 */
export function decodeStats(data: Uint8Array, dialect: Dialect): Stat[] {
  const decoder = new Decoder(data, dialect);
  const stats: Stat[] = [];
  while (decoder.remainingBytes > 0) stats.push(decoder.entry());
  return stats;
}

/** Decodes fields in order. The method for a field has the name of its kind. */
class Decoder {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #dialect: Dialect;
  #offset = 0;
  #end: number;

  constructor(bytes: Uint8Array, dialect: Dialect) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#dialect = dialect;
    this.#end = bytes.length;
  }

  get remainingBytes(): number {
    return this.#end - this.#offset;
  }

  fields(steps: FieldList, target: Record<string, unknown>): void {
    for (const [name, kind] of steps) target[name] = this[kind]();
  }

  /** Skips bytes, and returns where they begin. Throws if the frame has fewer. */
  #advance(bytes: number): number {
    const offset = this.#offset;
    if (bytes > this.#end - offset) {
      throw new FrameError(
        `a field of ${bytes} bytes reaches beyond its frame, which has ${this.remainingBytes} bytes left`,
      );
    }
    this.#offset = offset + bytes;
    return offset;
  }

  u8(): number {
    return this.#view.getUint8(this.#advance(1));
  }

  u16(): number {
    return this.#view.getUint16(this.#advance(2), true);
  }

  u32(): number {
    return this.#view.getUint32(this.#advance(4), true);
  }

  u64(): bigint {
    return this.#view.getBigUint64(this.#advance(8), true);
  }

  optional(): number {
    return this.remainingBytes === 0 ? 0 : this.u32();
  }

  string(): string {
    const length = this.u16();
    const offset = this.#advance(length);
    return utf8Decoder.decode(this.#bytes.subarray(offset, offset + length));
  }

  data(): Uint8Array {
    const length = this.u32();
    const offset = this.#advance(length);
    return this.#bytes.subarray(offset, offset + length);
  }

  qid(): Qid {
    return { type: this.u8(), version: this.u32(), path: this.u64() };
  }

  qids(): Qid[] {
    return this.#readList(13, () => this.qid());
  }

  names(): string[] {
    return this.#readList(2, () => this.string());
  }

  /** Decodes a list. First checks that the frame has room for it, if each element takes at least `bytes`. */
  #readList<Element>(bytes: number, element: () => Element): Element[] {
    const length = this.u16();
    if (length * bytes > this.remainingBytes) {
      throw new FrameError(`a list of ${length} items reaches beyond its frame`);
    }
    return Array.from({ length }, element);
  }

  stat(): Stat {
    return this.#readSized(this.u16(), () => this.entry());
  }

  /** Decodes a stat, which begins with its length. */
  entry(): Stat {
    const stat: Record<string, unknown> = {};
    this.#readSized(this.u16(), () => this.fields(LAYOUTS[this.#dialect].stat, stat));
    // As in decodeMessage.
    return stat as unknown as Stat;
  }

  /** Decodes a field that must take exactly the next `bytes`. */
  #readSized<Result>(bytes: number, read: () => Result): Result {
    const outerEnd = this.#end;
    this.#end = this.#advance(bytes) + bytes;
    this.#offset = this.#end - bytes;
    const result = read();
    if (this.remainingBytes > 0) throw new FrameError(`${this.remainingBytes} bytes follow the fields of a stat`);
    this.#end = outerEnd;
    return result;
  }
}

/** Encodes messages into one buffer, so that many leave in one write. */
export class Encoder {
  /** The dialect of the next messages. */
  dialect: Dialect;
  readonly #bufferBytes: number;
  #bytes = EMPTY_BYTES;
  #view = EMPTY_VIEW;
  /** Where the messages begin that have not been taken, and where they end. */
  #pendingStart = 0;
  #offset = 0;

  /** @param bufferBytes minimum size of a buffer. Messages use the rest of one after {@linkcode take} */
  constructor(dialect: Dialect, bufferBytes = 256) {
    this.dialect = dialect;
    this.#bufferBytes = bufferBytes;
  }

  /** Bytes added since the last {@linkcode take}. */
  get size(): number {
    return this.#offset - this.#pendingStart;
  }

  /**
   * Adds a message.
   *
   * @throws {RangeError} If a string or a list is longer than the protocol allows. Then it adds nothing.
   */
  add(message: Message): void {
    const start = this.#offset;
    const { number, steps } = LAYOUTS[this.dialect].byName[message.type];
    try {
      this.u32(0);
      this.u8(number);
      this.u16(message.tag);
      this.fields(steps, message);
    } catch (error) {
      this.#offset = start;
      throw error;
    }
    this.#view.setUint32(start, this.#offset - start, true);
  }

  /** Returns the messages added since the last call. Later messages do not overwrite them. */
  take(): Uint8Array {
    const encoded = this.#bytes.subarray(this.#pendingStart, this.#offset);
    if (this.#offset + encoded.length > this.#bufferBytes) {
      this.#bytes = EMPTY_BYTES;
      this.#view = EMPTY_VIEW;
      this.#offset = 0;
    }
    this.#pendingStart = this.#offset;
    return encoded;
  }

  /** Adds a stat, with its length before it. */
  entry(stat: Stat): void {
    this.#writeLengthPrefixed(() => this.fields(LAYOUTS[this.dialect].stat, stat));
  }

  /** Adds the fields of a message or an entry. */
  fields(steps: FieldList, source: object): void {
    // The types of a message and of its layout come from one table, which TypeScript cannot see in a loop.
    const values = source as Readonly<Record<string, never>>;
    for (const [name, kind] of steps) this[kind](values[name]);
  }

  /** Reserves bytes, and returns their offset. */
  #advance(bytes: number): number {
    const offset = this.#offset;
    const end = offset + bytes;
    if (end > this.#bytes.length) {
      const larger = new Uint8Array(Math.max(this.#bufferBytes, 2 * this.#bytes.length, end));
      larger.set(this.#bytes.subarray(0, offset));
      this.#bytes = larger;
      this.#view = new DataView(larger.buffer);
    }
    this.#offset = end;
    return offset;
  }

  u8(value = 0): void {
    const offset = this.#advance(1);
    this.#view.setUint8(offset, value);
  }

  u16(value = 0): void {
    const offset = this.#advance(2);
    this.#view.setUint16(offset, value, true);
  }

  u32(value = 0): void {
    const offset = this.#advance(4);
    this.#view.setUint32(offset, value, true);
  }

  u64(value = 0n): void {
    const offset = this.#advance(8);
    this.#view.setBigUint64(offset, value, true);
  }

  optional(value = 0): void {
    this.u32(value);
  }

  string(value = ""): void {
    this.#writeLengthPrefixed(() => {
      // A UTF-16 code unit takes three bytes at most.
      const offset = this.#advance(value.length * 3);
      this.#offset = offset + utf8Encoder.encodeInto(value, this.#bytes.subarray(offset)).written;
    });
  }

  data(value: Uint8Array): void {
    this.u32(value.length);
    const offset = this.#advance(value.length);
    this.#bytes.set(value, offset);
  }

  qid({ type, version, path }: Qid): void {
    this.u8(type);
    this.u32(version);
    this.u64(path);
  }

  qids(value: readonly Qid[]): void {
    this.#writeListLength(value.length);
    for (const qid of value) this.qid(qid);
  }

  names(value: readonly string[]): void {
    this.#writeListLength(value.length);
    for (const name of value) this.string(name);
  }

  stat(value: Stat): void {
    this.#writeLengthPrefixed(() => this.entry(value));
  }

  #writeListLength(length: number): void {
    if (length > 0xffff) throw new RangeError(`a list in a message can have 65535 items at most, not ${length}`);
    this.u16(length);
  }

  /** Adds a field, with its length in bytes before it. */
  #writeLengthPrefixed(write: () => void): void {
    const lengthOffset = this.#advance(2);
    write();
    const length = this.#offset - lengthOffset - 2;
    if (length > 0xffff) throw new RangeError(`a field of a message can be 65535 bytes long at most, not ${length}`);
    this.#view.setUint16(lengthOffset, length, true);
  }
}
