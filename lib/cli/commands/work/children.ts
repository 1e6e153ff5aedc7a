/**
 * The child processes of `ollie work`: starts them, reads their output, and collects their exit statuses.
 *
 * @module
 */
import { errorReason } from "../../../platform/runtime/errors.ts";
import { CommandError } from "../../errors.ts";
import { onSignal } from "../../signals.ts";
import {
  type Descriptor,
  type Descriptors,
  ENOENT,
  ENOEXEC,
  type EnvironmentEntry,
  libc,
  openPipe,
  openWorkingDirectory,
  spawn,
  SystemError,
} from "./system.ts";

const WNOHANG = 1;
const POLLIN = 1;
const POLLOUT = 4;

/** Names of the signals that have the same numbers on Linux and macOS. */
const SIGNAL_NAMES: Readonly<Record<number, Deno.Signal | undefined>> = {
  1: "SIGHUP",
  2: "SIGINT",
  3: "SIGQUIT",
  4: "SIGILL",
  6: "SIGABRT",
  8: "SIGFPE",
  9: "SIGKILL",
  11: "SIGSEGV",
  13: "SIGPIPE",
  14: "SIGALRM",
  15: "SIGTERM",
  24: "SIGXCPU",
  25: "SIGXFSZ",
};

/** How a process has ended. */
export interface ExitStatus {
  /** The exit status, unless a signal has ended the process. */
  readonly code: number;
  /** The signal that has ended the process, such as `SIGKILL` or `signal 10`. */
  readonly signal: string | undefined;
}

/** A process that has been started. */
export interface ChildProcess {
  /** The process id, which is also the id of its process group. */
  readonly pid: number;
  readonly status: Promise<ExitStatus>;
}

/** All child processes of this process. It reaps each one that exits, so `Deno.Command` cannot be used beside it. */
export class ChildProcesses implements Disposable {
  readonly #running = new Map<number, (status: ExitStatus) => void>();
  readonly #sigchldListener = onSignal("SIGCHLD", () => this.#reap());
  /** The waits for a pipe to become readable or writable, by descriptor. */
  readonly #waiters = new Map<number, { readonly event: number; resolve(): void }>();
  /** A byte in this pipe interrupts poll(2), so that the next call includes another pipe. */
  readonly #wakePipe = openPipe();
  /** Opened before the sandboxed thread starts, which could move the whole process into its bus with `Deno.chdir`. */
  readonly #directory = openWorkingDirectory();
  /** The read buffer, as large as a pipe on Linux. */
  readonly #buffer = new Uint8Array(65_536);
  /** How each program has last started. */
  readonly #started = new Map<string, "directly" | "by a shell">();
  #isPolling = false;

  constructor() {
    // A shell that started this process with `exec` may have left children.
    this.#reap();
  }

  /**
   * Starts a program, as {@linkcode spawn} does.
   *
   * @throws {CommandError} If the program cannot be started.
   */
  start(command: readonly string[], environment: readonly EnvironmentEntry[], descriptors: Descriptors): ChildProcess {
    try {
      const pid = spawn(command, environment, descriptors, this.#directory);
      this.#started.set(command[0], "directly");
      return { pid, status: new Promise((resolve) => this.#running.set(pid, resolve)) };
    } catch (error) {
      if (!(error instanceof SystemError)) throw error;
      // A shell would run the partial file of an unfinished deployment, and report success.
      if (error.number === ENOEXEC && this.#started.get(command[0]) === "directly") {
        throw new CommandError(`cannot run ${command[0]}: it is incomplete, or has lost its #! line`, { cause: error });
      }
      // Only a shell runs a script without `#!`.
      if (error.number === ENOEXEC && command[0] !== "/bin/sh") {
        const child = this.start(["/bin/sh", "-c", 'exec "$@"', "sh", ...command], environment, descriptors);
        this.#started.set(command[0], "by a shell");
        return child;
      }
      const missing = /\s/.test(command[0]) && !this.hasStarted(command[0])
        ? "there is no such program; to run a command line, write -- sh -c 'COMMAND'"
        : "there is no such program, or its first line names one that is missing";
      const reason = error.number === ENOENT ? missing : errorReason(error);
      throw new CommandError(`cannot run ${command[0]}: ${reason}`, { cause: error });
    }
  }

  /** Whether a program has ever started. */
  hasStarted(program: string): boolean {
    return this.#started.has(program);
  }

  /** Reaps all exited children. Process 1 also inherits the orphans of others, which would stay as zombies. */
  #reap(): void {
    const status = new Int32Array(1);
    for (let pid; (pid = libc().waitpid(-1, status, WNOHANG)) > 0;) {
      const signal = status[0] & 0x7f;
      this.#running.get(pid)?.({
        code: status[0] >> 8,
        signal: signal === 0 ? undefined : SIGNAL_NAMES[signal] ?? `signal ${signal}`,
      });
      this.#running.delete(pid);
    }
  }

  /**
   * Reads a pipe until its last writer has closed it, and then closes it.
   *
   * @param reader the read end of the pipe
   * @param onChunk receives each chunk; the next one is read when this has returned
   */
  async read(reader: Descriptor, onChunk: (bytes: Uint8Array) => void | Promise<void>): Promise<void> {
    using _ = reader;
    for (;;) {
      await this.#waitFor(reader, POLLIN);
      const count = this.#readSync(reader);
      if (count <= 0) return;
      await onChunk(this.#buffer.slice(0, count));
    }
  }

  #readSync({ number }: Descriptor): number {
    return Number(libc().read(number, this.#buffer, BigInt(this.#buffer.length)));
  }

  /** Waits until a pipe has room, or its last reader has closed it. */
  waitUntilWritable(writer: Descriptor): Promise<void> {
    return this.#waitFor(writer, POLLOUT);
  }

  #waitFor({ number }: Descriptor, event: number): Promise<void> {
    return new Promise((resolve) => {
      this.#waiters.set(number, { event, resolve });
      if (this.#isPolling) libc().write(this.#wakePipe[1].number, this.#buffer, 1n);
      else this.#poll();
    });
  }

  /** Waits for all pipes in one thread. WORKAROUND(Deno 2.9.6): Deno has too few threads to give each pipe its own. */
  async #poll(): Promise<void> {
    this.#isPolling = true;
    const [wake] = this.#wakePipe;
    while (this.#waiters.size > 0) {
      const fds = [wake.number, ...this.#waiters.keys()];
      // A `struct pollfd` has the descriptor, 16 bits of requested events, and 16 bits of returned ones.
      const pollFds = Int32Array.from(fds.flatMap((number) => [number, this.#waiters.get(number)?.event ?? POLLIN]));
      await libc().poll(pollFds, fds.length, -1);
      for (const number of fds.filter((_, i) => pollFds[2 * i + 1] >>> 16 !== 0)) {
        if (number === wake.number) this.#readSync(wake);
        this.#waiters.get(number)?.resolve();
        this.#waiters.delete(number);
      }
    }
    this.#isPolling = false;
  }

  [Symbol.dispose](): void {
    this.#sigchldListener[Symbol.dispose]();
    this.#directory[Symbol.dispose]();
  }
}
