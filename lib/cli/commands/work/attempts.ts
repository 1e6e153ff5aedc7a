/**
 * Keeps two attempts of a job from running at once on one machine.
 *
 * Each job has a lock, which its command inherits. So the lock is free only when the worker and all processes of the
 * last attempt have closed it. It is the name of a socket in the abstract namespace of Linux: all users share these
 * names, and they need no disk and leave no file behind. macOS has no such lock.
 *
 * The processes of an attempt that has not succeeded are ended. They may have left the command's process group, and
 * closed descriptors or cleared their environment. So each of these identifies them:
 *
 * - the process group,
 * - the label of the attempt in the variable `OLLIE_LOCK`,
 * - the file with the payload, which has the label as its name, as standard input or beside the lock.
 *
 * For a batch, the worker takes the lock of each job. The command inherits only the first one, since thousands of
 * descriptors would break many programs. `OLLIE_LOCK` has a short tag for each further job.
 *
 * A persistent command starts before its jobs, so only the worker has their locks. In their place, the command inherits
 * a pipe, through which the kernel kills its process group with the worker. Its label names that worker.
 *
 * @module
 */
import { computeBackoffMs, sleep } from "../../../platform/async/timers.ts";
import { retryWhileOutOfDescriptors } from "../../../platform/files/descriptor_retry.ts";
import { toCString } from "../../../platform/runtime/libc.ts";
import type { ChildProcess, ChildProcesses } from "./children.ts";
import { FIND_PROCESSES_SCRIPT, PAYLOAD_FD, ProcessSearch } from "./process_search.ts";
import {
  Descriptor,
  type EnvironmentEntry,
  IS_LINUX,
  libc,
  openAnonymousFile,
  openPipe,
  SystemError,
} from "./system.ts";

/** Time that a process has to exit after SIGTERM, in milliseconds. Then it gets SIGKILL. */
export const SIGTERM_GRACE_MS = 5000;

/** Maximum time to end the processes of an attempt, in milliseconds. One of another user cannot be ended at all. */
export const TERMINATION_TIMEOUT_MS = SIGTERM_GRACE_MS + 1000;

/** First and longest time between two checks whether processes have exited, in milliseconds. */
const POLL_RANGE_MS = [5, 250] as const;

/** The descriptor of the lock in a command. Shell scripts use those up to 9 for themselves. */
const LOCK_FD = 10;

/** Characters of a job's key in its tag. The tags of the largest batch must fit into one argument of 128 KiB. */
const TAG_LENGTH = 11;

/** Number of descriptors that an idle worker has open, at most. */
const OWN_DESCRIPTORS = 64;

const AF_UNIX = 1;
const SOCK_STREAM = 1;
const EADDRINUSE = 98;

/**
 * The watchdog, which kills the commands when their worker vanishes, for example by SIGKILL. It sleeps until its input
 * ends, which happens when the worker exits. Then it reads a line of kill targets: labels, and negative numbers of
 * process groups. It ignores the signals that a service manager sends to all processes, since SIGKILL may follow for
 * the worker.
 */
const WATCHDOG_SCRIPT = `${FIND_PROCESSES_SCRIPT}
cd /
trap '' HUP INT TERM
read -r _
read -r marks <&3
exec 2>/dev/null
for mark in $marks; do case $mark in -*) kill -s KILL -- "$mark" ;; esac; done
for mark in $marks; do
  case $mark in -*) continue ;; esac
  # A process may start another one between the search and the signal.
  for _ in 1 2 3 4 5; do
    found=$(marked "$mark")
    [ -n "$found" ] || break
    kill -s KILL $found
  done
done`;

/**
 * Width of a kill target in that line. SIGKILL can cut a write at the end of a page, and must not leave half a number.
 */
const KILL_TARGET_WIDTH = 64;

/** One attempt, which has the locks of its jobs until it is disposed of. */
export interface Attempt extends Disposable {
  /**
   * Starts the command.
   *
   * @param input the command's standard input: all of its bytes, or a pipe
   * @param outputs the descriptors for standard output and standard error
   * @throws {CommandError} If the command cannot be started.
   */
  start(
    command: readonly string[],
    environment: readonly EnvironmentEntry[],
    input: Uint8Array | Descriptor,
    outputs: Descriptor[],
  ): ChildProcess;
  /** Ends the command and all processes that it has started: with SIGTERM, and after five seconds with SIGKILL. */
  terminate(): Promise<void>;
}

/** The state of an earlier attempt that a new one has met. */
export type EarlierAttempt = "ended" | "running";

/** The attempts of this process. */
export class Attempts implements AsyncDisposable {
  readonly #children: ChildProcesses;
  readonly #search: ProcessSearch;
  readonly #watchdog: ChildProcess;
  readonly #watchdogPipe: Descriptor;
  /** The kill targets of the running attempts, and the file in which the watchdog finds them. */
  readonly #killTargets = new Set<string>();
  readonly #killTargetsFile = openAnonymousFile("ollie-guard", new Uint8Array());

  /**
   * Starts the watchdog.
   *
   * @throws {CommandError} If there is no shell.
   */
  constructor(children: ChildProcesses, environment: readonly EnvironmentEntry[]) {
    this.#children = children;
    this.#search = new ProcessSearch(children, environment);
    const [reader, writer] = openPipe();
    using input = reader;
    this.#watchdogPipe = writer;
    this.#watchdog = children.start(["/bin/sh", "-c", WATCHDOG_SCRIPT], environment, {
      0: input,
      3: this.#killTargetsFile,
    });
  }

  /**
   * Begins an attempt, unless processes of earlier ones are left. It ends those.
   *
   * @param keys identifies each job among those of all buses and groups, in letters and digits
   * @param isRedelivered whether a worker has had one of the jobs before; its processes may lack the lock
   * @param signal aborts the wait
   * @throws {SystemError} If there are too many open files.
   */
  async begin(keys: readonly string[], isRedelivered: boolean, signal: AbortSignal): Promise<Attempt | EarlierAttempt> {
    using resources = new DisposableStack();
    const locks = IS_LINUX ? keys.map(() => resources.use(new Descriptor(libc().socket(AF_UNIX, SOCK_STREAM, 0)))) : [];
    const takeLock = (index: number) => tryLock(locks[index], toLockName(keys[index]));
    const busy = Array.from(locks.keys()).filter((index) => !takeLock(index));
    if (isRedelivered || busy.length > 0) {
      const marks = await this.#search.listLeftovers(keys.map(toTag));
      const findProcesses = () => this.#search.findProcesses(marks);
      if ((await findProcesses()).length > 0) {
        // Once the signal is aborted, the job may belong to a later attempt.
        const find = () => findProcesses().then((pids) => pids.length > 0 && !signal.aborted ? pids : undefined);
        return await terminateProcesses(find) ? "ended" : "running";
      }
      // A frozen worker, or a process without the label, may have a lock.
      if (!busy.every(takeLock)) return "running";
    }
    // The id of this process keeps its watchdog from killing a later attempt.
    const label = `${toLockName(keys[0])}-${Deno.pid}-`;
    return this.#createAttempt(label, keys.slice(1), locks.at(0), resources.move());
  }

  /**
   * Begins the life of a persistent command.
   *
   * @throws {SystemError} If there are too many open files.
   */
  beginPersistent(): Attempt {
    const resources = new DisposableStack();
    const [lifeline] = openPipe().map((end) => resources.use(end));
    const attempt = this.#createAttempt(this.#search.createPersistentLabel(), [], lifeline, resources);
    return {
      ...attempt,
      start(...parameters) {
        const child = attempt.start(...parameters);
        lifeline.killGroupAtEnd(child.pid);
        return child;
      },
    };
  }

  #createAttempt(
    label: string,
    furtherKeys: readonly string[],
    lock: Descriptor | undefined,
    resources: DisposableStack,
  ): Attempt {
    const addKillTarget = (target: string) => {
      this.#killTargets.add(target);
      resources.defer(() => this.#killTargets.delete(target));
      this.#writeKillTargets();
    };
    let processGroup: number | undefined;
    return {
      start: (command, environment, input, [stdout, stderr]) => {
        using payload = openAnonymousFile(label, input instanceof Descriptor ? new Uint8Array() : input);
        const stdin = input instanceof Descriptor ? input : payload;
        const descriptors = { 0: stdin, 1: stdout, 2: stderr, [LOCK_FD]: lock, [PAYLOAD_FD]: payload };
        const variable = toCString(`OLLIE_LOCK=${label}${furtherKeys.map(toTag).join("")}`);
        resources.defer(() => this.#writeKillTargets());
        addKillTarget(label);
        const child = this.#children.start(command, [...environment, variable], descriptors);
        processGroup = child.pid;
        addKillTarget(`-${processGroup}`);
        return child;
      },
      terminate: () => processGroup === undefined ? Promise.resolve() : this.#terminate(processGroup, label),
      [Symbol.dispose]: () => resources.dispose(),
    };
  }

  #writeKillTargets(): void {
    const line = Array.from(this.#killTargets, (target) => target.padEnd(KILL_TARGET_WIDTH)).join("");
    this.#killTargetsFile.overwrite(new TextEncoder().encode(`${line}\n`));
  }

  async #terminate(processGroup: number, label: string): Promise<void> {
    await Promise.all([
      // A stopped process gets SIGTERM only when it continues. SIGCONT changes nothing in a running process.
      terminateProcesses(() => sendSignal(-processGroup, "SIGCONT") ? [-processGroup] : undefined),
      terminateProcesses(async () => {
        const pids = await retryWhileOutOfDescriptors(() => this.#search.findProcesses([label]), () => true);
        // A second SIGTERM would interrupt a process that is cleaning up.
        return pids.length === 0 ? undefined : pids.filter((pid) => libc().getpgid(pid) !== processGroup);
      }),
    ]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#watchdogPipe[Symbol.dispose]();
    this.#killTargetsFile[Symbol.dispose]();
    await this.#watchdog.status;
  }
}

/** Returns the size of the batches whose locks take at most half of the descriptors that this process has left. */
export function limitBatchSize(size: number, concurrency: number): number {
  const maxLocks = IS_LINUX ? Math.max(1, (libc().getdtablesize() - OWN_DESCRIPTORS) / 2) : Infinity;
  return Math.min(size, Math.ceil(maxLocks / concurrency));
}

function toLockName(key: string): string {
  return `ollie-${key}`;
}

/** Returns the tag of a job. The label of an attempt contains that of its first job. */
function toTag(key: string): string {
  return `-${key.slice(0, TAG_LENGTH)}`;
}

/** Gives a socket a name, and returns whether no other socket has it. */
function tryLock(socket: Descriptor, name: string): boolean {
  // A `struct sockaddr_un`. The NUL before the name selects the abstract namespace.
  const address = Uint8Array.of(AF_UNIX, 0, 0, ...new TextEncoder().encode(name));
  if (libc().bind(socket.number, address, address.length) === 0) return true;
  const error = new SystemError();
  if (error.number === EADDRINUSE) return false;
  throw error;
}

/**
 * Ends processes: with one SIGTERM, and after five seconds with SIGKILL.
 *
 * @param find returns the ids of the remaining processes, or the negated id of a process group; `undefined` ends the
 *   wait
 * @returns whether the wait has ended in time
 */
async function terminateProcesses(find: () => number[] | undefined | Promise<number[] | undefined>): Promise<boolean> {
  const start = performance.now();
  for (let polls = 0, isKilled = false;; polls++) {
    const pids = await find();
    if (pids === undefined) return true;
    const elapsed = performance.now() - start;
    if (isKilled && elapsed > TERMINATION_TIMEOUT_MS) return false;
    isKilled = elapsed > SIGTERM_GRACE_MS;
    // Send SIGTERM only on the first poll: a later process may belong to another one's cleanup.
    const signals: Deno.Signal[] = isKilled ? ["SIGKILL"] : polls === 0 ? ["SIGTERM", "SIGCONT"] : [];
    for (const signal of signals) for (const pid of pids) sendSignal(pid, signal);
    await sleep(computeBackoffMs(polls, ...POLL_RANGE_MS));
  }
}

/** Sends a signal to a process, or with a negative id to a group. Returns whether that exists. */
function sendSignal(pid: number, signal: Deno.Signal): boolean {
  try {
    Deno.kill(pid, signal);
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return false;
    // The process belongs to another user.
    if (error instanceof Deno.errors.PermissionDenied) return true;
    throw error;
  }
}
