/** A simulated connection, for tests in which the network must take no time. */
import type { DuplexStream } from "../../lib/platform/network/byte_stream.ts";

/** Returns a stream that has some bytes at once, and then ends. It ignores what is written. */
export function createStream(bytes: Uint8Array): DuplexStream {
  let taken = 0;
  return {
    read: (into) => {
      const piece = bytes.subarray(taken, taken + into.length);
      into.set(piece);
      taken += piece.length;
      return Promise.resolve(piece.length || null);
    },
    write: ({ length }) => Promise.resolve(length),
    closeWrite: () => Promise.resolve(),
    close: () => {},
  };
}
