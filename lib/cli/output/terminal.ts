/**
 * Output for people at a terminal: tables, text that is updated in place, and a progress bar.
 *
 * @module
 */
import { sleep } from "../../async/timers.ts";
import { writeAllSync } from "../../encoding/bytes.ts";
import { inOneLine, printable } from "../../encoding/printable.ts";
import type { Timer } from "../../time/clock.ts";
import { logLine } from "./failure.ts";

/** The columns of a table by their headings. Numbers stand at the right of their column. */
export type Columns = Readonly<Record<string, "text" | "number">>;

/**
 * Formats a table in columns.
 *
 * @param columns the columns
 * @param rows cells, one for each column; control characters are escaped
 */
export function tableInColumns(columns: Columns, rows: readonly (readonly string[])[]): string {
  const lines = [Object.keys(columns), ...rows.map((row) => row.map((cell) => printable(inOneLine(cell))))];
  const kinds = Object.values(columns);
  const widths = kinds.map((_, column) => lines.reduce((most, line) => Math.max(most, line[column].length), 0));
  return lines.map((line) => {
    const cells = line.map((cell, i) => kinds[i] === "number" ? cell.padStart(widths[i]) : cell.padEnd(widths[i]));
    return `${cells.join("  ").trimEnd()}\n`;
  }).join("");
}

/**
 * Formats a table for programs.
 *
 * @param rows cells; tabs and line breaks are escaped
 */
export function tableWithTabs(rows: readonly (readonly string[])[]): string {
  return rows.map((row) => `${row.map(inOneLine).join("\t")}\n`).join("");
}

/** Delay between two drawings of a live text, in milliseconds. */
const DRAW_MS = 250;

const LOOK_MS = 1000;

/** Lines of a terminal that does not report its height. */
const LINES = 24;

/** Text on the terminal that is drawn again, in its place, when it has changed. */
export class LiveText implements Disposable {
  readonly #text: (lines: number) => string;
  #timer: Timer | undefined;
  /** Number of lines that were drawn last. */
  #lines = 0;

  /** @param text returns the text; its argument is the maximum number of lines */
  constructor(text: (lines: number) => string) {
    this.#text = text;
  }

  /** Records that the text has changed. */
  changed(): void {
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#draw();
    }, this.#lines === 0 ? 0 : DRAW_MS);
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
  }

  #draw(): void {
    // The cursor stands on a line of its own.
    const text = this.#text(Math.max(2, (Deno.consoleSize().rows || LINES) - 1));
    const up = this.#lines === 0 ? "" : `\x1b[${this.#lines}F`;
    // With auto-wrap (DECAWM) off, each line takes one row.
    writeAllSync(Deno.stdout, `${up}\x1b[J\x1b[?7l${text}\x1b[?7h`);
    this.#lines = text.split("\n").length - 1;
  }
}

/**
 * Polls a text and redraws it, until `read` throws.
 *
 * @param read returns the text
 * @throws what `read` throws
 */
export async function watchText(read: () => Promise<string>): Promise<never> {
  let text = "";
  using shown = new LiveText((lines) => text.split("\n", lines).join("\n"));
  for (;;) {
    text = await read();
    shown.changed();
    await sleep(LOOK_MS);
  }
}

/** Delay before the bar appears, and between two updates, in milliseconds. */
const SILENCE_MS = 1000;
const PROGRESS_MS = 100;

/** Width of the bar, in characters. */
const WIDTH = 30;

/** Clears the line of the cursor. */
const CLEAR = "\r\x1b[K";

/** A line with the progress on standard error, if that is a terminal. Disposing of the bar removes the line. */
export class ProgressBar implements Disposable {
  readonly #isSeen = Deno.stderr.isTerminal();
  #next = performance.now() + SILENCE_MS;
  #isDrawn = false;

  /**
   * Shows the progress.
   *
   * @param doing the work, such as `reading`
   * @param done how many are done
   * @param total how many there are, if that is known
   */
  show(doing: string, done: number, total: number | undefined): void {
    if (!this.#isSeen || performance.now() < this.#next) return;
    this.#next = performance.now() + PROGRESS_MS;
    this.#isDrawn = true;
    const count = done.toLocaleString("en");
    if (total === undefined) return write(`${CLEAR}${doing} ${count}`);
    const share = total === 0 ? 1 : Math.min(1, done / total);
    const bar = "#".repeat(Math.round(share * WIDTH)).padEnd(WIDTH, ".");
    write(`${CLEAR}${doing} [${bar}] ${Math.floor(share * 100)}% ${count} of ${total.toLocaleString("en")}`);
  }

  [Symbol.dispose](): void {
    if (this.#isDrawn) write(CLEAR);
    this.#isDrawn = false;
  }
}

function write(text: string): void {
  try {
    writeAllSync(Deno.stderr, text);
  } catch {
    // Standard error is closed.
  }
}

/** Time after which a user wonders why nothing happens, in milliseconds. */
const PATIENCE_MS = 300;

/** One message on standard error, for a user who reads the output on a terminal. A script gets none. */
export class TerminalNote {
  readonly #who: string;
  #isDue = Deno.stdout.isTerminal() && Deno.stderr.isTerminal();

  /** @param who the program and subcommand */
  constructor(who: string) {
    this.#who = who;
  }

  /** Writes a message, unless this instance has written one. */
  now(message: string): void {
    if (this.#isDue) logLine(this.#who, message);
    this.#isDue = false;
  }

  /** Writes a message after a moment, unless the caller has disposed the result by then. */
  soon(message: string): Disposable | undefined {
    if (!this.#isDue) return undefined;
    const timer = setTimeout(() => this.now(message), PATIENCE_MS);
    return { [Symbol.dispose]: () => clearTimeout(timer) };
  }
}
