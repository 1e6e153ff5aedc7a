/**
 * Reports on a file descriptor that a subcommand is ready, as service supervisors and shell scripts expect: writes a
 * line, then closes the descriptor.
 *
 * WORKAROUND(Deno 2.9.6): Deno opens `/dev/fd/N` only for programs with all permissions. So this calls the C library,
 * as `stdout_close.ts` does.
 *
 * @module
 */
import { errorReason } from "../../platform/runtime/errors.ts";
import { LIBC_PATH } from "../../platform/runtime/libc.ts";
import { CommandError, UsageError } from "../errors.ts";

/** The command of fcntl(2) that returns the flags of a descriptor. */
const F_GETFD = 1;

const STDERR = 2;

/**
 * Finds the descriptor. Call it while the process may load a library.
 *
 * The reader must wait for the line, not only for the end of the stream: a process that fails closes its descriptors,
 * too.
 *
 * @param text the number of the descriptor
 * @returns a function that writes `ready` and closes the descriptor
 * @throws {UsageError} If the process was not started with such a descriptor.
 * @throws {CommandError} If the process cannot write to it.
 */
export function createReadyNotifier(text: string, option: string): () => void {
  if (Deno.build.os !== "linux") {
    throw new CommandError(
      `cannot use ${option}: it needs Linux; elsewhere, --verbose prints a line on standard error`,
    );
  }
  const symbols = openLibrary(option);
  const descriptor = /^\d{1,9}$/.test(text) ? Number(text) : -1;
  // Deno's own descriptors have the flag that closes them in programs that it starts. Those that a shell opened do not
  // have it.
  if (descriptor <= STDERR || symbols.fcntl(descriptor, F_GETFD) !== 0) {
    throw new UsageError(
      `${option} takes the number of an open file descriptor from 3 on, such as 3 if the command has 3>FILE, ` +
        `not ${JSON.stringify(text)}`,
    );
  }
  return () => {
    const line = new TextEncoder().encode("ready\n");
    // If the reader has closed its end, the write fails, which does no harm.
    symbols.write(descriptor, line, BigInt(line.length));
    symbols.close(descriptor);
  };
}

function openLibrary(option: string) {
  try {
    return Deno.dlopen(LIBC_PATH, {
      fcntl: { parameters: ["i32", "i32"], result: "i32" },
      write: { parameters: ["i32", "buffer", "usize"], result: "isize" },
      close: { parameters: ["i32"], result: "i32" },
    }).symbols;
  } catch (error) {
    throw new CommandError(`cannot use ${option}: ${errorReason(error)}`, { cause: error });
  }
}
