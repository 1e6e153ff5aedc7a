/**
 * Resolves a path once, so that all its uses reach the same file. A deployment may point a symbolic link elsewhere, and
 * a program may change its working directory.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";
import { hasPermission, system } from "../runtime/system.ts";
import { toAbsolutePath } from "./paths.ts";
import { checkPath, isTrustedPath, trustPath } from "./trust.ts";

/** The paths with links that only the kernel can follow, such as `/proc/PID/root`. See symlink(7). */
const MAGIC_LINK_PATH = /^\/(?:proc|dev\/fd)\//;

/** A path that is resolved as soon as its file exists, and never again. */
export class PinnedPath {
  /** The path as the user has written it, for messages. */
  readonly name: string;
  readonly #absolute: string;
  #resolved: string | undefined;

  constructor(name: string) {
    this.name = name;
    this.#absolute = anchorPath(name);
    this.#resolved = this.#tryResolve();
  }

  /** Pins a path, unless it is pinned already. */
  static from(path: string | PinnedPath): PinnedPath {
    return typeof path === "string" ? new PinnedPath(path) : path;
  }

  /** The path for system calls. It keeps its links while the file is missing or untrusted, which its use reports. */
  get path(): string {
    return (this.#resolved ??= this.#tryResolve()) ?? this.#absolute;
  }

  #tryResolve(): string | undefined {
    return tryOrUndefined(() => system.statSync(this.#absolute) && resolveTrustedPath(this.#absolute));
  }
}

/**
 * Checks the path of a file that may be missing, and returns it without links. The links stay if this program may use
 * the file only through them.
 *
 * @throws {UntrustedPathError} As {@linkcode checkPath} does.
 */
export function resolveTrustedPath(userPath: string): string {
  const absolute = anchorPath(userPath);
  // A separate `realpath` could follow a link that another user has planted since the check.
  const { path } = checkPath(absolute);
  if (system.build.os === "windows") return tryOrUndefined(() => system.realPathSync(absolute)) ?? absolute;
  if (path === absolute || MAGIC_LINK_PATH.test(absolute)) return absolute;
  const losesPermission = (kind: "read" | "write") => hasPermission(kind, absolute) && !hasPermission(kind, path);
  if (losesPermission("read") || losesPermission("write")) return absolute;
  // The user's own link may lead out of the trusted directory.
  if (isTrustedPath(absolute) && !isTrustedPath(path)) trustPath(path);
  return path;
}

/** Prepends the working directory to a relative path, on Windows too. If that directory is gone, the use reports it. */
function anchorPath(path: string): string {
  if (system.build.os === "windows" && /^(?:[a-z]:|\\)/i.test(path)) return path;
  return tryOrUndefined(() => toAbsolutePath(path)) ?? path;
}
