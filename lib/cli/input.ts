/**
 * Standard input, whole or by lines.
 *
 * @module
 */
import { concatenated } from "../encoding/bytes.ts";
import { reasonOf } from "../runtime/errors.ts";
import { CommandError } from "./errors.ts";

const NEWLINE = 10;
const READ_BYTES = 64 * 1024;

/**
 * Reads standard input to its end.
 *
 * @throws {CommandError} If it cannot be read.
 */
export async function readInput(): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  // The reads may block, since there is nothing else to do. But process 1 must be able to call its signal listeners.
  if (Deno.pid === 1) {
    for await (const piece of inputPieces()) chunks.push(piece.slice());
    return concatenated(chunks);
  }
  const buffer = new Uint8Array(READ_BYTES);
  try {
    for (;;) {
      const bytes = Deno.stdin.readSync(buffer);
      if (bytes === null) return concatenated(chunks);
      // Copy the bytes, since the next read uses the same buffer.
      chunks.push(buffer.slice(0, bytes));
    }
  } catch (error) {
    throw inputError(error);
  }
}

/**
 * Reads standard input in chunks of any length. A chunk is valid until the next one is read.
 *
 * @throws {CommandError} If it cannot be read.
 */
export async function* inputPieces(): AsyncGenerator<Uint8Array> {
  const buffer = new Uint8Array(READ_BYTES);
  for (;;) {
    const bytes = await Deno.stdin.read(buffer).catch((error) => {
      throw inputError(error);
    });
    if (bytes === null) return;
    yield buffer.subarray(0, bytes);
  }
}

/**
 * Reads the lines of standard input, without their newlines. A line is valid until the next one is read.
 *
 * @throws {CommandError} If it cannot be read.
 */
export async function* inputLines(): AsyncGenerator<Uint8Array> {
  for await (const lines of inputLineBatches()) yield* lines;
}

/** Reads the lines of standard input in batches of those that have arrived together. Each is valid until the next. */
export async function* inputLineBatches(): AsyncGenerator<Uint8Array[]> {
  let begun: Uint8Array[] = [];
  for await (const piece of inputPieces()) {
    const lines: Uint8Array[] = [];
    let start = 0;
    for (let end; (end = piece.indexOf(NEWLINE, start)) >= 0; start = end + 1) {
      const line = piece.subarray(start, end);
      lines.push(begun.length === 0 ? line : concatenated([...begun, line]));
      begun = [];
    }
    if (start < piece.length) begun.push(piece.slice(start));
    yield lines;
  }
  if (begun.length > 0) yield [concatenated(begun)];
}

function inputError(error: unknown): CommandError {
  return new CommandError(`cannot read standard input: ${reasonOf(error)}`, { cause: error });
}
