/**
 * Measures, decodes, joins, copies and writes byte strings and texts.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";
import { pluralize } from "./plural.ts";

/** Maximum bytes that the lenient decoder reads. Unlike the strict one, it does not stop at an invalid byte. */
const SHORT_TEXT_BYTES = 1024;

/** Maximum bytes of a payload in its preview. */
const PREVIEW_BYTES = 200;

const encoder = new TextEncoder();
const scratch = new Uint8Array(16 * 1024);
const lenientUtf8 = new TextDecoder("utf-8", { ignoreBOM: true });
const strictUtf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const strictUtf8WithoutBom = new TextDecoder("utf-8", { fatal: true });

/** Returns the length of a text in bytes of UTF-8. */
export function measureUtf8(text: string): number {
  let bytes = 0;
  // This takes a third of the time of a search for characters outside of ASCII, and allocates no array.
  for (let offset = 0; offset < text.length;) {
    const { read, written } = encoder.encodeInto(text.slice(offset), scratch);
    offset += read;
    bytes += written;
  }
  return bytes;
}

/** Decodes UTF-8, and keeps a byte order mark. Returns `undefined` if the bytes are not UTF-8. */
export function tryDecodeUtf8(bytes: Uint8Array): string | undefined {
  // WORKAROUND(Deno 2.9.6): In Deno, the strict decoder takes three times as long for a short text, and its exception
  // takes longer still.
  if (bytes.length <= SHORT_TEXT_BYTES) {
    const text = lenientUtf8.decode(bytes);
    if (!text.includes("\ufffd")) return text;
    if (!hasReplacementCharacter(bytes)) return undefined;
  }
  return tryOrUndefined(() => strictUtf8.decode(bytes));
}

/** Whether some bytes contain U+FFFD in UTF-8. Otherwise, that character in their text stands for invalid ones. */
function hasReplacementCharacter(bytes: Uint8Array): boolean {
  for (let at = bytes.indexOf(0xef); at >= 0; at = bytes.indexOf(0xef, at + 1)) {
    if (bytes[at + 1] === 0xbf && bytes[at + 2] === 0xbd) return true;
  }
  return false;
}

/** Decodes a text that a client has sent, and drops a byte order mark. Returns `undefined` if it is not UTF-8. */
export function tryDecodeText(bytes: AllowSharedBufferSource): string | undefined {
  return tryOrUndefined(() => strictUtf8WithoutBom.decode(bytes));
}

/** Returns the start of a payload; `undefined` if that is not UTF-8. */
export function decodePreview(payload: Uint8Array): string | undefined {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  // With `stream`, the decoder holds back a character that the cut has split.
  const stream = payload.length > PREVIEW_BYTES;
  return tryOrUndefined(() => decoder.decode(payload.subarray(0, PREVIEW_BYTES), { stream }));
}

/** Encodes bytes as hexadecimal digits. Older browsers lack `toHex`. */
export function encodeHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * Joins byte strings.
 *
 * @returns a new array; if there is only one part, that part itself
 */
export function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  if (parts.length === 1) return parts[0];
  const result = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    result.set(part, offset);
    offset += part.length;
  }
  return result;
}

/**
 * Writes all bytes. One call of `writeSync` may write only some of them.
 *
 * @param content bytes, or text that is written as UTF-8
 */
export function writeAllSync(writer: { writeSync(bytes: Uint8Array): number }, content: Uint8Array | string): void {
  const bytes = typeof content === "string" ? encoder.encode(content) : content;
  for (let bytesWritten = 0; bytesWritten < bytes.length;) {
    bytesWritten += writer.writeSync(bytes.subarray(bytesWritten));
  }
}

/** Writes all bytes to a connection. One call of `write` may write only some of them. */
export async function writeAll(
  writer: { write(bytes: Uint8Array): Promise<number> },
  bytes: Uint8Array,
): Promise<void> {
  for (let offset = 0; offset < bytes.length;) offset += await writer.write(bytes.subarray(offset));
}

/** Copies a long-lived string. V8 stores a substring as a slice of its parent string, which keeps the parent alive. */
export function copyString(text: string): string {
  return ` ${text}`.slice(1);
}

/** Formats a size, such as `1.5 KiB`. */
export function formatSize(bytes: number): string {
  if (bytes < 1024) return pluralize(bytes, "byte");
  if (bytes < 1024 * 1024) return `${(bytes / 1024).toFixed(1)} KiB`;
  if (bytes < 1024 ** 3) return `${(bytes / 1024 ** 2).toFixed(1)} MiB`;
  return `${(bytes / 1024 ** 3).toFixed(1)} GiB`;
}
