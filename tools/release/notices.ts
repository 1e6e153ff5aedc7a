/**
 * Generates the file with the licenses of the third-party code in a release.
 *
 * @module
 */
import { execFileSync } from "node:child_process";
import { globSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { PACKAGES, resolvePackageDirectory } from "./browser_bundle.ts";
import { ROOT } from "./program.ts";

/** The name of the file. */
export const NOTICES = "THIRD_PARTY_NOTICES";

/** Matches `NAME/VERSION` in the comment with which esbuild begins a module of a package. */
const PACKAGE_SOURCE = /(?<=^\/\/ npm:)(?:@[^/]+\/)?[^/]+\/[^/]+/gm;

/** The MIT license without its title and copyright. */
const MIT_TERMS = Deno.readTextFileSync(new URL("LICENSE", ROOT)).replace(/^.*?(?=Permission is)/s, "");

/** Deno's downloads have no license file. */
const DENO_NOTICE = `Copyright 2018-2026 the Deno authors

${MIT_TERMS}
Deno contains V8 and Rust crates, under their own licenses. Its source lists them in Cargo.lock:
https://github.com/denoland/deno/tree/v${Deno.version.deno}`;

/**
 * Returns the notices of the executable: those of Deno, and of the packages in the bundle and in the dashboard.
 *
 * @param bundle the directory of a bundle
 * @throws {Error} If the terms of a package are unknown.
 */
export function generateNotices(bundle: string): string {
  const cache = join(resolvePackageDirectory("preact"), "../..");
  const bundled = globSync("*.js", { cwd: bundle })
    .flatMap((name) => Deno.readTextFileSync(join(bundle, name)).replaceAll("\\", "/").match(PACKAGE_SOURCE) ?? [])
    .map((path) => join(cache, path));
  const directories = new Set([...bundled, ...PACKAGES.map(resolvePackageDirectory)]);
  return [
    "Ollie contains the following software.\n",
    formatNotice(`Deno ${Deno.version.deno} (MIT)`, DENO_NOTICE),
    ...Array.from(directories, readPackageNotice).sort(),
  ].join("");
}

function readPackageNotice(directory: string): string {
  const readFile = (name: string) => Deno.readTextFileSync(join(directory, name));
  const { name, version, license } = JSON.parse(readFile("package.json"));
  const texts = readdirSync(directory).filter((file) => /^(licen[cs]e|copying|notice)/i.test(file)).sort().map(
    readFile,
  );
  if (texts.length === 0 && license !== "MIT") {
    throw new Error(`cannot write the notice of ${name}: it has no license file; add the terms of ${license} here`);
  }
  const text = texts.join("\n") || `The package declares this license, and has no file with it.\n\n${MIT_TERMS}`;
  return formatNotice(`${name} ${version} (${license})`, text);
}

/**
 * Returns the notices of this machine's shared libraries, with the full licenses that they refer to.
 *
 * @throws {Error} If dpkg has not installed one of them.
 */
export function generateLibraryNotices(libraries: readonly string[]): string {
  const queryDpkg = (...args: string[]) => execFileSync("dpkg-query", args, { encoding: "utf8" });
  // dpkg knows a library under either /lib or /usr/lib.
  const patterns = libraries.map((path) => Deno.realPathSync(path).replace(/^(\/usr)?/, "*"));
  const packages = new Set(queryDpkg("--search", ...patterns).match(/^\S+(?=: )/gm));
  const system = /^PRETTY_NAME="(.*)"/m.exec(Deno.readTextFileSync("/etc/os-release"))?.[1];
  const format = "--showformat=${Package} ${Version}, from the source package ${source:Package}";
  const notices = [...packages].sort().map((name) => {
    const copyright = Deno.readTextFileSync(`/usr/share/doc/${name.split(":")[0]}/copyright`);
    return formatNotice(`${queryDpkg("--show", format, name)} of ${system}`, copyright);
  }).join("");
  const licenses = globSync("/usr/share/common-licenses/*").filter((path) => notices.includes(path)).sort();
  return notices + licenses.map((path) => formatNotice(path, Deno.readTextFileSync(path))).join("");
}

function formatNotice(title: string, text: string): string {
  return `\n${"=".repeat(100)}\n${title}\n\n${text.replaceAll("\r", "").trimEnd()}\n`;
}
