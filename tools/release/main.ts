/**
 * `deno task release`: builds an archive for each kind of machine, the npm package of the client, and a file with their
 * SHA-256 sums.
 *
 * Writes to dist/release. `--target` picks one archive, and may be repeated. `--tag` fails unless it names the version:
 *
 * ```sh
 * deno task release
 * deno task release --target x86_64-unknown-linux-gnu
 * deno task release --tag v0.1.0
 * ```
 *
 * @module
 */
import { createHash } from "node:crypto";
import { parseArgs } from "node:util";
import { type ArchivedFile, pack } from "./archive.ts";
import { collectExtraFiles } from "./contents.ts";
import { compileOllie } from "./executable.ts";
import { CLIENT, CLIENT_FILE, packModules } from "./npm_module.ts";
import { getArchiveName, getDirectoryName, type Target, TARGETS } from "./targets.ts";
import project from "../../deno.json" with { type: "json" };

/** The name of the file for `sha256sum -c`. */
const CHECKSUM_FILE = "SHA256SUMS";

/** A release that failed, with the reason. */
class ReleaseError extends Error {}

/** Builds a release. */
async function release(args: readonly string[]): Promise<void> {
  const { target: triples = [], tag, output } = parseReleaseArgs(args);
  if (tag !== undefined && tag !== `v${project.version}`) {
    throw new ReleaseError(
      `cannot release tag ${JSON.stringify(tag)}: deno.json has version ${project.version}; use v${project.version}`,
    );
  }
  for (const triple of triples) checkTriple(triple);
  const targets = TARGETS.filter(({ triple }) => triples.length === 0 || triples.includes(triple));
  for (const target of targets) checkRuntimeBinary(target);
  await Deno.mkdir(output, { recursive: true });
  // Remove the files of an earlier release, so that they do not count as part of this one.
  for (const name of [...TARGETS.map(getArchiveName), CLIENT_FILE, CHECKSUM_FILE]) {
    await removeIfExists(`${output}/${name}`);
  }
  const extraFiles = await collectExtraFiles();
  const sums: string[] = [];
  const write = async (name: string, archive: Uint8Array) => {
    await Deno.writeFile(`${output}/${name}`, archive);
    sums.push(`${createHash("sha256").update(archive).digest("hex")}  ${name}\n`);
    console.log(`${output}/${name}: ${(archive.length / 1e6).toFixed(1)} MB`);
  };
  for (const target of targets) await write(getArchiveName(target), await buildArchive(target, extraFiles));
  await write(CLIENT_FILE, await packModules(CLIENT));
  await Deno.writeTextFile(`${output}/${CHECKSUM_FILE}`, sums.join(""));
}

function parseReleaseArgs(args: readonly string[]) {
  try {
    return parseArgs({
      args: [...args],
      options: {
        target: { type: "string", multiple: true },
        tag: { type: "string" },
        output: { type: "string", default: "dist/release" },
      },
    }).values;
  } catch (error) {
    throw new ReleaseError(error instanceof Error ? error.message : String(error));
  }
}

function checkTriple(triple: string): void {
  const triples = TARGETS.map(({ triple }) => triple);
  if (!triples.includes(triple)) {
    throw new ReleaseError(`cannot release for ${JSON.stringify(triple)}: the targets are ${triples.join(", ")}`);
  }
}

/**
 * The base of an executable is Deno's runtime for one platform. `deno compile` would use the one in $DENORT_BIN for
 * every target.
 */
function checkRuntimeBinary({ triple }: Target): void {
  if (Deno.env.has("DENORT_BIN") && triple !== Deno.build.target) {
    throw new ReleaseError(
      `cannot release for ${triple}: DENORT_BIN names a base for this machine; unset it, or use --target ${Deno.build.target} alone`,
    );
  }
}

/** Builds an archive with the executable and other files. */
async function buildArchive(target: Target, extraFiles: readonly ArchivedFile[]): Promise<Uint8Array> {
  const directory = await Deno.makeTempDir({ prefix: "ollie-release-" });
  try {
    const executable = `${directory}/${target.executable}`;
    if (!await compileOllie(executable, `--target=${target.triple}`)) {
      throw new ReleaseError(`cannot compile for ${target.triple}: see Deno's message above`);
    }
    const files = [
      { path: target.executable, content: await Deno.readFile(executable), executable: true },
      ...extraFiles,
    ];
    const topDirectory = getDirectoryName(target);
    return await pack(target.format, files.map((file) => ({ ...file, path: `${topDirectory}/${file.path}` })));
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

async function removeIfExists(path: string): Promise<void> {
  try {
    await Deno.remove(path);
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
}

try {
  await release(Deno.args);
} catch (error) {
  if (!(error instanceof ReleaseError)) throw error;
  console.error(`release: ${error.message}`);
  Deno.exit(1);
}
