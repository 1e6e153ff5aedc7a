/**
 * The systems that Ollie is released for, and the archive of each.
 *
 * @module
 */

/** A kind of machine, and the archive for it. */
export interface Target {
  /** The target's name for compilers and for `deno compile --target`. */
  readonly triple: string;
  /** The format that its users can unpack without further programs. */
  readonly format: "tar.gz" | "zip";
  /** The name of the executable. */
  readonly executable: "ollie" | "ollie.exe";
  /** The target's system and CPU, by their names in Node and npm. */
  readonly os: "linux" | "darwin" | "win32";
  readonly cpu: "x64" | "arm64";
}

/** All targets. */
export const TARGETS: readonly Target[] = [
  { triple: "x86_64-unknown-linux-gnu", format: "tar.gz", executable: "ollie", os: "linux", cpu: "x64" },
  { triple: "aarch64-unknown-linux-gnu", format: "tar.gz", executable: "ollie", os: "linux", cpu: "arm64" },
  { triple: "x86_64-apple-darwin", format: "tar.gz", executable: "ollie", os: "darwin", cpu: "x64" },
  { triple: "aarch64-apple-darwin", format: "tar.gz", executable: "ollie", os: "darwin", cpu: "arm64" },
  { triple: "x86_64-pc-windows-msvc", format: "zip", executable: "ollie.exe", os: "win32", cpu: "x64" },
];

/**
 * Returns the directory in an archive, such as `ollie-x86_64-unknown-linux-gnu`. It keeps the files out of the user's
 * own directory.
 */
export function getDirectoryName({ triple }: Target): string {
  return `ollie-${triple}`;
}

/** Returns the name of an archive, such as `ollie-x86_64-unknown-linux-gnu.tar.gz`. */
export function getArchiveName(target: Target): string {
  return `${getDirectoryName(target)}.${target.format}`;
}
