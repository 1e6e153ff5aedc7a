/**
 * Translates between 9P2000.L and 9P2000, whose stats and modes the tree uses. The numbers are those of Linux on x86,
 * on every system. It also describes the changes of attributes that either dialect asks for.
 *
 * @module
 */
import { type Dirent, DMDIR, type Fields, OTRUNC, type Stat } from "./message.ts";

const O_ACCMODE = 0o3;
const O_TRUNC = 0o1000;
/** The flag of Tlopen that asks for a directory. */
export const O_DIRECTORY = 0o200000;

/** The status of an Rlock that grants the lock. */
export const LOCK_SUCCESS = 0;
/** The type in an Rgetlock if no other lock is in the way. */
export const LOCK_UNLOCKED = 2;

const S_IFDIR = 0o040000;
const S_IFREG = 0o100000;
const DT_DIR = 4;
const DT_REG = 8;

/** The bits of an Rgetattr for the attributes of stat(2). */
const GETATTR_BASIC = 0x7ffn;
/** The bits of a Tsetattr for the mode, the owner and the group. */
const SETATTR_OWNERSHIP = 0x7;
const SETATTR_SIZE = 0x8;

const BLOCK_BYTES = 4096;

/** The answer to Tstatfs. Like `/proc`, the tree has no blocks. */
export const STATFS_REPLY: Fields<"Rstatfs"> = {
  // V9FS_MAGIC
  fstype: 0x0102_1997,
  bsize: BLOCK_BYTES,
  blocks: 0n,
  bfree: 0n,
  bavail: 0n,
  files: 0n,
  ffree: 0n,
  fsid: 0n,
  namelen: 255,
};

/** Returns the mode of Topen for the flags of a Tlopen. Both use the same numbers for reading and writing. */
export function toOpenMode(flags: number): number {
  return flags & O_ACCMODE | (flags & O_TRUNC ? OTRUNC : 0);
}

/** Returns the answer to a Tgetattr. */
export function toGetattrFields(
  { qid, mode, n_uid = 0, n_gid = 0, length, mtime, mtime_nsec = 0 }: Stat,
): Fields<"Rgetattr"> {
  const [seconds, nanoseconds] = [BigInt(mtime), BigInt(mtime_nsec)];
  return {
    valid: GETATTR_BASIC,
    qid,
    mode: (mode & DMDIR ? S_IFDIR : S_IFREG) | mode & 0o777,
    uid: n_uid,
    gid: n_gid,
    // For a directory, this means that the number of its subdirectories is unknown.
    nlink: 1n,
    rdev: 0n,
    size: length,
    blksize: BigInt(BLOCK_BYTES),
    blocks: (length + 511n) / 512n,
    atime_sec: seconds,
    atime_nsec: nanoseconds,
    mtime_sec: seconds,
    mtime_nsec: nanoseconds,
    ctime_sec: seconds,
    ctime_nsec: nanoseconds,
    btime_sec: 0n,
    btime_nsec: 0n,
    gen: 0n,
    data_version: 0n,
  };
}

/**
 * Returns an entry of an Rreaddir.
 *
 * @param offset the number of the entry, counted from 1
 */
export function toDirent({ qid, mode, name }: Stat, offset: bigint): Dirent {
  return { qid, offset, type: mode & DMDIR ? DT_DIR : DT_REG, name };
}

/** The change that a Twstat or Tsetattr asks for, besides times. */
export interface AttributeChange {
  /** The new length; `undefined` to keep it. */
  readonly length: bigint | undefined;
  /** Whether the request changes any other attribute, such as the mode or the name. */
  readonly hasOtherChanges: boolean;
}

/** Returns the change that a Tsetattr asks for. */
export function parseSetattrChange({ valid, size }: Fields<"Tsetattr">): AttributeChange {
  return { length: valid & SETATTR_SIZE ? size : undefined, hasOtherChanges: (valid & SETATTR_OWNERSHIP) !== 0 };
}

/** Returns the change that a Twstat asks for. A field with all bits set, or without text, is to stay: stat(5). */
export function parseWstatChange({ stat }: Fields<"Twstat">): AttributeChange {
  const { type, dev, qid, mode, length, name, uid, gid, muid, extension = "", n_uid, n_gid, n_muid } = stat;
  const untouched32 = 0xffff_ffff;
  const untouched64 = 0xffff_ffff_ffff_ffffn;
  const keepsOthers = type === 0xffff && qid.type === 0xff && qid.path === untouched64 &&
    [qid.version, dev, mode, n_uid, n_gid, n_muid].every((number = untouched32) => number === untouched32) &&
    [name, uid, gid, muid, extension].every((text) => text === "");
  return { length: length === untouched64 ? undefined : length, hasOtherChanges: !keepsOthers };
}
