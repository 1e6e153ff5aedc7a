/**
 * The attributes of the files that a mount shows.
 *
 * @module
 */
import { hashesOf } from "../../encoding/hash.ts";
import { millisecondsOf } from "../../time/clock.ts";
import { DMDIR, QTDIR, QTFILE, type Stat } from "../protocol/message.ts";

/** The owner that a mount shows: the number that Linux uses for a file without an owner. */
const NO_USER = 65_534;

/** The bit of a qid's path that files of a changing directory have. The others are counted from 0. */
const CHANGING = 1n << 62n;

/** The attributes in which files differ. */
export interface FileAttributes {
  readonly name: string;
  readonly permissions: number;
  readonly isDirectory?: boolean;
  /** The path of the qid: a number that no other file has. */
  readonly path: bigint;
  /** Seconds since 1970. */
  readonly seconds: number;
  /** Nanoseconds after these. */
  readonly nanoseconds?: number;
  /** Bytes; 0 for a file that is a stream. */
  readonly length?: number;
}

/**
 * Returns the attributes of a file. The version of its qid is always 0, so Linux 6.4 and later do not cache the
 * file, whatever the options of the mount. So a stored event has a path of its own instead.
 */
export function statOf(attributes: FileAttributes): Stat {
  const { name, permissions, isDirectory, path, seconds, nanoseconds, length = 0 } = attributes;
  return {
    type: 0,
    dev: 0,
    qid: { type: isDirectory ? QTDIR : QTFILE, version: 0, path },
    mode: ((isDirectory ? DMDIR : 0) | permissions) >>> 0,
    atime: seconds,
    mtime: seconds,
    length: BigInt(length),
    name,
    uid: "ollie",
    gid: "ollie",
    muid: "ollie",
    extension: "",
    n_uid: NO_USER,
    n_gid: NO_USER,
    n_muid: NO_USER,
    ...(nanoseconds === undefined ? {} : { mtime_nsec: nanoseconds }),
  };
}

/**
 * Returns a number for the qid of a file in a changing directory.
 *
 * @param text names the file among all of them
 */
export function pathOf(text: string): bigint {
  const [high, low] = hashesOf(text, 0);
  return CHANGING | BigInt(high >>> 2) << 32n | BigInt(low);
}

/**
 * Converts the time of an event to that of a file.
 *
 * @param time ISO 8601, UTC
 * @returns seconds since 1970, of which a file has 32 bits
 */
export function secondsOf(time: string): number {
  return Math.min(Math.max(0, Math.floor(millisecondsOf(time) / 1000)) || 0, 0xffff_ffff);
}

/** Returns the nanoseconds that an event's time has after its second. */
export function nanosecondsOf(time: string): number {
  const [, fraction = ""] = /\.(\d{1,9})/.exec(time) ?? [];
  return Number(fraction.padEnd(9, "0"));
}
