/**
 * Creates archives that each system can unpack. The same files always make the same archive, without a time or an
 * owner.
 *
 * @module
 */
import { gzipSync } from "node:zlib";
import { type Zippable, zipSync } from "fflate";
import { packTar } from "modern-tar";

/** A file in an archive. */
export interface ArchivedFile {
  /** The file's path in the archive, with `/` between names. */
  readonly path: string;
  /** The file's content. */
  readonly content: Uint8Array;
  /** Whether the file can be executed. */
  readonly executable: boolean;
}

/** The year in the date of all files. A zip archive cannot have an earlier one. */
const MTIME_YEAR = 1980;

/** The level of compression. It takes half the time of 9, for a third of a percent more bytes. */
const COMPRESSION_LEVEL = 6;

/** The number that stands for Unix in a zip archive, and the mode of a regular file there. */
const ZIP_OS_UNIX = 3;
const REGULAR_FILE = 0o100000;

/**
 * Creates an archive.
 *
 * @param files the files, in any order
 */
export async function pack(format: "tar.gz" | "zip", files: readonly ArchivedFile[]): Promise<Uint8Array> {
  const sorted = [...files].sort((a, b) => a.path < b.path ? -1 : 1);
  return format === "zip" ? zip(sorted) : gzipSync(await tar(sorted), { level: COMPRESSION_LEVEL });
}

function tar(files: readonly ArchivedFile[]): Promise<Uint8Array> {
  return packTar(files.map((file) => ({
    header: {
      name: file.path,
      size: file.content.length,
      mode: getFileMode(file),
      mtime: new Date(Date.UTC(MTIME_YEAR, 0, 1)),
      uid: 0,
      gid: 0,
    },
    body: file.content,
  })));
}

function zip(files: readonly ArchivedFile[]): Uint8Array {
  const entries: Zippable = {};
  for (const file of files) {
    entries[file.path] = [file.content, {
      level: COMPRESSION_LEVEL,
      // A zip archive stores local time, so this date is the same in every time zone.
      mtime: new Date(MTIME_YEAR, 0, 1),
      os: ZIP_OS_UNIX,
      // Multiply, since the result of << would be a signed number.
      attrs: (REGULAR_FILE | getFileMode(file)) * 0x10000,
    }];
  }
  return zipSync(entries);
}

function getFileMode({ executable }: ArchivedFile): number {
  return executable ? 0o755 : 0o644;
}

/**
 * Creates a package for `npm publish`.
 *
 * @param manifest the content of the package's `package.json`
 * @param files the package's other files
 */
export async function packNpmPackage(
  manifest: Record<string, unknown>,
  files: readonly ArchivedFile[],
): Promise<Uint8Array> {
  const content = new TextEncoder().encode(`${JSON.stringify(manifest, undefined, 2)}\n`);
  const all = [{ path: "package.json", content, executable: false }, ...files];
  return await pack("tar.gz", all.map((file) => ({ ...file, path: `package/${file.path}` })));
}
