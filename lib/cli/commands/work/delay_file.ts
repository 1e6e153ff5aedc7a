/**
 * The file in which a command names the delay of its next attempt: `echo 30s > "$OLLIE_DELAY_FILE"`.
 *
 * The worker only chooses its path, and creates no file. A line of output could come from a payload. A
 * descriptor would not reach a script behind a wrapper such as `npm run`, where its number may be that of another file.
 *
 * @module
 */
import { toCString } from "../../../platform/runtime/libc.ts";
import { IS_LINUX, libc, readVariable } from "./system.ts";

/** The flags of open(2) that read a file, and do not wait if it is a pipe. */
const O_RDONLY_NONBLOCK = IS_LINUX ? 0o4000 : 4;

/** Maximum bytes that are read of the file. */
const MAX_DELAY_BYTES = 100;

let directory: string | undefined;

/** Returns a new path in the temporary directory. It is random, so that no other user can create the file first. */
export function createDelayPath(): string {
  // A command may change its working directory, so a relative path would not do.
  directory ??= readVariable("TMPDIR")?.match(/^\/.*/s)?.[0] ?? "/tmp";
  return `${directory}/ollie-delay-${crypto.randomUUID()}`;
}

/**
 * Reads the file and removes it. It uses the C library, since this thread has dropped its permissions for files.
 *
 * @returns the text without the white space around it; empty if the command has not written the file
 */
export function takeDelayText(path: string): string {
  const { open, read, close, unlink } = libc();
  const name = toCString(path);
  const file = open(name, O_RDONLY_NONBLOCK);
  if (file < 0) return "";
  const bytes = new Uint8Array(MAX_DELAY_BYTES);
  const count = Number(read(file, bytes, BigInt(bytes.length)));
  close(file);
  unlink(name);
  return new TextDecoder().decode(bytes.subarray(0, Math.max(0, count))).trim();
}
