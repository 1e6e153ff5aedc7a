/**
 * The file of a server's socket. The socket is made in a directory of this user alone, and linked to its path once its
 * mode is set. So a client that the mode keeps out can never connect. The process that listens may be sandboxed to that
 * directory.
 *
 * @module
 */
import { BusError, wrapError } from "../../../platform/errors/bus_error.ts";
import { getParentDirectory, ignoreNotFound, toAbsolutePath } from "../../../platform/files/paths.ts";
import { isSameInode } from "../../../platform/files/regular_file.ts";
import { resolveTrustedSymlink } from "../../../platform/files/trust.ts";
import { generateTemporaryPath } from "../../../platform/files/writer.ts";
import { errorReason } from "../../../platform/runtime/errors.ts";
import type { FileInfo } from "../../../platform/runtime/system.ts";

/** Maximum bytes of a path: that of the system, less the part that the temporary directory adds. */
const MAX_SOCKET_PATH_BYTES = 100;

/** The file of one socket. Disposing of it removes the socket. */
export class SocketFile implements Disposable {
  /** The temporary path at which the server listens. It may be relative, since its length is limited. */
  readonly path: string;
  /** This path and the directory are absolute, since a sandboxed thread can change the working directory. */
  readonly #path: string;
  readonly #mode: number;
  /** The directory that the socket is made in. `linkIntoPlace()` removes it. */
  readonly directory: string;
  /** The file information of the directory when it was made. */
  readonly #directoryInfo: FileInfo;
  /** The inode of the socket that a killed server has left behind, if there is one. */
  readonly #staleInode: number | null | undefined;
  #inode: number | null | undefined;

  private constructor(path: string, mode: number, directory: string, staleIno: number | null | undefined) {
    this.#directoryInfo = Deno.lstatSync(directory);
    this.path = `${directory}/s`;
    this.#path = toAbsolutePath(path);
    this.#mode = mode;
    this.directory = toAbsolutePath(directory);
    this.#staleInode = staleIno;
  }

  /**
   * Prepares a path for a socket.
   *
   * @param mode permissions of the socket, as `chmod` takes them
   * @throws {BusError} If another server listens there, if another file is there, or if a socket cannot be made there.
   */
  static async prepare(path: string, mode: number): Promise<SocketFile> {
    if (new TextEncoder().encode(path).length > MAX_SOCKET_PATH_BYTES) {
      throw new BusError(
        "invalid",
        `cannot listen at unix:${path}: a socket's path has at most ${MAX_SOCKET_PATH_BYTES} bytes; use a shorter path`,
      );
    }
    try {
      // The mode of a socket can only be set by its path. So other users must not be able to replace a new name there.
      resolveTrustedSymlink(generateTemporaryPath(path));
      const staleIno = await findStaleInode(path);
      return new SocketFile(path, mode, createSiblingDirectory(path), staleIno);
    } catch (error) {
      throw toListenError(path, error);
    }
  }

  /**
   * Links the socket to its path, once a server listens on it. This replaces a socket that a killed server has left
   * behind, and no other.
   *
   * @throws {BusError} If another server has taken the path since, or the link cannot be made.
   */
  linkIntoPlace(): void {
    const temporaryPath = `${this.directory}/s`;
    try {
      const inode = this.#verifySocket(temporaryPath).ino;
      Deno.chmodSync(temporaryPath, this.#mode);
      if (this.#staleInode !== undefined) moveStaleSocket(this.#path, `${this.directory}/stale`, this.#staleInode);
      Deno.linkSync(temporaryPath, this.#path);
      this.#inode = inode;
    } catch (error) {
      throw toListenError(
        this.#path,
        error instanceof Deno.errors.AlreadyExists ? createInUseError(this.#path) : error,
      );
    } finally {
      this.#removeDirectory();
    }
  }

  /** Checks the socket before its mode is set: a symbolic link in its place would set the mode of another file. */
  #verifySocket(path: string): FileInfo {
    const socket = Deno.lstatSync(path);
    if (socket.isSocket && isSameInode(Deno.lstatSync(this.directory), this.#directoryInfo)) return socket;
    throw new Error(`another process has replaced the socket in ${this.directory}`);
  }

  [Symbol.dispose](): void {
    if (this.#inode === undefined) return this.#removeDirectory();
    try {
      // Keep the socket of another server that has taken the path.
      if (ignoreNotFound(() => Deno.lstatSync(this.#path))?.ino === this.#inode) Deno.removeSync(this.#path);
    } catch {
      // This process may no longer remove it. The next server replaces it.
    }
  }

  #removeDirectory(): void {
    ignoreNotFound(() => Deno.removeSync(this.directory, { recursive: true }));
  }
}

/** Creates a private directory. Its name must be short to fit a socket's path, so another server may have it. */
function createSiblingDirectory(path: string): string {
  for (let attempt = 1;; attempt++) {
    const directory = `${path.slice(0, path.lastIndexOf("/") + 1)}.${crypto.randomUUID().slice(0, 4)}`;
    try {
      Deno.mkdirSync(directory, { mode: 0o700 });
      return directory;
    } catch (error) {
      if (!(error instanceof Deno.errors.AlreadyExists) || attempt === 10) throw error;
    }
  }
}

/** Finds the socket that a killed server has left behind. Throws if a server answers, or another file is there. */
async function findStaleInode(path: string): Promise<number | null | undefined> {
  const existing = ignoreNotFound(() => Deno.lstatSync(path));
  if (existing === undefined) return undefined;
  if (!existing.isSocket) {
    throw new BusError(
      "conflict",
      `cannot listen at unix:${path}: another file is there; remove it or choose another path`,
    );
  }
  try {
    (await Deno.connect({ transport: "unix", path })).close();
  } catch (error) {
    if (error instanceof Deno.errors.ConnectionRefused) return existing.ino;
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  }
  throw createInUseError(path);
}

/** Moves the stale socket away, unless another server has replaced it. */
function moveStaleSocket(path: string, destination: string, staleIno: number | null): void {
  Deno.renameSync(path, destination);
  if (Deno.lstatSync(destination).ino === staleIno) return;
  // This is the socket of another server, which has just replaced the stale one.
  Deno.linkSync(destination, path);
  throw createInUseError(path);
}

function createInUseError(path: string): BusError {
  return new BusError(
    "conflict",
    `cannot listen at unix:${path}: another server listens there; stop it or choose another path`,
  );
}

function toListenError(path: string, error: unknown): BusError {
  if (error instanceof BusError) return error;
  const reason = errorReason(error, getParentDirectory(path));
  const remedy = error instanceof Deno.errors.PermissionDenied || error instanceof Deno.errors.NotFound
    ? "; choose a path in a directory that you may write to, such as unix:/tmp/ollie.9p"
    : "";
  return wrapError(error, `cannot listen at unix:${path}: ${reason}${remedy}`);
}
