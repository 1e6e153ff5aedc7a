/**
 * `deno task install`: installs the command `ollie` from a checkout, where `templates/install.sh` installs a release.
 *
 * `deno compile` would have to download its base. So the command is a shell script that runs the bundle with the flags
 * of the executable. The directory `.ollie` beside it has the bundle and a copy of this Deno, so it needs neither the
 * checkout nor a cache.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { existsSync, lstatSync, readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { homedir } from "node:os";
import { basename, join, resolve } from "node:path";
import { BUILDS_BY_TARGET } from "../../lib/backends/iroh/library.ts";
import { quoteShellWord } from "../../lib/platform/encoding/printable.ts";
import { errorReason } from "../../lib/platform/runtime/errors.ts";
import { IROH_IMPORTER, writeBundle } from "./bundle.ts";
import { getBundleArguments } from "./program.ts";
import { run } from "./unpack.ts";

/** The start of the script. It marks a file that a later installation may replace. */
const SCRIPT_HEADER = "#!/bin/sh\n# Ollie, installed by `deno task install`.\n";

/**
 * Replaces the import of Iroh's package. WORKAROUND(Deno 2.9.6): Deno would download it at its first use, and without
 * `deno.lock`.
 */
const IROH_MODULE = `import process from "node:process";
const library = { exports: {} };
process.dlopen(library, import.meta.dirname + "/iroh.node");
export const { Endpoint, EndpointTicket, RelayMode } = library.exports;
`;

/** Installs the command. An older one works until the last step, which is a rename. */
async function installCommand(command: string, store: string): Promise<void> {
  if (isForeignFile(command)) throw new Error("another file has that name, and this task replaces only its own");
  Deno.umask(0o022);
  Deno.mkdirSync(store, { recursive: true });
  const work = Deno.makeTempDirSync({ dir: store, prefix: "unfinished-" });
  try {
    await writeBundle(`${work}/bundle`);
    addIrohLibrary(`${work}/bundle`);
    // A running hub loads modules late. So each version has its own directory, and the older ones stay.
    const bundle = `${store}/${hashFiles(`${work}/bundle`)}`;
    Deno.copyFileSync(Deno.execPath(), `${work}/deno`);
    Deno.writeTextFileSync(`${work}/ollie`, formatScript(store, bundle), { mode: 0o755 });
    // A copy has the mode of its original, which the user's umask has chosen.
    await run("chmod", "-R", "u=rwX,go=rX", work);
    if (!existsSync(bundle)) Deno.renameSync(`${work}/bundle`, bundle);
    Deno.renameSync(`${work}/deno`, `${store}/deno`);
    await run(`${work}/ollie`, "--version");
    Deno.renameSync(`${work}/ollie`, command);
  } finally {
    Deno.removeSync(work, { recursive: true });
  }
}

function formatScript(store: string, bundle: string): string {
  const words = [`${store}/deno`, "run", "--quiet", ...getBundleArguments(bundle)];
  return `${SCRIPT_HEADER}export DENO_NO_UPDATE_CHECK=1
# Otherwise Deno adds itself as node to the PATH of jobs.
export DENO_DISABLE_NODE_SHIM=1
# Deno does not start without a path for its cache, but it need not be able to write there.
[ -n "\${HOME-}\${DENO_DIR-}" ] || export DENO_DIR=${quoteShellWord(`${store}/cache`)}
exec ${words.map(quoteShellWord).join(" ")} "$@"
`;
}

function isForeignFile(path: string): boolean {
  const info = lstatSync(path, { throwIfNoEntry: false });
  return info !== undefined && !(info.isFile() && Deno.readTextFileSync(path).startsWith(SCRIPT_HEADER));
}

/** Copies the native library from Deno's cache into a bundle, if Iroh has one for this machine. */
function addIrohLibrary(bundle: string): void {
  const build = BUILDS_BY_TARGET[Deno.build.target];
  if (build === undefined) return;
  const require = createRequire(import.meta.resolve("npm:@number0/iroh@^1.2.0"));
  Deno.copyFileSync(require.resolve(`@number0/iroh-${build}`), `${bundle}/iroh.node`);
  Deno.writeTextFileSync(`${bundle}/${IROH_IMPORTER}`, IROH_MODULE);
}

function hashFiles(directory: string): string {
  const hash = createHash("sha256");
  for (const name of readdirSync(directory).sort()) hash.update(name).update(Deno.readFileSync(`${directory}/${name}`));
  return hash.digest("hex").slice(0, 16);
}

/** Returns what the user must type so that this terminal and new ones find the command; nothing if they do. */
function formatPathAdvice(bin: string): string {
  const found = Deno.env.get("PATH")?.split(":").map((path) => join(path, "ollie")).find((path) => existsSync(path));
  if (found !== undefined && Deno.realPathSync(found) === Deno.realPathSync(`${bin}/ollie`)) return "";
  const reason = found === undefined ? `${bin} is not in your PATH` : `${found} comes first in your PATH`;
  const commands = listPathCommands(bin).map((line) => `  ${line}\n`).join("");
  return `\n${reason}. For this terminal and for new ones, type:\n\n${commands}`;
}

function listPathCommands(bin: string): string[] {
  const shell = basename(Deno.env.get("SHELL") ?? "bash");
  if (shell === "fish") return [`fish_add_path --move ${quoteShellWord(bin)}`];
  const line = bin === join(homedir(), ".local/bin")
    ? 'export PATH="$HOME/.local/bin:$PATH"'
    : `export PATH=${quoteShellWord(bin)}:"$PATH"`;
  // Some terminals start bash as a login shell. It then reads the first of these files, and not .bashrc.
  const profile = [".bash_profile", ".bash_login"].find((name) => existsSync(join(homedir(), name))) ?? ".profile";
  const files = { bash: [".bashrc", profile], zsh: [".zshrc"] }[shell] ?? [".profile"];
  return [line, ...files.map((file) => `echo ${quoteShellWord(line)} >> ~/${file}`)];
}

const bin = resolve(Deno.env.get("BIN_DIR") || (Deno.uid() === 0 ? "/usr/local/bin" : join(homedir(), ".local/bin")));
const [command, store] = [join(bin, "ollie"), join(bin, ".ollie")];
if (Deno.build.os === "windows") {
  console.error("cannot install ollie: the command is a shell script; on Windows, use deno task compile");
  Deno.exit(1);
}
try {
  await installCommand(command, store);
} catch (error) {
  console.error(`cannot install ${command}: ${errorReason(error)}; change that, or set BIN_DIR to another directory`);
  Deno.exit(1);
}
console.log(`Installed ${command}\nTo remove it: rm -r ${quoteShellWord(command)} ${quoteShellWord(store)}`);
console.log(formatPathAdvice(bin));
