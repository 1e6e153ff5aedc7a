/**
 * Joins byte strings, decodes them, and writes them completely.
 *
 * @module
 */
import { unlessThrown } from "../runtime/errors.ts";

const strictUtf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Decodes UTF-8, and keeps a byte order mark. Returns `undefined` if the bytes are not UTF-8. */
export function strictTextOf(bytes: Uint8Array): string | undefined {
  return unlessThrown(() => strictUtf8.decode(bytes));
}

/**
 * Joins byte strings.
 *
 * @param parts the byte strings, in order
 * @returns a new array; if there is only one part, that part itself
 */
export function concatenated(parts: readonly Uint8Array[]): Uint8Array {
  if (parts.length === 1) return parts[0];
  const whole = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/**
 * Writes all bytes. One call of `writeSync` may write only some of them.
 *
 * @param writer a file, or standard output
 * @param content bytes, or text that is written as UTF-8
 */
export function writeAllSync(writer: { writeSync(bytes: Uint8Array): number }, content: Uint8Array | string): void {
  const bytes = typeof content === "string" ? new TextEncoder().encode(content) : content;
  for (let done = 0; done < bytes.length;) done += writer.writeSync(bytes.subarray(done));
}
