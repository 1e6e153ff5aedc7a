/**
 * Output for people at a terminal: tables, text that is updated in place, and a progress bar.
 *
 * @module
 */
import { sleep } from "../../platform/async/timers.ts";
import { writeAllSync } from "../../platform/encoding/bytes.ts";
import { toPrintable, toSingleLine } from "../../platform/encoding/printable.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import type { Timer } from "../../platform/time/clock.ts";
import { logLine } from "./failure.ts";

/** The columns of a table by their headings. Numbers stand at the right of their column. */
export type Columns = Readonly<Record<string, "text" | "number">>;

/**
 * Formats a table in columns.
 *
 * @param rows one cell for each column; control characters are escaped
 */
export function formatAlignedTable(columns: Columns, rows: readonly (readonly string[])[]): string {
  const lines = [Object.keys(columns), ...rows.map((row) => row.map((cell) => toPrintable(toSingleLine(cell))))];
  const kinds = Object.values(columns);
  const widths = kinds.map((_, column) => lines.reduce((maxWidth, line) => Math.max(maxWidth, line[column].length), 0));
  return lines.map((line) => {
    const cells = line.map((cell, i) => kinds[i] === "number" ? cell.padStart(widths[i]) : cell.padEnd(widths[i]));
    return `${cells.join("  ").trimEnd()}\n`;
  }).join("");
}

/**
 * Formats a table for programs.
 *
 * @param rows the cells; tabs and line breaks are escaped
 */
export function formatTsv(rows: readonly (readonly string[])[]): string {
  return rows.map((row) => `${row.map(toSingleLine).join("\t")}\n`).join("");
}

/** Delay between two drawings of a live text, in milliseconds. */
const REDRAW_INTERVAL_MS = 250;

const POLL_INTERVAL_MS = 1000;

/** Lines of a terminal that does not report its height. */
const DEFAULT_ROWS = 24;

/** Text on the terminal that is drawn again, in its place, when it has changed. */
export class LiveText implements Disposable {
  readonly #render: (lines: number) => string;
  #timer: Timer | undefined;
  /** Number of lines that were drawn last. */
  #drawnLines = 0;

  /** @param text renders the text, given the maximum number of lines */
  constructor(text: (lines: number) => string) {
    this.#render = text;
  }

  /** Records that the text has changed. */
  scheduleRedraw(): void {
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#draw();
    }, this.#drawnLines === 0 ? 0 : REDRAW_INTERVAL_MS);
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
  }

  #draw(): void {
    // The cursor stands on a line of its own.
    const text = this.#render(Math.max(2, (Deno.consoleSize().rows || DEFAULT_ROWS) - 1));
    const cursorUp = this.#drawnLines === 0 ? "" : `\x1b[${this.#drawnLines}F`;
    // With auto-wrap (DECAWM) off, each line takes one row.
    writeAllSync(Deno.stdout, `${cursorUp}\x1b[J\x1b[?7l${text}\x1b[?7h`);
    this.#drawnLines = text.split("\n").length - 1;
  }
}

/**
 * Polls a text and redraws it, until `read` throws. After the first text, it shows a passing fault instead.
 *
 * @throws what `read` throws
 */
export async function watchText(read: () => Promise<string>): Promise<never> {
  let text = "";
  using display = new LiveText((lines) => text.split("\n", lines).join("\n"));
  for (let isFirst = true;; isFirst = false) {
    text = await read().catch((error) => {
      if (isFirst || !(error instanceof BusError && error.retryable)) throw error;
      return `${toPrintable(toSingleLine(error.message))}; trying again\n`;
    });
    display.scheduleRedraw();
    await sleep(POLL_INTERVAL_MS);
  }
}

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
  try {
    writeAllSync(Deno.stderr, text);
  } catch {
    // Standard error is closed.
  }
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

/** Formats a count with its noun, such as `2 events`. */
export function pluralize(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}
