/**
 * The attributes of the files that a mount shows.
 *
 * @module
 */
import { computeHashPair } from "../../../platform/encoding/hash.ts";
import { parseEpochMs } from "../../../platform/time/clock.ts";
import { DMDIR, QTDIR, QTFILE, type Stat } from "../../../protocols/ninep/message.ts";

/** The owner that a mount shows: the number that Linux uses for a file without an owner. */
const NOBODY_UID = 65_534;

/** The bit of a qid's path that files of a changing directory have. The others are counted from 0. */
const DYNAMIC_QID_BIT = 1n << 62n;

/** The attributes in which files differ. */
export interface FileAttributes {
  readonly name: string;
  readonly permissions: number;
  readonly isDirectory?: boolean;
  /** The path of the qid: a number that no other file has. */
  readonly path: bigint;
  /** The modification time, in seconds since 1970. */
  readonly seconds: number;
  /** The fraction of the modification time, in nanoseconds. */
  readonly nanoseconds?: number;
  /** Size in bytes; 0 for a file that is a stream. */
  readonly length?: number;
}

/**
 * Returns the attributes of a file. The version of its qid is always 0, so Linux 6.4 and later do not cache the
 * file, whatever the options of the mount. So a stored event has a path of its own instead.
 */
export function createStat(attributes: FileAttributes): Stat {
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
    n_uid: NOBODY_UID,
    n_gid: NOBODY_UID,
    n_muid: NOBODY_UID,
    ...(nanoseconds === undefined ? {} : { mtime_nsec: nanoseconds }),
  };
}

/**
 * Returns a number for the qid of a file in a changing directory.
 *
 * @param text a text that is unique to the file within the tree
 */
export function hashQidPath(text: string): bigint {
  const [high, low] = computeHashPair(text);
  return DYNAMIC_QID_BIT | BigInt(high >>> 2) << 32n | BigInt(low);
}

/**
 * Converts the time of an event to that of a file.
 *
 * @param time ISO 8601, UTC
 * @returns seconds since 1970, of which a file has 32 bits
 */
export function toMtimeSeconds(time: string): number {
  return Math.min(Math.max(0, Math.floor(parseEpochMs(time) / 1000)) || 0, 0xffff_ffff);
}

/** Returns the nanoseconds that an event's time has after its second. */
export function toMtimeNanoseconds(time: string): number {
  const [, fraction = ""] = /\.(\d{1,9})/.exec(time) ?? [];
  return Number(fraction.padEnd(9, "0"));
}
