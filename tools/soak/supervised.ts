/** A process that is restarted whenever it exits, so that the schedule can kill it as often as it wants. */
import { readLines } from "../bench/lines.ts";

/** Time before a process that has exited by itself is restarted, in milliseconds. */
const RESTART_DELAY_MS = 300;

/** Number of the first lines of standard error that are kept for the report, and of the last ones. */
const MAX_ERROR_LINES = 6;

/** Options of a supervised process. */
export interface SupervisedOptions {
  /** The process's name in the report. */
  readonly name: string;
  /** Returns the command for each start. */
  readonly command: () => readonly string[];
  /** Receives each whole line of standard output. A partial line that a kill has left is dropped. */
  readonly onLine?: (line: string) => void;
  /** Receives each line of standard error. Returns whether the line is expected, so that the report omits it. */
  readonly onErrorLine?: (line: string) => boolean;
  /** Whether the process reads its standard input. */
  readonly readsInput?: boolean;
}

/** A supervised process. All its output is read before it is restarted. */
export class SupervisedProcess {
  /** The process's name in the report. */
  readonly name: string;
  /**
   * The time since which it has been running without a stop, on the clock of `performance.now()`; `undefined` while it
   * is not running.
   */
  upSince: number | undefined;
  /** Number of the process's kills, and of its exits without one. */
  kills = 0;
  exits = 0;
  /** Unexpected lines of the process's standard error: the first and the last ones. */
  readonly errorLines: string[] = [];
  readonly #options: SupervisedOptions;
  #child: Deno.ChildProcess | undefined;
  #input: WritableStreamDefaultWriter<Uint8Array> | undefined;
  #running: Promise<void> | undefined;
  #shouldRun = false;
  #isKilled = false;
  #downtimeMs = RESTART_DELAY_MS;
  #wake = Promise.withResolvers<void>();

  constructor(options: SupervisedOptions) {
    this.#options = options;
    this.name = options.name;
  }

  /** Starts the process for the first time. */
  start(): void {
    this.#shouldRun = true;
    this.#running ??= this.#run();
  }

  /**
   * Kills the process with SIGKILL, unless it has been killed already.
   *
   * @param downtimeMs time before the restart, in milliseconds
   */
  kill(downtimeMs: number): void {
    if (this.#child === undefined || this.#isKilled) return;
    this.#downtimeMs = downtimeMs;
    this.#isKilled = true;
    this.kills++;
    this.#signal("SIGKILL");
  }

  /** Restarts the process at once, if it is down. */
  startNow(): void {
    if (this.#child === undefined) this.#wake.resolve();
  }

  /** Stops the process, as Ctrl-Z does. */
  pause(): void {
    this.#signal("SIGSTOP");
    this.upSince = undefined;
  }

  /** Sends SIGCONT. */
  resume(): void {
    this.#signal("SIGCONT");
    if (this.#child !== undefined) this.upSince ??= performance.now();
  }

  /** Writes to its standard input. If the process is killed, the rest is lost. */
  async write(text: string): Promise<void> {
    await this.#input?.write(new TextEncoder().encode(text)).catch(() => {});
  }

  /** Ends the process without a restart. */
  async terminate(): Promise<void> {
    this.#shouldRun = false;
    this.#wake.resolve();
    this.#signal("SIGKILL");
    await this.#running;
  }

  #signal(signal: Deno.Signal): void {
    try {
      this.#child?.kill(signal);
    } catch {
      // The process has exited.
    }
  }

  async #run(): Promise<void> {
    while (this.#shouldRun) {
      const [program, ...args] = this.#options.command();
      const child = new Deno.Command(program, {
        args,
        env: { NO_COLOR: "1" },
        stdin: this.#options.readsInput ? "piped" : "null",
        stdout: "piped",
        stderr: "piped",
      }).spawn();
      this.#child = child;
      this.#isKilled = false;
      this.#downtimeMs = RESTART_DELAY_MS;
      this.upSince = performance.now();
      this.#input = this.#options.readsInput ? child.stdin.getWriter() : undefined;
      const output = readLines(child.stdout, (lines) => {
        for (const line of lines) this.#options.onLine?.(line);
      });
      const errors = readLines(child.stderr, (lines) => {
        for (const line of lines) this.logLine(line);
      });
      await child.status;
      this.#child = undefined;
      this.upSince = undefined;
      await Promise.all([output, errors]);
      await this.#input?.abort().catch(() => {});
      this.#input = undefined;
      if (!this.#isKilled && this.#shouldRun) this.exits++;
      if (this.#shouldRun) await this.#waitForRestart();
    }
  }

  async #waitForRestart(): Promise<void> {
    const timer = setTimeout(() => this.#wake.resolve(), this.#downtimeMs);
    await this.#wake.promise;
    clearTimeout(timer);
    if (this.#shouldRun) this.#wake = Promise.withResolvers();
  }

  /** Records a line for the report, unless it is expected. */
  logLine(line: string): void {
    if (line === "" || this.#options.onErrorLine?.(line)) return;
    this.errorLines.push(line);
    if (this.errorLines.length > 2 * MAX_ERROR_LINES) this.errorLines.splice(MAX_ERROR_LINES, 1);
  }
}
