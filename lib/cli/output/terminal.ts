/**
 * Output for people at a terminal: tables, and text that is updated in place.
 *
 * @module
 */
import { sleep } from "../../platform/async/timers.ts";
import { writeAllSync } from "../../platform/encoding/bytes.ts";
import { toPrintable, toSingleLine } from "../../platform/encoding/printable.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import type { Timer } from "../../platform/time/clock.ts";
import { importModule } from "../modules.ts";

/** Counts the columns of a text, such as 4 for `東京`. The library takes 40 ms to load, and a pipe gets no columns. */
const { measureWidth } = Deno.stdout.isTerminal()
  ? await importModule<typeof import("./string_width.ts")>(new URL("./string_width.ts", import.meta.url))
  : { measureWidth: (text: string) => text.length };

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
  const widths = kinds.map((_, column) => lines.reduce((max, line) => Math.max(max, measureWidth(line[column])), 0));
  return lines.map((line) => {
    const cells = line.map((cell, column) => {
      const padding = " ".repeat(widths[column] - measureWidth(cell));
      return kinds[column] === "number" ? padding + cell : cell + padding;
    });
    return `${cells.join("  ").trimEnd()}\n`;
  }).join("");
}

/** Cuts a line to a number of columns, the last of which is then `…`. It splits no character. */
export function truncateToWidth(line: string, maxWidth: number): string {
  if (measureWidth(line) <= maxWidth) return line;
  let width = 0;
  const characters = Iterator.from(new Intl.Segmenter().segment(line));
  return `${line.slice(0, characters.find(({ segment }) => (width += measureWidth(segment)) >= maxWidth)?.index)}…`;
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
