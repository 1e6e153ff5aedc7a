/** A signed release with the executable for this machine, in files that its installers can download. */
import assert from "node:assert/strict";
import { PACKAGE_METADATA } from "../../../tools/release/about.ts";
import { writeInstallers } from "../../../tools/release/installers.ts";
import { getArchiveName, getDirectoryName, TARGETS } from "../../../tools/release/targets.ts";
import { run } from "../../../tools/release/unpack.ts";
import { target, unpackTo } from "./unpacked.ts";

/**
 * Writes a release. The archives for other machines are empty files.
 *
 * @param directory an absolute path
 * @returns the directory of the installers
 */
export async function writeRelease(directory: string): Promise<string> {
  assert(target !== undefined);
  const files = `${directory}/releases/download/v${PACKAGE_METADATA.version}`;
  Deno.mkdirSync(files, { recursive: true });
  for (const other of TARGETS) Deno.writeTextFileSync(`${files}/${getArchiveName(other)}`, "");
  const name = getDirectoryName(target);
  await unpackTo(`${directory}/${name}`);
  await run(
    "tar",
    "--use-compress-program=gzip -1",
    "-cf",
    `${files}/${getArchiveName(target)}`,
    "-C",
    directory,
    name,
  );
  await run("minisign", "-G", "-W", "-s", `${directory}/key`, "-p", `${directory}/key.pub`);
  await writeInstallers(files, `file://${directory}`, `${directory}/key`);
  return files;
}
