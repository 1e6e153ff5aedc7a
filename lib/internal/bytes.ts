/**
 * Joins byte strings, converts them, and writes them completely.
 *
 * @module
 */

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
 * Adds text to the end of a file, or nothing if there is no room for all of it.
 *
 * @param file the file, at its end
 * @param size its size in bytes
 * @param text the text
 * @returns the new size
 * @throws {Error} If the text cannot be written. The file is then as it was.
 */
export function appendWhole(file: Deno.FsFile, size: number, text: string): number {
  const bytes = new TextEncoder().encode(text);
  try {
    writeAllSync(file, bytes);
  } catch (error) {
    file.truncateSync(size);
    file.seekSync(size, Deno.SeekMode.Start);
    throw error;
  }
  return size + bytes.length;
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
