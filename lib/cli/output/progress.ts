/**
 * Notes on standard error for a user who waits at a terminal: a progress bar, and a hint.
 *
 * @module
 */
import { writeAllSync } from "../../platform/encoding/bytes.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { logLine } from "./failure.ts";

/** Delay before the bar appears, and between two updates, in milliseconds. */
const PROGRESS_DELAY_MS = 1000;
const PROGRESS_INTERVAL_MS = 100;

/** Width of the bar, in characters. */
const BAR_WIDTH = 30;

/** Clears the line of the cursor. */
const CLEAR_LINE = "\r\x1b[K";

/** A line with the progress on standard error, if that is a terminal. Disposing of the bar removes it for good. */
export class ProgressBar implements Disposable {
  readonly #isTerminal = Deno.stderr.isTerminal();
  #nextDrawAt = performance.now() + PROGRESS_DELAY_MS;
  #isDrawn = false;

  /**
   * Shows the progress of an activity.
   *
   * @param activity the name of the activity, such as `reading`
   * @param done number of items done
   * @param total total number of items, if known
   */
  show(activity: string, done: number, total: number | undefined): void {
    if (!this.#isTerminal || performance.now() < this.#nextDrawAt) return;
    this.#nextDrawAt = performance.now() + PROGRESS_INTERVAL_MS;
    this.#isDrawn = true;
    const count = done.toLocaleString("en");
    if (total === undefined) return writeStderr(`${CLEAR_LINE}${activity} ${count}`);
    const fraction = total === 0 ? 1 : Math.min(1, done / total);
    const bar = "#".repeat(Math.round(fraction * BAR_WIDTH)).padEnd(BAR_WIDTH, ".");
    writeStderr(
      `${CLEAR_LINE}${activity} [${bar}] ${Math.floor(fraction * 100)}% ${count} of ${total.toLocaleString("en")}`,
    );
  }

  /** Returns the options with which a bus shows its progress here, and writes its warnings in place of the bar. */
  toBusOptions(commandName: string): { onProgress: ProgressBar["show"]; log(message: string): void } {
    return {
      onProgress: this.show.bind(this),
      log: (message) => {
        this.#clear();
        logLine(commandName, message, { level: "warning" });
      },
    };
  }

  [Symbol.dispose](): void {
    this.#nextDrawAt = Infinity;
    this.#clear();
  }

  #clear(): void {
    if (this.#isDrawn) writeStderr(CLEAR_LINE);
    this.#isDrawn = false;
  }
}

function writeStderr(text: string): void {
  // Standard error may be closed.
  tryOrUndefined(() => writeAllSync(Deno.stderr, text));
}

/** Time after which a user wonders why nothing happens, in milliseconds. */
const HINT_DELAY_MS = 300;

/** One message on standard error, for a user who reads the output on a terminal. A script gets none. */
export class TerminalHint {
  readonly #commandName: string;
  #shouldShow = Deno.stdout.isTerminal() && Deno.stderr.isTerminal();

  constructor(commandName: string) {
    this.#commandName = commandName;
  }

  /** Writes a message, unless this instance has written one. */
  show(message: string): void {
    if (this.#shouldShow) logLine(this.#commandName, message);
    this.#shouldShow = false;
  }

  /** Writes a message after a moment, unless the caller has disposed the result by then. */
  showAfterDelay(message: string): Disposable | undefined {
    if (!this.#shouldShow) return undefined;
    const timer = setTimeout(() => this.show(message), HINT_DELAY_MS);
    return { [Symbol.dispose]: () => clearTimeout(timer) };
  }
}
