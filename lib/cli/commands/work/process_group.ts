/**
 * Process groups: a command with all programs that it has started. Deno starts a detached command as the leader of a
 * group, whose number is the process id of the command.
 *
 * @module
 */
import { reasonOf } from "../../../internal/errors.ts";
import { CommandError } from "../../errors.ts";

/** Time that a group has to end after SIGTERM, in milliseconds. */
const END_MS = 5000;

/** Time between two looks at a group that is to end, in milliseconds. */
const LOOK_MS = 20;

/**
 * Ends all processes of a group: with SIGTERM, and after five seconds with SIGKILL.
 *
 * @param group its number
 * @returns once they have ended, or have got SIGKILL
 */
export async function endGroup(group: number): Promise<void> {
  const end = performance.now() + END_MS;
  // A stopped process gets SIGTERM only when it continues. SIGCONT changes nothing in a running process. So it also
  // serves to find out whether any process is left.
  for (let exists = signalGroup(group, "SIGTERM"); exists; exists = signalGroup(group, "SIGCONT")) {
    if (performance.now() > end) {
      signalGroup(group, "SIGKILL");
      return;
    }
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
  }
}

/**
 * Starts a program as the leader of a group. Signals for the group of this process, such as that of Ctrl-C, do not
 * reach it.
 *
 * @param program its name or path
 * @param options how to start it
 * @throws {CommandError} If it cannot be started.
 */
export function startGroup(program: string, options: Omit<Deno.CommandOptions, "detached">): Deno.ChildProcess {
  try {
    return new Deno.Command(program, { ...options, detached: true }).spawn();
  } catch (error) {
    const reason = error instanceof Deno.errors.NotFound
      ? "there is no such program, or its first line names one that is missing"
      : reasonOf(error).replace(/^failed to spawn '.*': /i, "");
    throw new CommandError(`cannot run ${program}: ${reason}`, { cause: error });
  }
}

/** Sends a signal to all processes of a group. Returns whether there are any. */
function signalGroup(group: number, signal: Deno.Signal): boolean {
  try {
    Deno.kill(-group, signal);
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return false;
    // All that are left belong to another user.
    if (error instanceof Deno.errors.PermissionDenied) return true;
    throw error;
  }
}

/**
 * The guard's program. Each line of its input is `+` or `-` and the number of a group. The input ends when the process
 * that writes it exits or is killed.
 */
const GUARD = `groups=' '
while read -r change group; do
  case $change in
    +) groups="$groups$group " ;;
    -) groups="\${groups%% $group *} \${groups#* $group }" ;;
  esac
done
for group in $groups; do kill -s KILL -- "-$group"; done`;

/**
 * A process that kills the commands of `ollie work` when `ollie work` vanishes, for example by SIGKILL. Another worker
 * then gets their jobs, and two commands must not handle the same job at the same time.
 */
export class GroupGuard implements AsyncDisposable {
  readonly #process: Deno.ChildProcess;
  readonly #input: WritableStreamDefaultWriter<Uint8Array>;

  /**
   * Starts it.
   *
   * @throws {CommandError} If this program may not start others, or there is no shell.
   */
  constructor() {
    const args = ["-c", GUARD];
    this.#process = startGroup("sh", { args, cwd: "/", stdin: "piped", stdout: "null", stderr: "null" });
    this.#input = this.#process.stdin.getWriter();
  }

  /** Adds a group. Returns once the guard knows it. */
  add(group: number): Promise<void> {
    return this.#write(`+ ${group}\n`);
  }

  /** Removes a group whose leader has ended. */
  remove(group: number): Promise<void> {
    return this.#write(`- ${group}\n`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#input.close().catch(() => {});
    await this.#process.status;
  }

  /** Without a guard, commands still run. So a failure does no harm here. */
  #write(line: string): Promise<void> {
    return this.#input.write(new TextEncoder().encode(line)).catch(() => {});
  }
}
