/**
 * Finds out when the next program has taken the bytes of standard output from its pipe.
 *
 * WORKAROUND(Deno 2.9.6): Deno has no function for the unread bytes of a pipe, so this calls the C library.
 *
 * @module
 */
import { sleep } from "../../platform/async/timers.ts";
import { tryOpenLibc } from "../../platform/runtime/libc.ts";
import { loadNodeFs } from "../../platform/runtime/system.ts";

const STDOUT = 1;

/** The requests of Linux for the unread bytes of a pipe, and for those that a socket has sent. */
const [FIONREAD, SIOCOUTQ] = [0x541bn, 0x5411n];
const [POLLOUT, POLLERR, POLLHUP] = [4, 8, 16];
const AF_UNIX = 1;
const F_GETPIPE_SZ = 1032;

/** Time for which a wait blocks the event loop, in milliseconds. A timer would limit a fast reader to 1,000 events/s. */
const BLOCKING_WAIT_MS = 2;

/** Longest pause between two looks at the pipe, in milliseconds. */
const MAX_PAUSE_MS = 100;

const SYMBOLS = {
  fcntl: { parameters: ["i32", "i32"], result: "i32" },
  getsockname: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  ioctl: { parameters: ["i32", "u64", "buffer"], result: "i32" },
  poll: { parameters: ["buffer", "u64", "i32"], result: "i32" },
  usleep: { parameters: ["u32"], result: "i32" },
} as const;

type Libc = Deno.DynamicLibrary<typeof SYMBOLS>["symbols"];

/** Whether the reader has taken all bytes, may still take them, or has closed its end first. */
type PipeState = "taken" | "unread" | "abandoned";

/**
 * Returns a function that waits until the reader of standard output has taken all bytes. It throws
 * `Deno.errors.BrokenPipe` if the reader closes its end first. Call this before the process drops its permissions.
 *
 * @returns `undefined` if standard output is not a pipe, on Windows, and without the permission to load a library
 */
export function createReaderWait(): (() => Promise<void>) | undefined {
  const libc = tryOpenLibc(SYMBOLS)?.symbols;
  const readState = libc && chooseStateReader(libc);
  if (libc === undefined || readState === undefined) return undefined;
  return async () => {
    const startedAt = performance.now();
    for (let state; (state = readState()) !== "taken";) {
      if (state === "abandoned") throw new Deno.errors.BrokenPipe();
      // No system call waits for an empty pipe. The reader is busy with the event while a pause overruns.
      const waitedMs = performance.now() - startedAt;
      if (waitedMs < BLOCKING_WAIT_MS) libc.usleep(Math.ceil(waitedMs / 8 * 1000));
      else await sleep(Math.min(waitedMs / 8, MAX_PAUSE_MS));
    }
  };
}

function chooseStateReader(libc: Libc): (() => PipeState) | undefined {
  if (Deno.build.os === "darwin") {
    const { fstatSync } = loadNodeFs();
    if (!fstatSync(STDOUT).isFIFO()) return undefined;
    return () => {
      // The size is also 0 once the reader has gone, whatever it has taken. The next run then repeats the event.
      const { size } = fstatSync(STDOUT);
      return hasCondition(libc, POLLERR | POLLHUP) ? "abandoned" : size === 0 ? "taken" : "unread";
    };
  }
  // Only a pipe has this size. To load `node:fs` for its type would take 20 ms.
  if (libc.fcntl(STDOUT, F_GETPIPE_SZ) >= 0) {
    return () => {
      const isClosed = hasCondition(libc, POLLERR);
      return countBytes(libc, FIONREAD) === 0 ? "taken" : isClosed ? "abandoned" : "unread";
    };
  }
  // Node and ksh use a pair of sockets as a pipe. A reader that closes its end drops the unread bytes with an error.
  if (!isUnixSocket(libc)) return undefined;
  return () => {
    const isEmpty = countBytes(libc, SIOCOUTQ) === 0;
    return hasCondition(libc, POLLERR) ? "abandoned" : isEmpty ? "taken" : "unread";
  };
}

/** Whether poll(2) reports one of some conditions now. macOS reports none unless an event is requested. */
function hasCondition(libc: Libc, conditions: number): boolean {
  // One struct pollfd: the descriptor in 32 bits, the requested events, and the reported ones.
  const request = Int16Array.of(STDOUT, 0, POLLOUT, 0);
  libc.poll(request, 1n, 0);
  return (request[3] & conditions) !== 0;
}

function countBytes(libc: Libc, request: bigint): number {
  const count = new Int32Array(1);
  libc.ioctl(STDOUT, request, count);
  return count[0];
}

function isUnixSocket(libc: Libc): boolean {
  const family = new Uint16Array(1);
  libc.getsockname(STDOUT, family, Uint32Array.of(family.byteLength));
  return family[0] === AF_UNIX;
}
