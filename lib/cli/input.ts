/**
 * Standard input, whole or by lines.
 *
 * @module
 */
import { concatBytes } from "../platform/encoding/bytes.ts";
import { errorReason } from "../platform/runtime/errors.ts";
import { CommandError } from "./errors.ts";

const NEWLINE = 10;
const CARRIAGE_RETURN = 13;
const READ_BUFFER_BYTES = 64 * 1024;

/**
 * Tells a user on a terminal how to end the input.
 *
 * @param commandName the program and subcommand
 */
export function printStdinHint(commandName: string): void {
  if (Deno.stdin.isTerminal() && Deno.stderr.isTerminal()) {
    console.error(`${commandName}: reading standard input, until Ctrl-D`);
  }
}

/**
 * Reads standard input to its end.
 *
 * @throws {CommandError} If standard input cannot be read.
 */
export async function readInput(): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  // The reads may block, since there is nothing else to do. But process 1 must be able to call its signal listeners.
  if (Deno.pid === 1) {
    for await (const chunk of readInputChunks()) chunks.push(chunk.slice());
    return concatBytes(chunks);
  }
  const buffer = new Uint8Array(READ_BUFFER_BYTES);
  try {
    for (;;) {
      const bytes = Deno.stdin.readSync(buffer);
      if (bytes === null) return concatBytes(chunks);
      // Copy the bytes, since the next read uses the same buffer.
      chunks.push(buffer.slice(0, bytes));
    }
  } catch (error) {
    throw toInputError(error);
  }
}

/**
 * Reads standard input in chunks of any length. A chunk is valid until the next one is read.
 *
 * @throws {CommandError} If standard input cannot be read.
 */
export async function* readInputChunks(): AsyncGenerator<Uint8Array> {
  const buffer = new Uint8Array(READ_BUFFER_BYTES);
  for (;;) {
    const bytes = await Deno.stdin.read(buffer).catch((error) => {
      throw toInputError(error);
    });
    if (bytes === null) return;
    yield buffer.subarray(0, bytes);
  }
}

/**
 * Reads the lines of standard input, without their newlines. A line is valid until the next one is read.
 *
 * @throws {CommandError} If standard input cannot be read.
 */
export async function* readInputLines(): AsyncGenerator<Uint8Array> {
  for await (const lines of readInputLineBatches()) yield* lines;
}

/** Reads the lines of standard input in batches of those that have arrived together. Each is valid until the next. */
export async function* readInputLineBatches(): AsyncGenerator<Uint8Array[]> {
  let partialLine: Uint8Array[] = [];
  for await (const chunk of readInputChunks()) {
    const lines: Uint8Array[] = [];
    let start = 0;
    for (let end; (end = chunk.indexOf(NEWLINE, start)) >= 0; start = end + 1) {
      const rest = chunk.subarray(start, end);
      const line = partialLine.length === 0 ? rest : concatBytes([...partialLine, rest]);
      // On Windows, a newline is CRLF. Elsewhere, the CR belongs to the payload.
      lines.push(Deno.build.os === "windows" && line.at(-1) === CARRIAGE_RETURN ? line.subarray(0, -1) : line);
      partialLine = [];
    }
    if (start < chunk.length) partialLine.push(chunk.slice(start));
    yield lines;
  }
  if (partialLine.length > 0) yield [concatBytes(partialLine)];
}

function toInputError(error: unknown): CommandError {
  return new CommandError(`cannot read standard input: ${errorReason(error)}`, { cause: error });
}
