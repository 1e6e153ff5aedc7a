/**
 * Ollie as a program: where its source and its bundle are, and the flags that Deno runs it with.
 *
 * @module
 */
import { fileURLToPath } from "node:url";

/** The root of the project. */
export const ROOT = new URL("../../", import.meta.url);

/** The directory that `deno task bundle` writes. */
export const BUNDLE = fileURLToPath(new URL("dist/bundle", ROOT));

/** The file in a bundle that restricts imports to its own modules. */
export const IMPORT_MAP = "import_map.json";

/** The main module of the executable. */
export const ENTRY = "cli.ts";

/** The permissions of the executable. Each subcommand drops those that it does not need. */
export const PERMISSIONS = [
  "--no-prompt",
  "--allow-read",
  "--allow-write",
  "--allow-net",
  "--allow-env=OLLIE_BUS,OLLIE_9P,OLLIE_CA,OLLIE_TRUSTED_PATHS,DENO_TLS_CA_STORE,SSL_CERT_FILE,HTTP_PROXY,http_proxy,HTTPS_PROXY,https_proxy,ALL_PROXY,all_proxy,NO_PROXY,no_proxy,REQUEST_METHOD,NATS_CREDS,NOTIFY_SOCKET,SUDO_UID,TRACEPARENT,TZ,NAPI_RS_NATIVE_LIBRARY_PATH,NAPI_RS_FORCE_WASI",
  "--allow-ffi",
  // To detect a network file system, where an index cannot be shared, the files of other users, and the memory.
  "--allow-sys=statfs,uid,systemMemoryInfo",
  // All subcommands but `ollie work` and `ollie doctor` drop this before they load another module.
  "--allow-run",
];

/** Unstable features of Deno: the sockets of service managers, and the permissions of workers. */
export const UNSTABLE_FLAGS = ["--unstable-net", "--unstable-worker-options"];

/**
 * Makes V8 collect garbage sooner. By default, its young generation takes 64 MB, and the old one grows to four times
 * the live objects. A busy server keeps all of that. For so small a generation, helper threads only cost time.
 * Events that wait for a commit survive a collection. With pretenuring, V8 would then allocate all further ones in the
 * old generation, where they stay until a full collection. With a smaller young generation at its start, a short command
 * would spend a twentieth of its time on collections.
 *
 * By default, the heap may take only a quarter of the memory, which the ceilings of a server could exceed.
 */
const HEAP_FLAGS = "--v8-flags=" + [
  "--min-semi-space-size=4",
  "--max-semi-space-size=4",
  "--heap-growing-percent=50",
  "--no-parallel-scavenge",
  "--no-allocation-site-pretenuring",
  "--max-old-space-size=4096",
].join();

/**
 * Returns the Deno for `deno compile` and `deno publish`. Both download a program: the base of an executable, and JSR's
 * own tool. Where they cannot, `$BUILD_DENO` names an older Deno, whose base is in `$DENORT_BIN`.
 */
export function findBuildDeno(): string {
  return Deno.env.get("BUILD_DENO") ?? Deno.execPath();
}

/** Returns the arguments of `deno run` and `deno compile` for the bundle in a directory. */
export function getBundleArguments(directory: string): string[] {
  const modules = ["--no-config", `--import-map=${directory}/${IMPORT_MAP}`, `${directory}/cli.js`];
  return [...PERMISSIONS, ...UNSTABLE_FLAGS, HEAP_FLAGS, ...modules];
}
