/**
 * The messages of 9P2000, 9P2000.u and 9P2000.L as data. One table lists the fields of each. The types come from it,
 * and `codec.ts` encodes and decodes by it. The names are those of the Plan 9 manual, whose section 5 has a page for
 * each message, and of diod's description of 9P2000.L.
 *
 * A message on the wire is `size[4] type[1] tag[2]` and its fields, numbers with their least significant byte first.
 *
 * @module
 */

/**
 * The protocol of a connection. `9P2000.u` adds some fields, such as the number of an error. `9P2000.L` has these too,
 * and replaces some messages with those of Linux's system calls.
 */
export type Dialect = "9P2000" | "9P2000.u" | "9P2000.L";

/** The server's identifier of a file: see intro(5). */
export interface Qid {
  /** The high bits of the file's mode: {@linkcode QTDIR} and so on. */
  readonly type: number;
  /** Changes when the file does. */
  readonly version: number;
  /** Unique among the server's files. */
  readonly path: bigint;
}

/** The type of each kind of field, once decoded. */
export interface FieldTypes {
  u8: number;
  u16: number;
  u32: number;
  u64: bigint;
  /** A `u32` at the end of a message, which some clients leave out. Then it is 0. */
  optional: number;
  /** `s[s]`: a length of two bytes, then UTF-8. */
  string: string;
  /** `count[4] data[count]`. */
  data: Uint8Array;
  qid: Qid;
  /** `nwqid[2] nwqid*(wqid[13])`. */
  qids: readonly Qid[];
  /** `nwname[2] nwname*(wname[s])`. */
  names: readonly string[];
  /** `n[2] stat[n]`, where the stat begins with a length of its own. */
  stat: Stat;
}

/** The fields of a message or a stat, in the order of the wire. */
export type Layout = Readonly<Record<string, keyof FieldTypes>>;
type FieldValues<Fields extends Layout> = { readonly [Name in keyof Fields]: FieldTypes[Fields[Name]] };

/** The attributes of a file, in the order of stat(5), without the length before them. */
export const STAT = {
  type: "u16",
  dev: "u32",
  qid: "qid",
  mode: "u32",
  atime: "u32",
  mtime: "u32",
  length: "u64",
  name: "string",
  uid: "string",
  gid: "string",
  muid: "string",
} as const satisfies Layout;

/** The attributes that 9P2000.u adds. */
export const STAT_U = { extension: "string", n_uid: "u32", n_gid: "u32", n_muid: "u32" } as const satisfies Layout;

/** The attributes of a file. Only 9P2000.u has the optional ones; missing ones are encoded as 0 or `""`. */
export interface Stat extends FieldValues<typeof STAT>, Partial<FieldValues<typeof STAT_U>> {
  /** Nanoseconds after `mtime`, which only an Rgetattr has. */
  readonly mtime_nsec?: number;
}

/** The fields of an entry of an Rreaddir. The read of the entries after it has its `offset`. */
export const DIRENT = { qid: "qid", offset: "u64", type: "u8", name: "string" } as const satisfies Layout;

/** An entry of an Rreaddir. */
export type Dirent = FieldValues<typeof DIRENT>;

const TIMES = { atime_sec: "u64", atime_nsec: "u64", mtime_sec: "u64", mtime_nsec: "u64" } as const satisfies Layout;
const LOCK = { start: "u64", length: "u64", proc_id: "u32", client_id: "string" } as const satisfies Layout;

/** A row of {@linkcode MESSAGES}. */
interface MessageDefinition {
  readonly type: number;
  readonly fields: Layout;
  /** The fields that 9P2000.u and 9P2000.L add. */
  readonly dotu?: Layout;
}

/**
 * Every message. Those with a number under 100 belong to 9P2000.L. Here, the first fid of a request is always called
 * `fid`, and no field is called `type`.
 */
export const MESSAGES = {
  Tversion: { type: 100, fields: { msize: "u32", version: "string" } },
  Rversion: { type: 101, fields: { msize: "u32", version: "string" } },
  Tauth: { type: 102, fields: { afid: "u32", uname: "string", aname: "string" }, dotu: { n_uname: "u32" } },
  Rauth: { type: 103, fields: { aqid: "qid" } },
  Tattach: {
    type: 104,
    fields: { fid: "u32", afid: "u32", uname: "string", aname: "string" },
    dotu: { n_uname: "u32" },
  },
  Rattach: { type: 105, fields: { qid: "qid" } },
  Rerror: { type: 107, fields: { ename: "string" }, dotu: { errno: "u32" } },
  Tflush: { type: 108, fields: { oldtag: "u16" } },
  Rflush: { type: 109, fields: {} },
  Twalk: { type: 110, fields: { fid: "u32", newfid: "u32", wname: "names" } },
  Rwalk: { type: 111, fields: { wqid: "qids" } },
  Topen: { type: 112, fields: { fid: "u32", mode: "u8" } },
  Ropen: { type: 113, fields: { qid: "qid", iounit: "u32" } },
  Tcreate: {
    type: 114,
    fields: { fid: "u32", name: "string", perm: "u32", mode: "u8" },
    dotu: { extension: "string" },
  },
  Rcreate: { type: 115, fields: { qid: "qid", iounit: "u32" } },
  Tread: { type: 116, fields: { fid: "u32", offset: "u64", count: "u32" } },
  Rread: { type: 117, fields: { data: "data" } },
  Twrite: { type: 118, fields: { fid: "u32", offset: "u64", data: "data" } },
  Rwrite: { type: 119, fields: { count: "u32" } },
  Tclunk: { type: 120, fields: { fid: "u32" } },
  Rclunk: { type: 121, fields: {} },
  Tremove: { type: 122, fields: { fid: "u32" } },
  Rremove: { type: 123, fields: {} },
  Tstat: { type: 124, fields: { fid: "u32" } },
  Rstat: { type: 125, fields: { stat: "stat" } },
  Twstat: { type: 126, fields: { fid: "u32", stat: "stat" } },
  Rwstat: { type: 127, fields: {} },

  Rlerror: { type: 7, fields: { ecode: "u32" } },
  Tstatfs: { type: 8, fields: { fid: "u32" } },
  Rstatfs: {
    type: 9,
    fields: {
      fstype: "u32",
      bsize: "u32",
      blocks: "u64",
      bfree: "u64",
      bavail: "u64",
      files: "u64",
      ffree: "u64",
      fsid: "u64",
      namelen: "u32",
    },
  },
  Tlopen: { type: 12, fields: { fid: "u32", flags: "u32" } },
  Rlopen: { type: 13, fields: { qid: "qid", iounit: "u32" } },
  Tlcreate: { type: 14, fields: { fid: "u32", name: "string", flags: "u32", mode: "u32", gid: "u32" } },
  Rlcreate: { type: 15, fields: { qid: "qid", iounit: "u32" } },
  Tsymlink: { type: 16, fields: { fid: "u32", name: "string", symtgt: "string", gid: "u32" } },
  Rsymlink: { type: 17, fields: { qid: "qid" } },
  Tmknod: { type: 18, fields: { fid: "u32", name: "string", mode: "u32", major: "u32", minor: "u32", gid: "u32" } },
  Rmknod: { type: 19, fields: { qid: "qid" } },
  Trename: { type: 20, fields: { fid: "u32", dfid: "u32", name: "string" } },
  Rrename: { type: 21, fields: {} },
  Treadlink: { type: 22, fields: { fid: "u32" } },
  Rreadlink: { type: 23, fields: { target: "string" } },
  Tgetattr: { type: 24, fields: { fid: "u32", request_mask: "u64" } },
  Rgetattr: {
    type: 25,
    fields: {
      valid: "u64",
      qid: "qid",
      mode: "u32",
      uid: "u32",
      gid: "u32",
      nlink: "u64",
      rdev: "u64",
      size: "u64",
      blksize: "u64",
      blocks: "u64",
      ...TIMES,
      ctime_sec: "u64",
      ctime_nsec: "u64",
      btime_sec: "u64",
      btime_nsec: "u64",
      gen: "u64",
      data_version: "u64",
    },
  },
  Tsetattr: {
    type: 26,
    fields: { fid: "u32", valid: "u32", mode: "u32", uid: "u32", gid: "u32", size: "u64", ...TIMES },
  },
  Rsetattr: { type: 27, fields: {} },
  Txattrwalk: { type: 30, fields: { fid: "u32", newfid: "u32", name: "string" } },
  Rxattrwalk: { type: 31, fields: { size: "u64" } },
  Txattrcreate: { type: 32, fields: { fid: "u32", name: "string", attr_size: "u64", flags: "u32" } },
  Rxattrcreate: { type: 33, fields: {} },
  Treaddir: { type: 40, fields: { fid: "u32", offset: "u64", count: "u32" } },
  Rreaddir: { type: 41, fields: { data: "data" } },
  Tfsync: { type: 50, fields: { fid: "u32", datasync: "optional" } },
  Rfsync: { type: 51, fields: {} },
  Tlock: { type: 52, fields: { fid: "u32", locktype: "u8", flags: "u32", ...LOCK } },
  Rlock: { type: 53, fields: { status: "u8" } },
  Tgetlock: { type: 54, fields: { fid: "u32", locktype: "u8", ...LOCK } },
  Rgetlock: { type: 55, fields: { locktype: "u8", ...LOCK } },
  Tlink: { type: 70, fields: { fid: "u32", oldfid: "u32", name: "string" } },
  Rlink: { type: 71, fields: {} },
  Tmkdir: { type: 72, fields: { fid: "u32", name: "string", mode: "u32", gid: "u32" } },
  Rmkdir: { type: 73, fields: { qid: "qid" } },
  Trenameat: { type: 74, fields: { fid: "u32", oldname: "string", newdirfid: "u32", newname: "string" } },
  Rrenameat: { type: 75, fields: {} },
  Tunlinkat: { type: 76, fields: { fid: "u32", name: "string", flags: "u32" } },
  Runlinkat: { type: 77, fields: {} },
} as const satisfies Record<string, MessageDefinition>;

/** The name of a message, such as `Tread`. */
export type MessageName = keyof typeof MESSAGES;

/** The fields of a message besides its type and tag. Missing fields of 9P2000.u are encoded as 0 or `""`. */
export type Fields<Name extends MessageName> =
  & FieldValues<typeof MESSAGES[Name]["fields"]>
  & (typeof MESSAGES[Name] extends { dotu: infer Added extends Layout } ? Partial<FieldValues<Added>> : unknown);

/** A message of one type. */
export type TypedMessage<Name extends MessageName> = { readonly type: Name; readonly tag: number } & Fields<Name>;

/** Any message. */
export type Message = { [Name in MessageName]: TypedMessage<Name> }[MessageName];

/** The requests that 9P2000.L replaces. */
const REPLACED_IN_DOTL: ReadonlySet<MessageName> = new Set(["Topen", "Tcreate", "Tstat", "Twstat"]);

/** Whether a dialect has a request. */
export function supportsRequest(dialect: Dialect, name: MessageName): boolean {
  return dialect === "9P2000.L" ? !REPLACED_IN_DOTL.has(name) : MESSAGES[name].type >= 100;
}

/** Returns the fields that a message or a stat has in a dialect. */
export function getLayout({ fields, dotu }: Pick<MessageDefinition, "fields" | "dotu">, dialect: Dialect): Layout {
  return dialect === "9P2000" ? fields : { ...fields, ...dotu };
}

/** Returns the dialect that a server speaks with a client that offers a version; `undefined` if none: version(5). */
export function negotiateDialect(version: string): Dialect | undefined {
  if (version === "9P2000.u") return version;
  // gVisor and hugelgupf/p9 offer extensions of it, such as 9P2000.L.Google.7.
  if (/^9P2000\.L(?:\.|$)/.test(version)) return "9P2000.L";
  const [, number] = /^9P(\d+)(?:\.|$)/.exec(version) ?? [];
  return Number(number) >= 2000 ? "9P2000" : undefined;
}

/** The tag of Tversion, which no other request may have. */
export const NOTAG = 0xffff;
/** The number that means "no fid". */
export const NOFID = 0xffff_ffff;
/** Maximum number of names in a Twalk. */
export const MAXWELEM = 16;
/** Bytes that a client and a server reserve around the data of a Twrite or Rread. */
export const IOHDRSZ = 24;
/** The length of `size[4] type[1] tag[2]`. */
export const HEADER_BYTES = 7;

/** The bit of {@linkcode Qid.type} for a directory. */
export const QTDIR = 0x80;
/** The {@linkcode Qid.type} of a plain file. */
export const QTFILE = 0x00;
/** The bit of {@linkcode Stat.mode} for a directory. */
export const DMDIR = 0x8000_0000;
/** The mode of Topen for reading. */
export const OREAD = 0;
/** The mode of Topen for writing. */
export const OWRITE = 1;
/** The mode of Topen for reading and writing. */
export const ORDWR = 2;
/** The mode of Topen for executing. */
export const OEXEC = 3;
/** A bit of Topen's mode: empty the file first. */
export const OTRUNC = 0x10;
/** A bit of Topen's mode: remove the file when its fid is clunked. */
export const ORCLOSE = 0x40;

/** The error for received bytes that are not a 9P message. The connection cannot continue. */
export class FrameError extends Error {
  /** `"FrameError"`. */
  override name = "FrameError";
}
