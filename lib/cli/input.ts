/**
 * Standard input, whole or by lines.
 *
 * @module
 */
import { MAX_PAYLOAD_BYTES } from "../core/event/limits.ts";
import { concatBytes, formatSize } from "../platform/encoding/bytes.ts";
import { LineSplitter } from "../platform/encoding/line_splitter.ts";
import { errorReason } from "../platform/runtime/errors.ts";
import { CommandError } from "./errors.ts";

const CARRIAGE_RETURN = 13;
const READ_BUFFER_BYTES = 64 * 1024;
const BYTE_ORDER_MARK = [0xef, 0xbb, 0xbf];

/** Standard input, or a line of it, is longer than its limit. */
export class InputTooLongError extends CommandError {
  /** @param subject the part of the input that is too long */
  constructor(subject: string, maxBytes: number) {
    super(`${subject} is longer than the limit of ${formatSize(maxBytes)}; split it, or publish its location instead`);
  }
}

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
 * @throws {CommandError} If standard input cannot be read, or as soon as it has more than `maxBytes`.
 */
export async function readInput(maxBytes: number = MAX_PAYLOAD_BYTES): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  // The reads may block, since there is nothing else to do. But process 1 must be able to call its signal listeners.
  for await (const chunk of Deno.pid === 1 ? readInputChunks() : readInputChunksSync()) {
    size += chunk.length;
    if (size > maxBytes) throw new InputTooLongError("standard input", maxBytes);
    // Copy the bytes, since the next read uses the same buffer.
    chunks.push(chunk.slice());
  }
  return concatBytes(chunks);
}

function* readInputChunksSync(): Generator<Uint8Array> {
  const buffer = new Uint8Array(READ_BUFFER_BYTES);
  try {
    for (let bytes; (bytes = Deno.stdin.readSync(buffer)) !== null;) yield buffer.subarray(0, bytes);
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
 * Reads the lines of standard input, as {@linkcode readInputLineBatches} does. A line is valid until the next one is read.
 *
 * @throws {CommandError} If standard input cannot be read, or a line is longer than a payload may be.
 */
export async function* readInputLines(): AsyncGenerator<Uint8Array> {
  for await (const lines of readInputLineBatches(MAX_PAYLOAD_BYTES)) {
    for (const line of lines) yield requireWholeLine(line, MAX_PAYLOAD_BYTES);
  }
}

/**
 * Returns a line of {@linkcode readInputLineBatches}.
 *
 * @throws {InputTooLongError} If it has more than `maxBytes`, and so may lack its end.
 */
export function requireWholeLine(line: Uint8Array, maxBytes: number): Uint8Array {
  if (line.length > maxBytes) throw new InputTooLongError("the line", maxBytes);
  return line;
}

/**
 * Reads the lines of standard input in batches of those that have arrived together. Each is valid until the next.
 * The lines lack their LF or CRLF, and the first lacks a byte order mark.
 *
 * @param maxBytes a longer line arrives as soon as that is certain, and its rest is skipped
 */
export async function* readInputLineBatches(maxBytes: number): AsyncGenerator<Uint8Array[]> {
  let isFirst = true;
  for await (const lines of splitInput(BYTE_ORDER_MARK.length + maxBytes + "\r".length)) {
    if (isFirst && lines.length > 0) {
      if (BYTE_ORDER_MARK.every((byte, at) => lines[0][at] === byte)) {
        lines[0] = lines[0].subarray(BYTE_ORDER_MARK.length);
      }
      isFirst = false;
    }
    yield lines;
  }
}

/** Splits standard input into lines. A line is cut soon after it has more than `maxBytes`. */
async function* splitInput(maxBytes: number): AsyncGenerator<Uint8Array[]> {
  const splitter = new LineSplitter(maxBytes);
  for await (const chunk of readInputChunks()) {
    yield splitter.split(chunk).map((line) => line.at(-1) === CARRIAGE_RETURN ? line.subarray(0, -1) : line);
  }
  yield splitter.finish();
}

function toInputError(error: unknown): CommandError {
  return new CommandError(`cannot read standard input: ${errorReason(error)}`, { cause: error });
}
