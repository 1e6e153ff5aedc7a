/**
 * Reads the text files that users name, such as tokens, secrets, keys and certificates.
 *
 * @module
 */
import { concatBytes, formatSize } from "../encoding/bytes.ts";
import { tryOrUndefined } from "../runtime/errors.ts";
import { checkPath, confirmPath, resolveParentSegments } from "./trust.ts";

/** Maximum bytes of such a file. It holds 250,000 tokens, and a system's CA bundle has less than 1 MiB. */
export const MAX_TEXT_FILE_BYTES = 32 * 1024 * 1024;

/** Bytes of one read, which is the capacity of a pipe on Linux. */
const CHUNK_BYTES = 64 * 1024;

/** Options of {@linkcode readFileText}. */
export interface TextOptions {
  /** Whether U+FFFD stands for bytes that are not UTF-8, since the parser reports them by line. `@default {false}` */
  readonly isLossy?: boolean;
}

/**
 * Reads a file whose content Ollie trusts, such as tokens or a key. It may be a pipe.
 *
 * @throws {UntrustedPathError} As {@linkcode checkPath} does.
 * @throws {Error} As {@linkcode readFileText} does.
 */
export async function readTrustedFile(path: string, options?: TextOptions): Promise<string> {
  // To open a planted pipe would block.
  checkPath(path, "read");
  using file = await Deno.open(resolveParentSegments(path));
  confirmPath(path, file, "read");
  return await readFileText((buffer) => file.read(buffer), options);
}

/**
 * Reads a file to its end as UTF-8, without a byte order mark. It does not ask for the size, since a pipe or a device
 * has none.
 *
 * @param read fills a buffer, and returns the number of bytes; `null` at the end of the file
 * @throws {Error} If the file is not UTF-8, or has more than {@linkcode MAX_TEXT_FILE_BYTES}. The message is
 *   `REASON; REMEDY`, and quotes nothing of the file.
 */
export async function readFileText(
  read: (buffer: Uint8Array) => number | null | Promise<number | null>,
  { isLossy = false }: TextOptions = {},
): Promise<string> {
  const buffer = new Uint8Array(CHUNK_BYTES);
  const chunks: Uint8Array[] = [];
  let size = 0;
  for (let count; (count = await read(buffer));) {
    size += count;
    if (size > MAX_TEXT_FILE_BYTES) {
      throw new Error(`it is larger than ${formatSize(MAX_TEXT_FILE_BYTES)}; check that it is the right file`);
    }
    chunks.push(buffer.slice(0, count));
  }
  const text = tryOrUndefined(() => new TextDecoder("utf-8", { fatal: !isLossy }).decode(concatBytes(chunks)));
  // ASCII in UTF-16 without a byte order mark is valid UTF-8, with a NUL beside each character.
  if (text !== undefined && !text.includes("\0")) return text;
  throw new Error("it is not text in UTF-8; save it as UTF-8, and a certificate or its key as PEM");
}
