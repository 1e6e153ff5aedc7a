/**
 * The file of a server's socket. The socket is made in a directory of this user alone, and linked to its path once its
 * mode is set. So a client that the mode keeps out can never connect. The process that listens may be sandboxed to that
 * directory.
 *
 * @module
 */
import { BusError } from "../../errors/bus_error.ts";
import { toErrorCode } from "../../errors/error_code.ts";
import { directoryOf, unlessMissing } from "../../files/paths.ts";
import { isSame } from "../../files/plain_file.ts";
import { reasonOf } from "../../runtime/errors.ts";

/** Maximum bytes of a path: that of the system, less the part that the temporary directory adds. */
const MAX_SOCKET_PATH_BYTES = 100;

/** The file of one socket. Disposing of it removes the socket. */
export class SocketFile implements Disposable {
  readonly #path: string;
  readonly #mode: number;
  readonly #directory: string;
  /** The file information of the directory when it was made. */
  readonly #made: Deno.FileInfo;
  /** The inode of the socket that a killed server has left behind, if there is one. */
  readonly #stale: number | null | undefined;
  #inode: number | null | undefined;

  private constructor(path: string, mode: number, directory: string, stale: number | null | undefined) {
    this.#made = Deno.lstatSync(directory);
    this.#path = path;
    this.#mode = mode;
    this.#directory = directory;
    this.#stale = stale;
  }

  /**
   * Prepares a path for a socket.
   *
   * @param path the path of the socket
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
      const stale = await staleInode(path);
      const directory = `${path.slice(0, path.lastIndexOf("/") + 1)}.${crypto.randomUUID().slice(0, 4)}`;
      Deno.mkdirSync(directory, { mode: 0o700 });
      return new SocketFile(path, mode, directory, stale);
    } catch (error) {
      throw failure(path, error);
    }
  }

  /** The directory that the socket is made in. `put()` removes it. */
  get directory(): string {
    return this.#directory;
  }

  /** Where to listen. */
  get path(): string {
    return `${this.#directory}/s`;
  }

  /**
   * Links the socket to its path, once a server listens on it. This replaces a socket that a killed server has left
   * behind, and no other.
   *
   * @throws {BusError} If another server has taken the path since, or the link cannot be made.
   */
  put(): void {
    try {
      const inode = this.#checked().ino;
      Deno.chmodSync(this.path, this.#mode);
      if (this.#stale !== undefined) putAway(this.#path, `${this.#directory}/stale`, this.#stale);
      Deno.linkSync(this.path, this.#path);
      this.#inode = inode;
    } catch (error) {
      throw failure(this.#path, error instanceof Deno.errors.AlreadyExists ? taken(this.#path) : error);
    } finally {
      this.#removeDirectory();
    }
  }

  /** Checks the socket before its mode is set: a symbolic link in its place would set the mode of another file. */
  #checked(): Deno.FileInfo {
    const socket = Deno.lstatSync(this.path);
    if (socket.isSocket && isSame(Deno.lstatSync(this.#directory), this.#made)) return socket;
    throw new Error(`another process has replaced the socket in ${this.#directory}`);
  }

  [Symbol.dispose](): void {
    if (this.#inode === undefined) return this.#removeDirectory();
    try {
      // Keep the socket of another server that has taken the path.
      if (unlessMissing(() => Deno.lstatSync(this.#path))?.ino === this.#inode) Deno.removeSync(this.#path);
    } catch {
      // This process may no longer remove it. The next server replaces it.
    }
  }

  #removeDirectory(): void {
    unlessMissing(() => Deno.removeSync(this.#directory, { recursive: true }));
  }
}

/** Finds the socket that a killed server has left behind. Throws if a server answers, or another file is there. */
async function staleInode(path: string): Promise<number | null | undefined> {
  const there = unlessMissing(() => Deno.lstatSync(path));
  if (there === undefined) return undefined;
  if (!there.isSocket) {
    throw new BusError(
      "conflict",
      `cannot listen at unix:${path}: another file is there; remove it or choose another path`,
    );
  }
  try {
    (await Deno.connect({ transport: "unix", path })).close();
  } catch (error) {
    if (error instanceof Deno.errors.ConnectionRefused) return there.ino;
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  }
  throw taken(path);
}

/** Moves the stale socket away, unless another server has replaced it. */
function putAway(path: string, away: string, stale: number | null): void {
  Deno.renameSync(path, away);
  if (Deno.lstatSync(away).ino === stale) return;
  // This is the socket of another server, which has just replaced the stale one.
  Deno.linkSync(away, path);
  throw taken(path);
}

function taken(path: string): BusError {
  return new BusError(
    "conflict",
    `cannot listen at unix:${path}: another server listens there; stop it or choose another path`,
  );
}

function failure(path: string, error: unknown): BusError {
  if (error instanceof BusError) return error;
  const reason = reasonOf(error, directoryOf(path));
  const remedy = error instanceof Deno.errors.PermissionDenied || error instanceof Deno.errors.NotFound
    ? "; choose a path in a directory that you may write to, such as unix:/tmp/ollie.9p"
    : "";
  return new BusError(toErrorCode(error), `cannot listen at unix:${path}: ${reason}${remedy}`, { cause: error });
}
