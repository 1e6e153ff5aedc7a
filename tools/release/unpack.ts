/**
 * Unpacks the archives of a release. The packages are built from these, so they contain the tested executables.
 *
 * @module
 */
import { getArchiveName, getDirectoryName, type Target } from "./targets.ts";

/** The directory in which `deno task release` writes the archives. */
export const ARCHIVE_DIRECTORY = "dist/release";

/**
 * Unpacks the archive of a target.
 *
 * @param destination an existing directory for the files
 * @param archives the directory of the archives
 * @returns the directory with the executable and the files beside it
 * @throws {Error} If there is no such archive, or `tar` or `unzip` fails. They print the reason.
 */
export async function unpack(
  target: Target,
  destination: string,
  archives: string = ARCHIVE_DIRECTORY,
): Promise<string> {
  const archive = `${archives}/${getArchiveName(target)}`;
  if (target.format === "zip") await run("unzip", "-q", archive, "-d", destination);
  else await run("tar", "-xzf", archive, "-C", destination);
  return `${destination}/${getDirectoryName(target)}`;
}

/**
 * Runs a program until it ends, and prints only its errors.
 *
 * @param command the program and its arguments
 * @throws {Error} If it fails.
 */
export async function run(...command: readonly string[]): Promise<void> {
  const [program, ...args] = command;
  const { success, code } = await new Deno.Command(program, { args, stdin: "null", stdout: "null" }).spawn().status;
  if (!success) throw new Error(`${command.join(" ")} failed with status ${code}`);
}
