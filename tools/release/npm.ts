/**
 * Builds the npm packages: `ollie`, a package with the executable for each platform, and the client. npm installs the
 * executable for the user's platform.
 *
 * Reads the archives in dist/release, and writes to dist/npm:
 *
 * ```sh
 * deno run --allow-all tools/release/npm.ts [REPOSITORY]
 * ```
 *
 * No package has an install script, so they work with `--ignore-scripts`.
 *
 * @module
 */
import { PACKAGE_METADATA } from "./about.ts";
import { packNpmPackage } from "./archive.ts";
import { NOTICES } from "./notices.ts";
import { buildModules, CLIENT, LIBRARY, packModules } from "./npm_module.ts";
import { ROOT } from "./program.ts";
import { getDirectoryName, type Target, TARGETS } from "./targets.ts";
import { unpack } from "./unpack.ts";

/** The fields of `package.json` that are the same in all packages. */
const COMMON_MANIFEST = {
  version: PACKAGE_METADATA.version,
  description: PACKAGE_METADATA.description,
  license: PACKAGE_METADATA.license,
};

/**
 * Returns the name of the package with the executable for a target, such as `@ollie/linux-x64`.
 *
 * This name sorts before the name of the main package. Both packages have a command `ollie`, and npm links the first
 * one. So `npx` and the scripts of a project start the executable without Node, except on Windows.
 */
function getPackageName({ os, cpu }: Target): string {
  return `${PACKAGE_METADATA.name.split("/")[0]}/${os}-${cpu}`;
}

/**
 * Builds the package with the executable for a target.
 *
 * @param unpacked the directory of the target's unpacked archive
 * @param repository the URL of the project's repository, which npm compares with the workflow that publishes the
 * package
 */
export async function buildPlatformPackage(target: Target, unpacked: string, repository?: string): Promise<Uint8Array> {
  const { executable, os, cpu } = target;
  return await packNpmPackage({
    name: getPackageName(target),
    ...COMMON_MANIFEST,
    repository,
    os: [os],
    cpu: [cpu],
    libc: os === "linux" ? ["glibc"] : undefined,
    bin: { ollie: executable },
    // Otherwise, Yarn keeps packages in zip archives, and cannot start a program in them.
    preferUnplugged: true,
  }, [
    { path: executable, content: await Deno.readFile(`${unpacked}/${executable}`), executable: true },
    { path: "LICENSE", content: await Deno.readFile(`${unpacked}/LICENSE`), executable: false },
    { path: NOTICES, content: await Deno.readFile(`${unpacked}/${NOTICES}`), executable: false },
  ]);
}

/**
 * Builds the package that users install: the modules and the command.
 *
 * @param unpacked the directory of any unpacked archive
 * @param repository the URL of the project's repository
 */
export async function buildMainPackage(unpacked: string, repository?: string): Promise<Uint8Array> {
  const launcher = await Deno.readFile(new URL("tools/release/npm/ollie.cjs", ROOT));
  const copied = [NOTICES, "ollie.1"].map(async (path) => {
    return { path, content: await Deno.readFile(`${unpacked}/${path}`), executable: false };
  });
  const { manifest, files } = await buildModules(LIBRARY, { repository });
  return await packNpmPackage({
    ...manifest,
    bin: { ollie: "ollie.cjs" },
    man: ["ollie.1"],
    optionalDependencies: Object.fromEntries(
      TARGETS.map((target) => [getPackageName(target), PACKAGE_METADATA.version]),
    ),
  }, [...files, { path: "ollie.cjs", content: launcher, executable: true }, ...await Promise.all(copied)]);
}

if (import.meta.main) {
  const [repository] = Deno.args;
  const output = "dist/npm";
  const directory = await Deno.makeTempDir({ prefix: "ollie-npm-" });
  try {
    await Deno.mkdir(output, { recursive: true });
    for (const target of TARGETS) {
      const unpacked = await unpack(target, directory);
      await Deno.writeFile(
        `${output}/platform-${target.os}-${target.cpu}.tgz`,
        await buildPlatformPackage(target, unpacked, repository),
      );
    }
    await Deno.writeFile(`${output}/client.tgz`, await packModules(CLIENT, { repository }));
    const [target] = TARGETS;
    await Deno.writeFile(
      `${output}/ollie.tgz`,
      await buildMainPackage(`${directory}/${getDirectoryName(target)}`, repository),
    );
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}
