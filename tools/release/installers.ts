/**
 * Writes the installers of a published release: an install script, a formula for Homebrew and a Nix flake. They contain
 * the sums of the files. It also signs the sums of all files.
 *
 * KEY is the file of a secret key of minisign:
 *
 * ```sh
 * deno run --allow-all tools/release/installers.ts REPOSITORY KEY
 * ```
 *
 * @module
 */
import { createHash } from "node:crypto";
import { PACKAGE_METADATA } from "./about.ts";
import { ROOT } from "./program.ts";
import { ARCHIVE_DIRECTORY, run } from "./unpack.ts";

/** The files in `tools/release/templates`, which become a part of the release. */
const TEMPLATES = ["install.sh", "ollie.rb", "flake.nix"];

/**
 * Writes the installers, `SHA256SUMS` with the sums of all files, and `SHA256SUMS.minisig`.
 *
 * @param directory the files of the release
 * @param repository the URL of the project's repository
 * @param key the file of a secret key of minisign, without a password
 * @throws {Error} If a file is missing that an installer downloads, or minisign fails.
 */
export async function writeInstallers(directory: string, repository: string, key: string): Promise<void> {
  const values = new Map([
    ["REPOSITORY", repository],
    ["KEY", await derivePublicKey(key)],
    ["VERSION", PACKAGE_METADATA.version],
    ["DESCRIPTION", PACKAGE_METADATA.description],
    ["LICENSE", PACKAGE_METADATA.license],
    ...computeChecksums(directory),
  ]);
  for (const name of TEMPLATES) {
    const template = await Deno.readTextFile(new URL(`tools/release/templates/${name}`, ROOT));
    await Deno.writeTextFile(`${directory}/${name}`, fillTemplate(template, values));
  }
  const sums = Array.from(computeChecksums(directory), ([name, sum]) => `${sum}  ${name}\n`);
  await Deno.writeTextFile(`${directory}/SHA256SUMS`, sums.join(""));
  const comment = `ollie ${PACKAGE_METADATA.version}`;
  await run("minisign", "-S", "-s", key, "-t", comment, "-m", `${directory}/SHA256SUMS`);
}

/** Replaces names such as `@VERSION@` by their values. */
function fillTemplate(template: string, values: ReadonlyMap<string, string>): string {
  return template.replace(/@([\w.-]+)@/g, (_, name) => {
    const value = values.get(name);
    if (value === undefined) throw new Error(`cannot write an installer: the release has no ${name}`);
    return value;
  });
}

/** Returns the SHA-256 sums of all files by name, except the files with the sums. */
function computeChecksums(directory: string): Map<string, string> {
  const names = Array.from(Deno.readDirSync(directory), ({ name }) => name).filter((name) =>
    !name.startsWith("SHA256SUMS")
  );
  return new Map(
    names.sort().map((name) => {
      return [name, createHash("sha256").update(Deno.readFileSync(`${directory}/${name}`)).digest("hex")];
    }),
  );
}

/** Returns the public key of a secret key, in the form of minisign's command line. */
async function derivePublicKey(key: string): Promise<string> {
  const directory = await Deno.makeTempDir({ prefix: "ollie-key-" });
  try {
    const file = `${directory}/minisign.pub`;
    await run("minisign", "-R", "-s", key, "-p", file);
    const [, text] = (await Deno.readTextFile(file)).split("\n");
    return text;
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

if (import.meta.main) {
  const [repository, key] = Deno.args;
  await writeInstallers(ARCHIVE_DIRECTORY, repository, key);
}
