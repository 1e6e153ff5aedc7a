/**
 * The types of the fields in packets of MQTT, read from bytes and written to them.
 *
 * @see https://docs.oasis-open.org/mqtt/mqtt/v5.0/os/mqtt-v5.0-os.html#_Toc3901006
 * @module
 */
import { MqttError, Reason } from "./reason.ts";

const utf8 = new TextEncoder();
const strictUtf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/**
 * Parses a number of variable length: seven bits a byte, the lowest first.
 *
 * @param bytes where it begins
 * @returns the number, and its size in bytes; `undefined` if it has not arrived whole
 * @throws {MqttError} If it is longer than four bytes.
 */
export function parseVariableInteger(bytes: Uint8Array): { readonly value: number; readonly size: number } | undefined {
  let value = 0;
  for (let at = 0; at < 4; at++) {
    if (at >= bytes.length) return undefined;
    value += (bytes[at] & 0x7f) << (7 * at);
    if (bytes[at] < 0x80) return { value, size: at + 1 };
  }
  throw new MqttError(Reason.malformedPacket, "a length has more than four bytes");
}

/**
 * Reads the fields of one packet, one after another. Each method throws an {@linkcode MqttError} if the packet ends
 * before the field does.
 */
export class FieldReader {
  readonly #bytes: Uint8Array;
  #at = 0;

  /** @param bytes the fields */
  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /** Number of bytes that have not been read. */
  get left(): number {
    return this.#bytes.length - this.#at;
  }

  /**
   * Reads bytes.
   *
   * @param count number of bytes `@default all that are left`
   * @returns a view of them
   */
  bytes(count: number = this.left): Uint8Array {
    if (count > this.left) throw new MqttError(Reason.malformedPacket, "a packet ends within a field");
    return this.#bytes.subarray(this.#at, this.#at += count);
  }

  /** Reads one byte. */
  byte(): number {
    return this.bytes(1)[0];
  }

  /** Reads a number of two bytes. */
  uint16(): number {
    const [high, low] = this.bytes(2);
    return high << 8 | low;
  }

  /** Reads a number of four bytes. */
  uint32(): number {
    return this.uint16() * 65_536 + this.uint16();
  }

  /** Reads a number of one to four bytes. */
  variableInteger(): number {
    const number = parseVariableInteger(this.#bytes.subarray(this.#at));
    if (number === undefined) throw new MqttError(Reason.malformedPacket, "a packet ends within a field");
    this.#at += number.size;
    return number.value;
  }

  /** Reads binary data with its length. Returns a copy. */
  binary(): Uint8Array {
    return this.bytes(this.uint16()).slice();
  }

  /** Reads a text. */
  text(): string {
    let text;
    try {
      text = strictUtf8.decode(this.bytes(this.uint16()));
    } catch (error) {
      if (error instanceof MqttError) throw error;
      throw new MqttError(Reason.malformedPacket, "a text is not UTF-8");
    }
    if (text.includes("\0")) throw new MqttError(Reason.malformedPacket, "a text has the character U+0000");
    return text;
  }
}

/** Encodes a number in two bytes. */
export function uint16(value: number): Uint8Array {
  return Uint8Array.of(value >> 8, value & 255);
}

/** Encodes a number in four bytes. */
export function uint32(value: number): Uint8Array {
  return Uint8Array.of(value >>> 24, value >> 16 & 255, value >> 8 & 255, value & 255);
}

/** Encodes a number in one to four bytes. */
export function variableInteger(value: number): Uint8Array {
  const bytes: number[] = [];
  for (; value > 0x7f; value >>= 7) bytes.push(value & 0x7f | 0x80);
  return Uint8Array.of(...bytes, value);
}

/** Encodes binary data with its length. */
export function binary(bytes: Uint8Array): Uint8Array {
  const field = new Uint8Array(2 + bytes.length);
  field.set(uint16(bytes.length));
  field.set(bytes, 2);
  return field;
}

/** Encodes a text. */
export function text(value: string): Uint8Array {
  return binary(utf8.encode(value));
}
