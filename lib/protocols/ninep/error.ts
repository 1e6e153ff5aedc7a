/**
 * The errors of a 9P server: a text for people, and a number for mounts. 9P2000 has only the text, and 9P2000.L only
 * the number.
 *
 * Over plain 9P2000, Linux's client knows a fixed list of texts and maps any other to errno 526. So the common errors
 * use the texts of that list, and each number has such a text.
 *
 * @module
 */
import { type ErrorCode, parseErrorCode, toErrorCode } from "../../platform/errors/bus_error.ts";

/** The error with which a 9P server refuses a request. */
export class NinepError extends Error {
  /** `"NinepError"`. */
  override name = "NinepError";
  /** The number of the error on Linux. */
  readonly errno: number;
  /** The kind of failure, as in a `BusError`. */
  readonly code: ErrorCode;

  /**
   * @param message the text of the Rerror
   * @param errno the number of the error on Linux
   * @param options the cause, and the code if neither the cause nor the number implies it
   */
  constructor(message: string, errno: number, options?: ErrorOptions & { readonly code?: ErrorCode }) {
    super(message, options);
    this.errno = errno;
    this.code = options?.code ?? toErrorCode(options?.cause, ERRNO_CODES[errno]);
  }
}

/** The answer to all unanswered and later requests when a server closes. */
const SERVER_SHUTDOWN_MESSAGE = "the server is ending";

/** The error of a server that is shutting down. A client reconnects, and repeats its request. */
export class ServerEndingError extends NinepError {
  constructor() {
    super(SERVER_SHUTDOWN_MESSAGE, Errno.EIO, { code: "unavailable" });
  }
}

/** The `aname` with which a client asks for `[CODE] ` before the text of each error. */
export const CODES_ANAME = "codes";

/** Parses the fields of an Rerror. */
export function parseRerror(ename: string, errno = 0): NinepError {
  const [, word, rest] = /^\[([a-z-]+)\] (.*)/s.exec(ename) ?? [];
  const text = rest ?? ename;
  return text === SERVER_SHUTDOWN_MESSAGE
    ? new ServerEndingError()
    : new NinepError(text, errno, { code: parseErrorCode(word) });
}

/** Numbers of errors on Linux. */
export const Errno = {
  EPERM: 1,
  ENOENT: 2,
  EIO: 5,
  EBADF: 9,
  EACCES: 13,
  ENOTDIR: 20,
  EISDIR: 21,
  EINVAL: 22,
  EMFILE: 24,
  EFBIG: 27,
  ENOSPC: 28,
  ESPIPE: 29,
  EROFS: 30,
  EPIPE: 32,
  EOPNOTSUPP: 95,
  ENOBUFS: 105,
  EDQUOT: 122,
} as const;

/** The codes of the errors that the server raises itself, not its bus. */
const ERRNO_CODES: Readonly<Record<number, ErrorCode | undefined>> = {
  [Errno.EPERM]: "forbidden",
  [Errno.ENOENT]: "not-found",
  [Errno.EBADF]: "invalid",
  [Errno.EACCES]: "forbidden",
  [Errno.ENOTDIR]: "invalid",
  [Errno.EISDIR]: "invalid",
  [Errno.EINVAL]: "invalid",
  [Errno.EMFILE]: "overloaded",
  [Errno.EFBIG]: "refused",
  [Errno.ESPIPE]: "invalid",
  [Errno.EOPNOTSUPP]: "unsupported",
  [Errno.ENOBUFS]: "overloaded",
};

/** The text that a mount maps to each number of the errors that have details. */
const LINUX_ERROR_STRINGS: Readonly<Record<number, string | undefined>> = {
  [Errno.ENOENT]: "No such file or directory",
  [Errno.EOPNOTSUPP]: "Operation not supported",
  [Errno.EIO]: "Input/output error",
  [Errno.EBADF]: "Bad file descriptor",
  [Errno.EACCES]: "Permission denied",
  [Errno.EINVAL]: "Invalid argument",
  [Errno.EMFILE]: "Too many open files",
  [Errno.EFBIG]: "File too large",
  [Errno.ENOSPC]: "No space left on device",
  [Errno.EROFS]: "Read-only file system",
  [Errno.EPIPE]: "Broken pipe",
  [Errno.ENOBUFS]: "No buffer space available",
  [Errno.EDQUOT]: "Disk quota exceeded",
};

/** The errors that need no details. */
const STANDARD_ERRORS = {
  authentication: ["authentication not required", Errno.EOPNOTSUPP],
  badFid: ["fid unknown or out of range", Errno.EBADF],
  badOffset: ["bad offset in directory read", Errno.ESPIPE],
  fidInUse: ["fid already in use", Errno.EBADF],
  invalid: ["Invalid argument", Errno.EINVAL],
  isDirectory: ["Is a directory", Errno.EISDIR],
  missing: ["No such file or directory", Errno.ENOENT],
  notDirectory: ["Not a directory", Errno.ENOTDIR],
  notOpen: ["Bad file descriptor", Errno.EBADF],
  notPermitted: ["Operation not permitted", Errno.EPERM],
  permission: ["Permission denied", Errno.EACCES],
  unsupported: ["Operation not supported", Errno.EOPNOTSUPP],
  wstat: ["wstat prohibited", Errno.EPERM],
} as const satisfies Record<string, readonly [string, number]>;

/** Creates one of the errors in {@linkcode STANDARD_ERRORS}. */
export function createStandardError(kind: keyof typeof STANDARD_ERRORS): NinepError {
  const [message, errno] = STANDARD_ERRORS[kind];
  return new NinepError(message, errno);
}

/** Whether the text of an error says more than its number: it is not one of the common errors. */
export function hasDetails({ message }: NinepError): boolean {
  return !Object.values(STANDARD_ERRORS).some(([common]) => common === message);
}

/** Returns the text from which a mount of plain 9P2000 derives the errno. */
export function toLinuxErrorString({ message, errno }: NinepError): string {
  return LINUX_ERROR_STRINGS[errno] ?? message;
}
