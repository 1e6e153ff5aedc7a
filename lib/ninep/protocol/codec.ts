/**
 * Encodes and decodes the messages of `message.ts` by its table.
 *
 * @module
 */
import {
  type Dialect,
  DIRENT,
  type Dirent,
  FrameError,
  type Kinds,
  layoutOf,
  type Message,
  type MessageName,
  MESSAGES,
  type Qid,
  STAT,
  type Stat,
  STAT_U,
} from "./message.ts";

type Steps = readonly (readonly [name: string, kind: keyof Kinds])[];

/** The fields of everything in one dialect, in the order in which they are written. */
class Layouts {
  readonly byNumber: ReadonlyMap<number, { readonly name: MessageName; readonly steps: Steps }>;
  readonly byName: Readonly<Record<MessageName, { readonly number: number; readonly steps: Steps }>>;
  readonly stat: Steps;

  constructor(dialect: Dialect) {
    const all = Object.entries(MESSAGES).map(([name, row]) => ({
      // The table's keys are the names.
      name: name as MessageName,
      number: row.type,
      steps: Object.entries(layoutOf(row, dialect)),
    }));
    this.byNumber = new Map(all.map((entry) => [entry.number, entry]));
    // There is an entry for each name.
    this.byName = Object.fromEntries(all.map((entry) => [entry.name, entry])) as unknown as typeof this.byName;
    this.stat = Object.entries(layoutOf({ fields: STAT, dotu: STAT_U }, dialect));
  }
}

const LAYOUTS = {
  "9P2000": new Layouts("9P2000"),
  "9P2000.u": new Layouts("9P2000.u"),
  "9P2000.L": new Layouts("9P2000.L"),
};
const DIRENT_STEPS: Steps = Object.entries(DIRENT);

const toUtf8 = new TextEncoder();
// Not fatal: a mount that sends a name which is not UTF-8 gets an error, and keeps its connection.
const fromUtf8 = new TextDecoder("utf-8", { ignoreBOM: true });

/**
 * Decodes one message.
 *
 * @param frame the whole frame, with its size
 * @param dialect the dialect of the connection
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
  if (decoder.left > 0) throw new FrameError(`${decoder.left} bytes follow the fields of a ${layout.name}`);
  // The type of the message and the layout that decoded it come from the same table.
  return message as Message;
}

/**
 * Encodes the attributes of a file, as an entry of a directory or for an Rstat.
 *
 * @param stat the attributes
 * @param dialect the dialect of the connection
 */
export function encodeStat(stat: Stat, dialect: Dialect): Uint8Array {
  const encoder = new Encoder(dialect);
  encoder.entry(stat);
  return encoder.take();
}

/** Encodes an entry of a directory for an Rreaddir. */
export function encodeDirent(dirent: Dirent): Uint8Array {
  const encoder = new Encoder("9P2000.L");
  encoder.fields(DIRENT_STEPS, dirent);
  return encoder.take();
}

/**
 * Decodes the entries of a directory.
 *
 * @param data the data of one or more Rreads, with whole entries
 * @param dialect the dialect of the connection
 * @throws {FrameError} If an entry is incomplete.
 */
export function decodeStats(data: Uint8Array, dialect: Dialect): Stat[] {
  const decoder = new Decoder(data, dialect);
  const stats: Stat[] = [];
  while (decoder.left > 0) stats.push(decoder.entry());
  return stats;
}

/** Decodes fields in order. The method for a field has the name of its kind. */
class Decoder {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #dialect: Dialect;
  #at = 0;
  #end: number;

  constructor(bytes: Uint8Array, dialect: Dialect) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#dialect = dialect;
    this.#end = bytes.length;
  }

  get left(): number {
    return this.#end - this.#at;
  }

  fields(steps: Steps, into: Record<string, unknown>): void {
    for (const [name, kind] of steps) into[name] = this[kind]();
  }

  /** Skips bytes, and returns where they begin. Throws if the frame has fewer. */
  #pass(bytes: number): number {
    const at = this.#at;
    if (bytes > this.#end - at) {
      throw new FrameError(`a field of ${bytes} bytes reaches beyond its frame, of which ${this.left} are left`);
    }
    this.#at = at + bytes;
    return at;
  }

  u8(): number {
    return this.#view.getUint8(this.#pass(1));
  }

  u16(): number {
    return this.#view.getUint16(this.#pass(2), true);
  }

  u32(): number {
    return this.#view.getUint32(this.#pass(4), true);
  }

  u64(): bigint {
    return this.#view.getBigUint64(this.#pass(8), true);
  }

  optional(): number {
    return this.left === 0 ? 0 : this.u32();
  }

  string(): string {
    const length = this.u16();
    const at = this.#pass(length);
    return fromUtf8.decode(this.#bytes.subarray(at, at + length));
  }

  data(): Uint8Array {
    const length = this.u32();
    const at = this.#pass(length);
    return this.#bytes.subarray(at, at + length);
  }

  qid(): Qid {
    return { type: this.u8(), version: this.u32(), path: this.u64() };
  }

  qids(): Qid[] {
    return this.#list(13, () => this.qid());
  }

  names(): string[] {
    return this.#list(2, () => this.string());
  }

  /** Decodes a list. First checks that the frame has room for it, if each element takes at least `bytes`. */
  #list<Element>(bytes: number, element: () => Element): Element[] {
    const length = this.u16();
    if (length * bytes > this.left) throw new FrameError(`a list of ${length} reaches beyond its frame`);
    return Array.from({ length }, element);
  }

  stat(): Stat {
    return this.#within(this.u16(), () => this.entry());
  }

  /** Decodes a stat, which begins with its length. */
  entry(): Stat {
    const stat: Record<string, unknown> = {};
    this.#within(this.u16(), () => this.fields(LAYOUTS[this.#dialect].stat, stat));
    // As in decodeMessage.
    return stat as unknown as Stat;
  }

  /** Decodes a field that must take exactly the next `bytes`. */
  #within<Result>(bytes: number, read: () => Result): Result {
    const outer = this.#end;
    this.#end = this.#pass(bytes) + bytes;
    this.#at = this.#end - bytes;
    const result = read();
    if (this.left > 0) throw new FrameError(`${this.left} bytes follow the fields of a stat`);
    this.#end = outer;
    return result;
  }
}

/** Encodes messages into one buffer, so that many leave in one write. */
export class Encoder {
  /** The dialect of the next messages. */
  dialect: Dialect;
  readonly #bufferBytes: number;
  #bytes = new Uint8Array(0);
  #view = new DataView(this.#bytes.buffer);
  /** Where the messages begin that have not been taken, and where they end. */
  #taken = 0;
  #at = 0;

  /**
   * @param dialect the dialect of the connection
   * @param bufferBytes minimum size of a buffer. Messages use the rest of one after {@linkcode take}
   */
  constructor(dialect: Dialect, bufferBytes = 256) {
    this.dialect = dialect;
    this.#bufferBytes = bufferBytes;
  }

  /** Bytes added since the last {@linkcode take}. */
  get size(): number {
    return this.#at - this.#taken;
  }

  /**
   * Adds a message.
   *
   * @throws {RangeError} If a string or a list is longer than the protocol allows. Then it adds nothing.
   */
  add(message: Message): void {
    const start = this.#at;
    const { number, steps } = LAYOUTS[this.dialect].byName[message.type];
    try {
      this.u32(0);
      this.u8(number);
      this.u16(message.tag);
      this.fields(steps, message);
    } catch (error) {
      this.#at = start;
      throw error;
    }
    this.#view.setUint32(start, this.#at - start, true);
  }

  /** Returns the messages added since the last call. Later messages do not overwrite them. */
  take(): Uint8Array {
    const taken = this.#bytes.subarray(this.#taken, this.#at);
    if (this.#at + taken.length > this.#bufferBytes) {
      this.#bytes = new Uint8Array(0);
      this.#at = 0;
    }
    this.#taken = this.#at;
    return taken;
  }

  /** Adds a stat, with its length before it. */
  entry(stat: Stat): void {
    this.#counted(() => this.fields(LAYOUTS[this.dialect].stat, stat));
  }

  /** Adds the fields of a message or an entry. */
  fields(steps: Steps, from: object): void {
    // The types of a message and of its layout come from one table, which TypeScript cannot see in a loop.
    const values = from as Readonly<Record<string, never>>;
    for (const [name, kind] of steps) this[kind](values[name]);
  }

  /** Reserves bytes, and returns their offset. */
  #pass(bytes: number): number {
    const at = this.#at;
    const end = at + bytes;
    if (end > this.#bytes.length) {
      const larger = new Uint8Array(Math.max(this.#bufferBytes, 2 * this.#bytes.length, end));
      larger.set(this.#bytes.subarray(0, at));
      this.#bytes = larger;
      this.#view = new DataView(larger.buffer);
    }
    this.#at = end;
    return at;
  }

  u8(value = 0): void {
    const at = this.#pass(1);
    this.#view.setUint8(at, value);
  }

  u16(value = 0): void {
    const at = this.#pass(2);
    this.#view.setUint16(at, value, true);
  }

  u32(value = 0): void {
    const at = this.#pass(4);
    this.#view.setUint32(at, value, true);
  }

  u64(value = 0n): void {
    const at = this.#pass(8);
    this.#view.setBigUint64(at, value, true);
  }

  optional(value = 0): void {
    this.u32(value);
  }

  string(value = ""): void {
    this.#counted(() => {
      // A UTF-16 code unit takes three bytes at most.
      const at = this.#pass(value.length * 3);
      this.#at = at + toUtf8.encodeInto(value, this.#bytes.subarray(at)).written;
    });
  }

  data(value: Uint8Array): void {
    this.u32(value.length);
    const at = this.#pass(value.length);
    this.#bytes.set(value, at);
  }

  qid({ type, version, path }: Qid): void {
    this.u8(type);
    this.u32(version);
    this.u64(path);
  }

  qids(value: readonly Qid[]): void {
    this.#length(value.length);
    for (const qid of value) this.qid(qid);
  }

  names(value: readonly string[]): void {
    this.#length(value.length);
    for (const name of value) this.string(name);
  }

  stat(value: Stat): void {
    this.#counted(() => this.entry(value));
  }

  #length(length: number): void {
    if (length > 0xffff) throw new RangeError(`a list in a message can have 65535 items at most, not ${length}`);
    this.u16(length);
  }

  /** Adds a field, with its length in bytes before it. */
  #counted(write: () => void): void {
    const before = this.#pass(2);
    write();
    const length = this.#at - before - 2;
    if (length > 0xffff) throw new RangeError(`a field of a message can be 65535 bytes long at most, not ${length}`);
    this.#view.setUint16(before, length, true);
  }
}
