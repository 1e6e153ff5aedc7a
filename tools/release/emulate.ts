/**
 * `deno task emulate [arm] [windows]`: runs the smoke test on the bundle, with Deno for other systems.
 *
 * This script needs npm, and these packages of Debian 13: `qemu-user`, `libc6-arm64-cross` and `libgcc-s1-arm64-cross`
 * for ARM, and `wine` and `wine64` for Windows.
 *
 * @module
 */
import { globSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { writeBundle, writeImportMap } from "./bundle.ts";
import { getBundleArguments } from "./program.ts";

const SMOKE_TEST = fileURLToPath(new URL("smoke.ts", import.meta.url));
const WINE_WORKAROUNDS = new URL("wine_workarounds.js", import.meta.url);

async function runProgram([program, ...args]: string[], options: Deno.CommandOptions = {}): Promise<void> {
  const { success, code } = await new Deno.Command(program, { args, stdin: "null", ...options }).spawn().status;
  if (!success) throw new Error(`${program} exited with status ${code}; see its output above`);
}

/** Unpacks this version of Deno for another system, and returns the directory of its executable. */
async function downloadDeno(system: string, cwd: string): Promise<string> {
  await runProgram(["npm", "pack", "--loglevel=error", `@deno/${system}@${Deno.version.deno}`], { cwd });
  await runProgram(["tar", "-xzf", `deno-${system}-${Deno.version.deno}.tgz`], { cwd });
  return `${cwd}/package`;
}

async function testArm(directory: string, bundle: string): Promise<void> {
  const deno = `${await downloadDeno("linux-arm64-glibc", directory)}/deno`;
  Deno.chmodSync(deno, 0o755);
  // The default CPU authenticates pointers, which is slow to emulate.
  const qemu = ["/usr/bin/qemu-aarch64", "-cpu", "cortex-a72", "-L", "/usr/aarch64-linux-gnu"];
  const ollie = [...qemu, deno, "run", "--quiet", ...getBundleArguments(bundle)];
  await runProgram([Deno.execPath(), "run", "--allow-all", SMOKE_TEST, ...ollie]);
}

async function testWindows(directory: string, bundle: string): Promise<void> {
  // Wine maps the root directory to the drive Z.
  const deno = `Z:${await downloadDeno("win32-x64", directory)}/deno.exe`;
  // Each module gets the workarounds, since any one may be the first of a worker.
  const workarounds = Deno.readTextFileSync(WINE_WORKAROUNDS);
  for (const path of globSync(`${bundle}/*.js`)) {
    Deno.writeTextFileSync(path, workarounds + Deno.readTextFileSync(path));
  }
  const test = [deno, "run", "--allow-all", "--no-config", `--preload=file:///Z:${WINE_WORKAROUNDS.pathname}`];
  // Debian's Wine aborts if this variable is set.
  Deno.env.delete("TMPDIR");
  await runProgram(["wine", ...test, `Z:${SMOKE_TEST}`, deno, "run", "--quiet", ...getBundleArguments(".")], {
    cwd: bundle,
    env: { WINEDEBUG: "-all", DENO_TLS_CA_STORE: "mozilla" },
  });
}

const TESTS = new Map([["arm", testArm], ["windows", testWindows]]);

for (const name of Deno.args.length > 0 ? Deno.args : TESTS.keys()) {
  const test = TESTS.get(name);
  if (test === undefined) throw new Error(`cannot emulate ${name}: the system is unknown; name arm or windows`);
  const directory = Deno.makeTempDirSync({ prefix: "ollie-emulate-" });
  try {
    const bundle = `${directory}/bundle`;
    Deno.mkdirSync(bundle);
    await writeBundle(bundle);
    writeImportMap(bundle);
    await test(directory, bundle);
    console.log(`${name}: passed`);
  } finally {
    Deno.removeSync(directory, { recursive: true });
  }
}
