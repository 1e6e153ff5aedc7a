/**
 * The calls to the operating system that differ between Deno, Node and Bun: files, and facts about the process. Deno
 * uses its own API, so that its permissions apply and `node:fs` is not loaded. Node and Bun get the same calls from
 * `node:fs`.
 *
 * @module
 */
import type * as NodeFs from "node:fs";
import { loadBuiltinModule } from "./node.ts";

/** The metadata of a file, as in stat(2). A member is `null` where the system lacks it. */
export interface FileInfo {
  readonly isFile: boolean;
  readonly isDirectory: boolean;
  readonly isSymlink: boolean;
  readonly isFifo: boolean | null;
  readonly isSocket: boolean | null;
  readonly size: number;
  readonly dev: number;
  readonly ino: number | null;
  readonly mode: number | null;
  readonly nlink: number | null;
  readonly uid: number | null;
  readonly gid: number | null;
  readonly mtime: Date | null;
  readonly ctime: Date | null;
  readonly birthtime: Date | null;
}

/** The origins of a seek, as in lseek(2). */
export const SEEK = { start: 0, current: 1, end: 2 } as const;

/** An open file. */
export interface OpenFile extends Disposable {
  readSync(bytes: Uint8Array): number | null;
  writeSync(bytes: Uint8Array): number;
  seekSync(offset: number, origin: 0 | 1 | 2): number;
  truncateSync(size?: number): void;
  statSync(): FileInfo;
  utimeSync(accessed: Date, modified: Date): void;
  sync(): Promise<void>;
  syncSync(): void;
  /** Takes a lock of flock(2), which only Deno has. For a lock that all runtimes share, see `FileLock`. */
  tryLockSync?(isExclusive: boolean): boolean;
  close(): void;
}

/** Options of {@linkcode System.openSync}. */
export interface OpenOptions {
  readonly read?: boolean;
  readonly write?: boolean;
  readonly createNew?: boolean;
  readonly mode?: number;
}

/** The calls to the operating system, with the names and the meanings that they have in Deno. */
export interface System {
  readonly build: { readonly os: string };
  readonly pid: number;
  readonly env: { get(name: string): string | undefined };
  uid(): number | null;
  cwd(): string;
  openSync(path: string, options?: OpenOptions): OpenFile;
  statSync(path: string): FileInfo;
  lstatSync(path: string): FileInfo;
  realPathSync(path: string): string;
  readLinkSync(path: string): string;
  linkSync(existing: string, path: string): void;
  renameSync(oldPath: string, newPath: string): void;
  mkdirSync(path: string, options?: { readonly mode?: number; readonly recursive?: boolean }): void;
  removeSync(path: string, options?: { readonly recursive?: boolean }): void;
}

/** Whether the runtime is Deno. */
export const isDeno: boolean = "Deno" in globalThis;

/** The calls of this runtime. In a browser, each one throws. */
export const system: System = isDeno ? Deno : /* @__PURE__ */ createNodeSystem();

/** The member of Deno's descriptor that narrows each permission. */
const SCOPE_MEMBERS = { read: "path", write: "path", ffi: "path", run: "command", env: "variable", sys: "kind" };

/**
 * Whether this program holds a permission of Deno. To go on without it would make Deno ask the user.
 *
 * @param scope a path, the name of a variable, or a kind of `sys` `@default` the whole permission
 */
export function hasPermission(name: keyof typeof SCOPE_MEMBERS, scope?: string): boolean {
  return !isDeno || Deno.permissions.querySync({ name, [SCOPE_MEMBERS[name]]: scope }).state === "granted";
}

/** Returns `node:fs`. Deno takes 20 ms to load it, and a static import would fail in the bundlers of pages. */
export function loadNodeFs(): typeof NodeFs {
  return loadBuiltinModule<typeof NodeFs>("node:fs");
}

let isLastingWorker = false;

/** Declares that this Worker ends only with its process. */
export function declareLastingThread(): void {
  isLastingWorker = true;
}

/** Whether this thread lasts as long as its process. The end of any other closes the files that it has opened. */
export function isLastingThread(): boolean {
  if (isLastingWorker) return true;
  if (isDeno) return !("postMessage" in globalThis);
  return loadBuiltinModule("node:worker_threads").isMainThread;
}

/**
 * The functions to call at exit. They share one listener of the runtime, since Node warns of a leak from the eleventh
 * listener on.
 */
let exitListeners: Set<() => void> | undefined;

/** Calls a function when the program exits, unless the result is disposed before. A fatal signal skips it. */
export function onExit(listener: () => void): Disposable {
  if (exitListeners === undefined) {
    const callAll = () => exitListeners?.forEach((listener) => listener());
    if (isDeno) globalThis.addEventListener("unload", callAll);
    else globalThis.process.on("exit", callAll);
  }
  (exitListeners ??= new Set()).add(listener);
  return { [Symbol.dispose]: () => void exitListeners?.delete(listener) };
}

/**
 * Calls a function at an uncaught error in Deno, which then exits without {@linkcode onExit}, unless the program
 * handles the error.
 */
export function onUncaughtError(listener: () => void): Disposable {
  const types = isDeno ? ["error", "unhandledrejection"] : [];
  for (const type of types) globalThis.addEventListener(type, listener);
  return { [Symbol.dispose]: () => types.forEach((type) => globalThis.removeEventListener(type, listener)) };
}

// Node and Bun.

function createNodeSystem(): System {
  const { process } = globalThis;
  const fs = process?.getBuiltinModule?.("node:fs");
  return {
    build: { os: process?.platform === "win32" ? "windows" : process?.platform },
    pid: process?.pid,
    env: { get: (name) => process.env[name] },
    uid: () => process.getuid?.() ?? null,
    cwd: () => process.cwd(),
    openSync(path, { write, createNew, mode } = {}) {
      const access = write ? "r+" : "r";
      return adaptDescriptor(fs, fs.openSync(path, createNew ? "wx+" : access, mode));
    },
    statSync: (path) => toFileInfo(fs.statSync(path)),
    lstatSync: (path) => toFileInfo(fs.lstatSync(path)),
    realPathSync: (path) => fs.realpathSync.native(path),
    readLinkSync: (path) => fs.readlinkSync(path),
    linkSync: (existing, path) => fs.linkSync(existing, path),
    renameSync: (oldPath, newPath) => fs.renameSync(oldPath, newPath),
    mkdirSync: (path, options) => void fs.mkdirSync(path, options),
    removeSync(path, { recursive = false } = {}) {
      if (!fs.lstatSync(path).isDirectory()) fs.unlinkSync(path);
      else if (recursive) fs.rmSync(path, { recursive });
      else fs.rmdirSync(path);
    },
  };
}

/** Wraps a descriptor of Node as an open file. Node has no lseek(2), so the file keeps its own position. */
function adaptDescriptor(fs: typeof NodeFs, descriptor: number): OpenFile {
  let position = 0;
  const advance = (count: number) => {
    position += count;
    return count;
  };
  const close = () => {
    if (descriptor >= 0) fs.closeSync(descriptor);
    // The system gives the number to another file, which a later call must not reach.
    descriptor = -1;
  };
  return {
    readSync: (bytes) => advance(fs.readSync(descriptor, bytes, 0, bytes.length, position)),
    writeSync: (bytes) => advance(fs.writeSync(descriptor, bytes, 0, bytes.length, position)),
    seekSync(offset, origin) {
      if (origin !== SEEK.current) position = origin === SEEK.end ? fs.fstatSync(descriptor).size : 0;
      return position += offset;
    },
    truncateSync: (size = 0) => fs.ftruncateSync(descriptor, size),
    statSync: () => toFileInfo(fs.fstatSync(descriptor)),
    utimeSync: (accessed, modified) => fs.futimesSync(descriptor, accessed, modified),
    sync: () => new Promise((resolve, reject) => fs.fsync(descriptor, (error) => error ? reject(error) : resolve())),
    syncSync: () => fs.fsyncSync(descriptor),
    close,
    [Symbol.dispose]: close,
  };
}

function toFileInfo(stats: NodeFs.Stats): FileInfo {
  const { size, dev, ino, mode, nlink, uid, gid, mtime, ctime, birthtimeMs } = stats;
  // Processes compare the birth time of a database. WORKAROUND(Deno 2.9.6): Deno rounds it down, and Node's own date to
  // the nearest.
  const birthtime = birthtimeMs === 0 ? null : new Date(Math.floor(birthtimeMs));
  const types = {
    isFile: stats.isFile(),
    isDirectory: stats.isDirectory(),
    isSymlink: stats.isSymbolicLink(),
    isFifo: stats.isFIFO(),
    isSocket: stats.isSocket(),
  };
  return { ...types, size, dev, ino, mode, nlink, uid, gid, mtime, ctime, birthtime };
}
