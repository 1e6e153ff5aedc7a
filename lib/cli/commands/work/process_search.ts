/**
 * Finds the processes of commands by their labels, wherever they are in the tree of processes.
 *
 * @module
 */
import { SingleFlight } from "../../../platform/async/single_flight.ts";
import type { ChildProcesses } from "./children.ts";
import { type EnvironmentEntry, IS_LINUX, libc, openPipe, readPidNamespace } from "./system.ts";

/** The descriptor of the file in a command whose name is the label. */
export const PAYLOAD_FD = 11;

/**
 * A function for `sh` that prints the ids of the processes whose label or tags contain a line of its argument. Deno lets
 * no program with restricted permissions read `/proc`, and the watchdog needs this function after the worker has
 * vanished.
 */
export const FIND_PROCESSES_SCRIPT = IS_LINUX
  ? `marked() {
  grep -laF -e "$1" /proc/[0-9]*/environ | while IFS=/ read -r _ _ pid _; do echo "$pid"; done
  ls -l /proc/[0-9]*/fd/0 /proc/[0-9]*/fd/${PAYLOAD_FD} | grep -aF -e "$1" | while IFS=/ read -r _ _ pid _; do
    # Any user can open a file whose path has a newline, and so forge a line with the id of another process.
    ls -l "/proc/$pid/fd/0" "/proc/$pid/fd/${PAYLOAD_FD}" | grep -aF memfd: | grep -qaF -e "$1" && echo "$pid"
  done
} 2>/dev/null`
  : `marked() {
  ps -axEww -o pid= -o command= | LC_ALL=C sed -n 's/^ *\\([0-9]*\\) .*[O]LLIE_LOCK=\\([^ ]*\\).*/\\1 \\2/p' |
    grep -F -e "$1" | while read -r pid _; do echo "$pid"; done
}`;

/** Prints a text that contains all labels and tags. Any user can add to it, so it only shows what to search for. */
const LIST_LABELS_SCRIPT = IS_LINUX
  ? `exec 2>/dev/null
grep -aho 'OLLIE_LOCK=[-a-z0-9]*' /proc/[0-9]*/environ
ls -l /proc/[0-9]*/fd/0 /proc/[0-9]*/fd/${PAYLOAD_FD}`
  : `ps -axEww -o pid= -o command= | LC_ALL=C grep -ao 'OLLIE_LOCK=[-a-z0-9]*'`;

/** Searches the processes of this machine. */
export class ProcessSearch {
  readonly #children: ChildProcesses;
  readonly #environment: readonly EnvironmentEntry[];
  /** Starts the labels of persistent commands. A worker's id follows, which means nothing in another namespace. */
  readonly #persistentPrefix = `ollie-persistent-${readPidNamespace()}-`;
  readonly #listings = new SingleFlight();
  #persistentCount = 0;

  constructor(children: ChildProcesses, environment: readonly EnvironmentEntry[]) {
    this.#children = children;
    this.#environment = environment;
  }

  /** Returns a new label for a persistent command of this worker. */
  createPersistentLabel(): string {
    return `${this.#persistentPrefix}${Deno.pid}-${++this.#persistentCount}-`;
  }

  /**
   * Returns the marks of the processes that may be left from earlier attempts of some jobs. A persistent command has no
   * tag of a job, so all those of vanished workers count. A listing takes as long as dozens of their jobs, so concurrent
   * callers share one.
   */
  async listLeftovers(tags: readonly string[]): Promise<string[]> {
    const labels = await this.#listings.runShared("labels", () => this.#runScript(LIST_LABELS_SCRIPT));
    const workers = labels.matchAll(new RegExp(`${this.#persistentPrefix}(\\d+)-`, "g"));
    const orphaned = workers.filter(([, pid]) => libc().getpgid(Number(pid)) < 0).map(([mark]) => mark);
    return [...tags.filter((tag) => labels.includes(tag)), ...new Set(orphaned)];
  }

  /** Returns the ids of the processes that have one of some marks: labels, their starts, or tags. */
  async findProcesses(marks: readonly string[]): Promise<number[]> {
    if (marks.length === 0) return [];
    const text = await this.#runScript(`${FIND_PROCESSES_SCRIPT}\nmarked "$1"`, marks.join("\n"));
    return Array.from(new Set(text.match(/^\d+$/gm)), Number);
  }

  async #runScript(script: string, ...parameters: string[]): Promise<string> {
    const [reader, writer] = openPipe();
    let text = "";
    const reading = this.#children.read(reader, (bytes) => void (text += new TextDecoder().decode(bytes)));
    {
      using output = writer;
      this.#children.start(["/bin/sh", "-c", script, "sh", ...parameters], this.#environment, { 1: output });
    }
    await reading;
    return text;
  }
}
