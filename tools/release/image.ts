/**
 * The container image for the CPU of this machine, which `docker load` and `podman load` read. Podman makes it,
 * without a registry, from the libraries of this Debian or Ubuntu.
 *
 * Reads the archive in dist/release, and writes the image beside it:
 *
 * ```sh
 * deno run --allow-all tools/release/image.ts
 * ```
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { PACKAGE_METADATA } from "./about.ts";
import { generateLibraryNotices, NOTICES } from "./notices.ts";
import { ROOT } from "./program.ts";
import { getDirectoryName, TARGETS } from "./targets.ts";
import { ARCHIVE_DIRECTORY, run, unpack } from "./unpack.ts";

const CONTAINERFILE = fileURLToPath(new URL("tools/release/image/Containerfile", ROOT));

/**
 * Writes the image.
 *
 * @param unpacked the directory of the unpacked archive for this machine
 * @param output the file to write, which does not exist
 * @throws {Error} If `ldd`, `dpkg-query` or `podman` fails. They print the reason.
 */
export async function writeImage(unpacked: string, output: string): Promise<void> {
  const directory = await Deno.makeTempDir({ prefix: "ollie-image-" });
  // Podman accepts 50 characters at most for this path, and TMPDIR may be longer.
  const state = await Deno.makeTempDir({ dir: "/tmp", prefix: "ollie-" });
  const podman = ["podman", "--root", `${directory}/storage`, "--runroot", state, "--storage-driver", "vfs"];
  const name = `ollie:${PACKAGE_METADATA.version}`;
  try {
    const root = `${directory}/context/root`;
    const libraries = await listSharedLibraries(`${unpacked}/ollie`);
    for (const file of libraries) await copy(file, `${root}${file}`);
    await copy(`${unpacked}/ollie`, `${root}/usr/bin/ollie`);
    const licenses = `${root}/usr/share/licenses/ollie`;
    for (const file of ["LICENSE", NOTICES]) await copy(`${unpacked}/${file}`, `${licenses}/${file}`);
    await Deno.writeTextFile(`${licenses}/${NOTICES}`, generateLibraryNotices(libraries), { append: true });
    // The image must not depend on the umask of its builder.
    await run("chmod", "-R", "u=rwX,go=rX", root);
    await run("mkdir", "-m", "777", `${root}/bus`);
    // Only this format of images has a health check.
    const options = ["--format", "docker", "--timestamp", "0", "--tag", name, "--file", CONTAINERFILE];
    await run(...podman, "build", "--quiet", ...options, `${directory}/context`);
    await run(...podman, "save", "--quiet", "--format", "docker-archive", "--output", output, name);
  } finally {
    for (const path of [directory, state]) await Deno.remove(path, { recursive: true });
  }
}

async function copy(from: string, to: string): Promise<void> {
  await Deno.mkdir(to.slice(0, to.lastIndexOf("/")), { recursive: true });
  await Deno.copyFile(from, to);
}

/** Lists the files that the loader reads to start a program, including the loader. */
async function listSharedLibraries(executable: string): Promise<string[]> {
  // The image has no cache for its loader, so it needs Debian's libraries even if this machine prefers others.
  const env = { LD_LIBRARY_PATH: `/lib/${Deno.build.arch}-linux-gnu` };
  const { success, stdout } = await new Deno.Command("ldd", { args: [executable], env, stderr: "inherit" }).output();
  if (!success) throw new Error(`cannot list the libraries of ${executable}`);
  return Array.from(new TextDecoder().decode(stdout).matchAll(/(\/\S+) \(0x/g), ([, path]) => path);
}

if (import.meta.main) {
  const target = TARGETS.find(({ triple }) => triple === Deno.build.target);
  if (target?.os !== "linux") throw new Error(`cannot make an image on ${Deno.build.target}: it is for Linux alone`);
  const directory = await Deno.makeTempDir({ prefix: "ollie-image-" });
  try {
    const output = `${ARCHIVE_DIRECTORY}/${getDirectoryName(target)}-image.tar`;
    await writeImage(await unpack(target, directory), output);
    await run("gzip", "--no-name", output);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}
