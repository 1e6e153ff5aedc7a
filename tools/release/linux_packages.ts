/**
 * Builds the `.deb` and the `.rpm` for each CPU. They contain the executable, the manual page, completions, and the
 * units for systemd.
 *
 * Reads the archives in dist/release, and writes the packages beside them:
 *
 * ```sh
 * deno run --allow-all tools/release/linux_packages.ts REPOSITORY
 * ```
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { PACKAGE_METADATA } from "./about.ts";
import { NOTICES } from "./notices.ts";
import { ROOT } from "./program.ts";
import { getDirectoryName, type Target, TARGETS } from "./targets.ts";
import { ARCHIVE_DIRECTORY, run, unpack } from "./unpack.ts";

/** The program that builds the packages. Go compiles it at the first use. */
const NFPM = "github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1";

/** Formats of packages, by their names in nfpm. */
export const FORMATS = ["deb", "rpm"] as const;

/** The names of CPUs in Go, which nfpm translates to those of the formats. */
const GO_ARCHITECTURES = { x64: "amd64", arm64: "arm64" } as const;

const SYSTEMD_UNITS = [
  "ollie-hub@.service",
  "ollie-hub-front@.service",
  "ollie-hub-front@.socket",
  "ollie-serve9p@.service",
  "ollie-work@.service",
];

/** The destinations of the files in an archive. */
const INSTALLED_FILES = [
  { src: "ollie", dst: "/usr/bin/ollie" },
  { src: "ollie.1", dst: "/usr/share/man/man1/ollie.1" },
  { src: "completions/ollie.bash", dst: "/usr/share/bash-completion/completions/ollie" },
  { src: "completions/ollie.fish", dst: "/usr/share/fish/vendor_completions.d/ollie.fish" },
  { src: "completions/_ollie", dst: "/usr/share/zsh/vendor-completions/_ollie", packager: "deb" },
  { src: "completions/_ollie", dst: "/usr/share/zsh/site-functions/_ollie", packager: "rpm" },
  ...SYSTEMD_UNITS.map((unit) => ({ src: `docs/systemd/${unit}`, dst: `/usr/lib/systemd/system/${unit}` })),
  { src: "docs/systemd/ollie.conf", dst: "/usr/lib/sysusers.d/ollie.conf" },
  { src: "LICENSE", dst: "/usr/share/doc/ollie/copyright" },
  // Small systems tell dpkg to leave out most of /usr/share/doc.
  { src: NOTICES, dst: `/usr/share/licenses/ollie/${NOTICES}` },
  // rpm removes only directories that a package names.
  { dst: "/usr/share/doc/ollie", type: "dir" },
  { dst: "/usr/share/licenses/ollie", type: "dir" },
] as const;

/** Paths of the manual's files that the packages take from an archive. */
export const PACKAGED_DOCS: readonly string[] = INSTALLED_FILES.flatMap((file) =>
  "src" in file && file.src.startsWith("docs/") ? [file.src] : []
);

/**
 * Builds a package.
 *
 * @param target the platform, on Linux
 * @param unpacked the directory of its unpacked archive, whose units are changed to name the installed executable
 * @param output the file to write
 * @param repository the URL of the project's repository
 * @throws {Error} If nfpm fails, or Go cannot build it. They print the reason.
 */
export async function buildLinuxPackage(
  format: typeof FORMATS[number],
  target: Target,
  unpacked: string,
  output: string,
  repository: string,
): Promise<void> {
  for (const unit of SYSTEMD_UNITS) {
    const path = `${unpacked}/docs/systemd/${unit}`;
    await Deno.writeTextFile(path, (await Deno.readTextFile(path)).replaceAll("/usr/local/bin/", "/usr/bin/"));
  }
  const scripts = fileURLToPath(new URL("tools/release/linux/", ROOT));
  const config = {
    name: "ollie",
    arch: GO_ARCHITECTURES[target.cpu],
    version: PACKAGE_METADATA.version,
    section: "net",
    maintainer: `Ollie maintainers <${repository}>`,
    description: PACKAGE_METADATA.description,
    license: PACKAGE_METADATA.license,
    homepage: repository,
    // Use one date, so that the same files produce the same package.
    mtime: "1980-01-01T00:00:00Z",
    contents: INSTALLED_FILES.map((file) => "src" in file ? { ...file, src: `${unpacked}/${file.src}` } : file),
    scripts: { postinstall: `${scripts}installed.sh`, preremove: `${scripts}remove.sh` },
    overrides: {
      deb: { depends: ["libc6 (>= 2.27)", "libgcc-s1 | libgcc1"] },
      rpm: { depends: ["glibc >= 2.27", "libgcc"] },
    },
    // zstd takes a fifth of the time of gzip, and the package is smaller. But Debian 11 cannot unpack it.
    deb: { compression: "gzip" },
    rpm: { compression: "zstd", buildhost: "ollie" },
  };
  const file = `${unpacked}/nfpm.json`;
  await Deno.writeTextFile(file, JSON.stringify(config));
  await run("go", "run", NFPM, "package", "--packager", format, "--config", file, "--target", output);
}

if (import.meta.main) {
  const [repository] = Deno.args;
  const directory = await Deno.makeTempDir({ prefix: "ollie-linux-" });
  try {
    for (const target of TARGETS.filter(({ os }) => os === "linux")) {
      const unpacked = await unpack(target, directory);
      for (const format of FORMATS) {
        const output = `${ARCHIVE_DIRECTORY}/${getDirectoryName(target)}.${format}`;
        await buildLinuxPackage(format, target, unpacked, output, repository);
      }
    }
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}
