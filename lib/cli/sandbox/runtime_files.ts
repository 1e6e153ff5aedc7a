/**
 * Lists the files that Deno and the C library may read at any time: modules, libraries, certificates, time zones and
 * the settings of the resolver. It asks the C library, since Deno's permissions do not apply to those reads either.
 *
 * @module
 */
import { LIBC_PATH, toCString } from "../../platform/runtime/libc.ts";

const SYMBOLS = {
  getenv: { parameters: ["buffer"], result: "pointer" },
  realpath: { parameters: ["buffer", "buffer"], result: "pointer" },
} as const;

const PATH_MAX = 4096;

/** The system paths that the runtime may read. They leave out most of `/dev`, `/run` and `/usr`, where buses may be. */
const SYSTEM_PATHS = [
  ...["/etc", "/proc", "/sys", "/dev/null", "/dev/urandom", "/lib", "/lib64", "/nix/store", "/var/lib/ca-certificates"],
  ...["/usr/bin", "/usr/lib", "/usr/lib64", "/usr/share", "/usr/local/lib", "/usr/local/share"],
  ...["/run/systemd/resolve", "/run/resolvconf", "/run/NetworkManager"],
  // These may be links to any place.
  ...["/etc/resolv.conf", "/etc/hosts", "/etc/nsswitch.conf"],
  ...["/etc/ssl/certs/ca-certificates.crt", "/etc/ssl/cert.pem", "/etc/pki/tls/certs/ca-bundle.crt"],
];

/** Returns the absolute paths of the files that the runtime may read. */
export function listRuntimeFiles(): string[] {
  using resources = new DisposableStack();
  const { getenv, realpath } = resources.adopt(Deno.dlopen(LIBC_PATH, SYMBOLS), (library) => library.close()).symbols;
  const readString = (pointer: Deno.PointerValue) => pointer && Deno.UnsafePointerView.getCString(pointer);
  const readVariable = (name: string) => readString(getenv(toCString(name)));
  const resolved = new Uint8Array(PATH_MAX);
  const resolve = (path: string) => [readString(realpath(toCString(path), resolved)) ?? []].flat();
  const files = [
    ...SYSTEM_PATHS,
    "/proc/self/exe",
    ...["DENO_CERT", "NODE_EXTRA_CA_CERTS", "SSL_CERT_FILE", "SSL_CERT_DIR", "TZDIR", "NAPI_RS_NATIVE_LIBRARY_PATH"]
      .flatMap((name) => readVariable(name)?.split(":") ?? []),
  ].flatMap(resolve);
  // The modules of an executable are within it. Their path is in /tmp, where another user could plant a link.
  if (Deno.build.standalone || import.meta.dirname === undefined) return files;
  // This is `lib`, or the directory of the bundle.
  const [modules = import.meta.dirname] = resolve(import.meta.dirname.replace(/\/cli\/sandbox$/, ""));
  const packages = modules.split("/").map((_, i, names) => `${names.slice(0, i).join("/")}/node_modules`);
  const cache = readVariable("DENO_DIR") ||
    `${readVariable("XDG_CACHE_HOME") || `${readVariable("HOME")}/.cache`}/deno`;
  return [...files, modules, ...packages, ...resolve(cache)];
}
