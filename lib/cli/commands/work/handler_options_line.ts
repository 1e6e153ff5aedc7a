/**
 * Finds the options in the first lines of a handler file, and splits them into words.
 *
 * @module
 */
import { UsageError } from "../../errors.ts";

/** The first {@linkcode HEAD_BYTES} of a file. */
export interface Head {
  readonly text: string;
  /** Whether the file may go on. */
  readonly isCut: boolean;
}

/** Maximum number of bytes that may contain the options. */
export const HEAD_BYTES = 4096;

/** Maximum number of lines that may contain the options. */
const HEAD_LINES = 10;

/** A line with options. The marker of a comment has no letters and digits. */
const OPTIONS_LINE = /^[^\p{L}\p{N}]*ollie:(.*?)(?:\*\/|-->)?\s*$/u;

/** A text in quotes, in which a shell would expand and unescape nothing. */
const QUOTED = /'([^']*)'|"([^"$`\\]*)"/g;

/** A word. Outside of quotes, `>` and `*` stand for themselves, so that `image.>` needs none. */
const WORD = /(?:'[^']*'|"[^"]*"|\S)+/g;

/** The start of a script with a byte order mark, in UTF-16, or with CRLF. The system misreads its `#!` line. */
const WINDOWS_START = /^(?:\ufeff#!|\ufffd\ufffd|#!.*\r)/;

/** Decodes the start of a file. It is lenient, since all but the options may be in any encoding. */
export function decodeHead(bytes: Uint8Array): Head {
  return { text: new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes), isCut: bytes.length === HEAD_BYTES };
}

/** @throws {UsageError} If the system cannot start a script because of its encoding or its line ends. */
export function checkStartable({ text }: Head): void {
  if (!WINDOWS_START.test(text)) return;
  throw new UsageError("it has CRLF line ends or a byte order mark; save it as plain UTF-8 with LF, as dos2unix does");
}

/**
 * Returns the text after `ollie:` in each of the first lines of a file.
 *
 * @throws {UsageError} If such a line is not UTF-8, or does not end within the head.
 */
export function findOptionLines({ text, isCut }: Head): string[] {
  const lines = text.split("\n");
  return lines.slice(0, HEAD_LINES).flatMap((line, index) => {
    const options = OPTIONS_LINE.exec(line)?.[1];
    if (options === undefined) return [];
    if (isCut && index === lines.length - 1) {
      throw new UsageError(`its options do not end within its first ${HEAD_BYTES} bytes; move them up, or use fewer`);
    }
    if (options.includes("\ufffd")) throw new UsageError("its options are not text in UTF-8; save it as UTF-8");
    return [options];
  });
}

/**
 * Splits a line of options into words, and removes their quotes as a shell does.
 *
 * @throws {UsageError} If a quote is not closed or is typographic, or a shell would expand or unescape a part of it.
 */
export function splitOptionLine(line: string): string[] {
  return Array.from(line.matchAll(WORD), ([word]) => {
    // Each quoted part becomes a space, which the rest of a word cannot contain.
    if (/['"‘’“”„\\]|\$ /.test(word.replace(QUOTED, " "))) {
      throw new UsageError(
        `${word} has a backslash, or quotes that are open, typographic or need a shell; write it as in -e 'order.>'`,
      );
    }
    return word.replace(QUOTED, "$1$2");
  });
}
