/**
 * The permissions, the content and the build of the executable. `deno task compile` builds `dist/ollie` for this
 * machine, and a release builds it in the same way for each of its targets.
 *
 * @module
 */

import { plainName, writePlainModules } from "./plain_modules.ts";
import { ROOT } from "./root.ts";

export { ROOT };

/** The main module of the executable. */
export const ENTRY = "cli.ts";

/** Its permissions. Each subcommand drops those that it does not need. */
export const PERMISSIONS = [
  "--no-prompt",
  "--allow-read",
  "--allow-write",
  "--allow-net",
  "--allow-env=OLLIE_BUS,OLLIE_9P,NATS_CREDS,NOTIFY_SOCKET,TRACEPARENT,NAPI_RS_NATIVE_LIBRARY_PATH,NAPI_RS_FORCE_WASI",
  "--allow-ffi",
  // All subcommands but `ollie work` and `ollie doctor` drop this before they load another module.
  "--allow-run",
];

/**
 * Unstable features of Deno: the sockets of service managers, and workers with fewer permissions than their process.
 */
export const UNSTABLE = ["--unstable-net", "--unstable-worker-options"];

/** The module with the native library of Iroh, 20 MB. The executable loads it from a file beside itself instead. */
const LEFT_OUT = "lib/iroh/package.ts";

/**
 * Modules that are imported only on request, so Deno does not find them by itself. In the source, their names are in
 * `new URL(…)` or in `beside(…)` of `cli.ts`.
 */
export const LATE_MODULES: readonly string[] = [...new Set([ENTRY, ...sourcesIn("lib/")].flatMap(lateModulesOf))]
  .filter((path) => path !== LEFT_OUT)
  .sort();

function* sourcesIn(path: string): Iterable<string> {
  for (const { name, isDirectory } of Deno.readDirSync(new URL(path, ROOT))) {
    if (isDirectory) yield* sourcesIn(`${path}${name}/`);
    else if (name.endsWith(".ts")) yield `${path}${name}`;
  }
}

function lateModulesOf(path: string): string[] {
  const url = new URL(path, ROOT);
  const names = Deno.readTextFileSync(url).matchAll(/(?:beside\(|new URL\()"([^"]+\.ts)"/g);
  return Array.from(names, ([, name]) => new URL(name, url).href.slice(ROOT.href.length));
}

/** Files that ollie reads. */
const FILES = [
  "lib/hub/dashboard/served",
  "lib/cli/commands/completions/engine.bash",
  "lib/cli/commands/completions/ollie_pub.sh",
];

/** Files that `deno compile` reads, and the one that `ollie --version` reads. */
const CONFIGURATION = ["deno.json", "tools/release/deno.lock", "tools/release/import_map.json"];

/** Flags that embed these modules and files. */
export const INCLUDES = [...LATE_MODULES, ...FILES].map((path) => `--include=${path}`);

/**
 * A lock with the packages of the executable only. With `deno.lock`, Deno would also embed the packages of the tests,
 * and read them at every start, which nearly doubles its time. Deno must not read `deno.json` either, since it names
 * the packages of the tests, too. That is what `--no-config` is for.
 */
export const LOCK = ["--lock=tools/release/deno.lock", "--frozen", "--no-config"];

/**
 * Disables the code cache. Deno would store it under a predictable name in the directory for temporary files, and run
 * the code in it. Another user could put code there. The cache would save a hundredth of the start-up.
 */
export const NO_CODE_CACHE = "--no-code-cache";

/**
 * Restricts imports to the modules of the executable. Without it, `import()` in an executable can read any file of the
 * disk, with any permissions. An attacker who controls a worker could then read more than the bus.
 */
export const IMPORT_MAP = "--import-map=tools/release/import_map.json";

/** Flags of `deno compile` for the executable, except its name and its target. */
export const FLAGS: readonly string[] = [
  ...PERMISSIONS,
  ...UNSTABLE,
  ...INCLUDES,
  ...LOCK,
  NO_CODE_CACHE,
  IMPORT_MAP,
  // `deno task check` checks the types. With a check here, Deno would embed packages that contain only types.
  "--no-check",
];

/**
 * Runs `deno compile`.
 *
 * @param args its flags and, at the end, the main module, as paths within the project
 * @returns whether Deno made the executable. Its messages are printed.
 */
export function compile(...args: readonly string[]): Promise<boolean> {
  return compileIn(ROOT, args);
}

/**
 * Compiles the released executable, which contains plain JavaScript.
 *
 * @param output the absolute path of the executable
 * @param flags flags of `deno compile`, such as {@linkcode FLAGS} and a target
 * @returns whether Deno made the executable. Its messages are printed.
 */
export async function compileOllie(output: string, flags: readonly string[] = FLAGS): Promise<boolean> {
  const directory = await Deno.makeTempDir({ prefix: "ollie-modules-" });
  try {
    await writePlainModules(directory, [ENTRY, ...sourcesIn("lib/")], [...FILES, ...CONFIGURATION]);
    const plain = flags.map((flag) => flag.startsWith("--include=") ? plainName(flag) : flag);
    return await compileIn(directory, [...plain, `--output=${output}`, plainName(ENTRY)]);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

async function compileIn(cwd: string | URL, args: readonly string[]): Promise<boolean> {
  const command = new Deno.Command(Deno.execPath(), {
    args: ["compile", "--quiet", ...args],
    cwd,
    stdin: "null",
    stdout: "inherit",
    stderr: "inherit",
  });
  return (await command.spawn().status).success;
}

if (import.meta.main) {
  Deno.exit(await compileOllie(`${import.meta.dirname}/../dist/ollie`) ? 0 : 1);
}
