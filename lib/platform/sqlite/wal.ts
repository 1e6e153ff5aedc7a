/**
 * Reads the file of a write-ahead log (WAL). SQLite verifies its checksums only in a recovery.
 *
 * @see https://sqlite.org/fileformat.html, section 4
 * @module
 */
import { type OpenFile, SEEK } from "../runtime/system.ts";

/** The layout of a WAL, in bytes. */
export const WAL_HEADER = { bytes: 32, pageSize: 8, salt: 16, checksum: 24 } as const;
export const FRAME_HEADER = { bytes: 24, pageCount: 4, salt: 8, checksum: 16 } as const;

/** A version of one page. */
export interface Frame {
  readonly pageNumber: number;
  readonly page: Uint8Array;
  /** The pages of the database, in the last frame of a commit; otherwise 0. */
  readonly pageCount: number;
}

/** Yields the frames of a WAL, up to the first that is torn or older than its header. */
export function* readFrames(wal: OpenFile, header: Uint8Array, pageBytes: number): Generator<Frame, undefined> {
  const frameBytes = FRAME_HEADER.bytes + pageBytes;
  let [first, second] = [readUint32(header, WAL_HEADER.checksum), readUint32(header, WAL_HEADER.checksum + 4)];
  for (let offset: number = WAL_HEADER.bytes;; offset += frameBytes) {
    const frame = readAt(wal, offset, frameBytes);
    // The checksum covers neither the salt nor itself. Its words have the byte order of the machine.
    const words = new Uint32Array(frame.buffer);
    for (const part of [words.subarray(0, FRAME_HEADER.salt / 4), words.subarray(FRAME_HEADER.bytes / 4)]) {
      for (let at = 0; at < part.length; at += 2) {
        first = (first + part[at] + second) >>> 0;
        second = (second + part[at + 1] + first) >>> 0;
      }
    }
    const pageNumber = readUint32(frame, 0);
    const isIntact = first === readUint32(frame, FRAME_HEADER.checksum) &&
      second === readUint32(frame, FRAME_HEADER.checksum + 4);
    if (pageNumber === 0 || !isIntact) return;
    yield {
      pageNumber,
      page: frame.subarray(FRAME_HEADER.bytes),
      pageCount: readUint32(frame, FRAME_HEADER.pageCount),
    };
  }
}

/** Reads a part of a file. The bytes beyond its end are zero. */
export function readAt(file: OpenFile, offset: number, length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  file.seekSync(offset, SEEK.start);
  file.readSync(bytes);
  return bytes;
}

/** Reads a number of SQLite's file format, which is big-endian. */
export function readUint32(bytes: Uint8Array, offset: number): number {
  return (bytes[offset] << 24 | bytes[offset + 1] << 16 | bytes[offset + 2] << 8 | bytes[offset + 3]) >>> 0;
}
