/**
 * The functions of the C library for which Deno has no equivalent.
 *
 * @module
 */
import { tryOrUndefined } from "./errors.ts";
import { hasPermission } from "./system.ts";

/**
 * The C library, which is loaded already. The system does not search the working directory for a name without a slash.
 */
export const LIBC_PATH = globalThis.Deno?.build.os === "darwin" ? "/usr/lib/libSystem.B.dylib" : "libc.so.6";

const SYMBOLS = {
  open: { parameters: ["buffer", "i32"], result: "i32" },
  read: { parameters: ["i32", "buffer", "usize"], result: "isize" },
  close: { parameters: ["i32"], result: "i32" },
  getdtablesize: { parameters: [], result: "i32" },
  getpeername: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  getsockname: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  inet_pton: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  setsockopt: { parameters: ["i32", "i32", "i32", "buffer", "u32"], result: "i32" },
  shutdown: { parameters: ["i32", "i32"], result: "i32" },
} as const;

/** The functions. They need no permission once the library is open. */
export type Libc = Deno.DynamicLibrary<typeof SYMBOLS>["symbols"];

/** The flag that closes a file descriptor in programs that this process starts. */
export const O_CLOEXEC = 0o2000000;

/** Opens functions of the C library. Returns `undefined` without the permission, or if the system has another one. */
export function tryOpenLibc<const Symbols extends Deno.ForeignLibraryInterface>(symbols: Symbols) {
  return hasPermission("ffi") ? tryOrUndefined(() => Deno.dlopen(LIBC_PATH, symbols)) : undefined;
}

/** Opens the {@linkcode Libc} of Linux. Returns `undefined` on another system, or without the permission. */
export function openLibc(): Deno.DynamicLibrary<typeof SYMBOLS> | undefined {
  return Deno.build.os === "linux" ? tryOpenLibc(SYMBOLS) : undefined;
}

/** Encodes a text as UTF-8 with a NUL at its end. */
export function toCString(text: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(new TextEncoder().encode(`${text}\0`));
}

/**
 * Returns the text of a file; an empty one if it cannot be read. WORKAROUND(Deno 2.9.6): Deno itself reads `/proc` only
 * with all permissions.
 */
export function readWithLibc(libc: Libc, path: string): string {
  const descriptor = libc.open(toCString(path), O_CLOEXEC);
  if (descriptor < 0) return "";
  const [buffer, decoder] = [new Uint8Array(4096), new TextDecoder()];
  let text = "";
  for (let bytes; (bytes = Number(libc.read(descriptor, buffer, BigInt(buffer.length)))) > 0;) {
    text += decoder.decode(buffer.subarray(0, bytes), { stream: true });
  }
  libc.close(descriptor);
  return text;
}

/**
 * Raises the soft limit on open file descriptors to the hard limit. Does nothing on Windows, or without FFI permission.
 *
 * WORKAROUND(Deno 2.9.6): `deno run` raises the limit at startup, but an executable does not.
 *
 * @see https://man7.org/linux/man-pages/man2/getrlimit.2.html
 */
export function raiseOpenFileLimit(): void {
  // The hard limit of macOS is infinite, but a soft one above its OPEN_MAX may be refused.
  const [RLIMIT_NOFILE, max] = Deno.build.os === "darwin" ? [8, 10_240n] : [7, 2n ** 64n];
  const library = tryOpenLibc({
    getrlimit: { parameters: ["i32", "buffer"], result: "i32" },
    setrlimit: { parameters: ["i32", "buffer"], result: "i32" },
  });
  const limits = new BigUint64Array(2);
  if (library?.symbols.getrlimit(RLIMIT_NOFILE, limits) === 0 && limits[0] < max) {
    const [, hard] = limits;
    library.symbols.setrlimit(RLIMIT_NOFILE, BigUint64Array.of(hard < max ? hard : max, hard));
  }
  library?.close();
}
