/**
 * Reads the names in `DIR/recent/` soon after each watch event. `Deno.watchFs` may have dropped watch events, and a listing of a large
 * directory takes seconds.
 *
 * @module
 */
import type { Timer } from "../bus/time.ts";
import { RecentNamesReader } from "./recent_names_reader.ts";

/** Delay of the first read after a watch event, and of the reads after that, in milliseconds. */
const FIRST_DELAY_MS = 5;
const PERIOD_MS = 20;

/** Number of reads without a name after which the reads stop until the next watch event. */
const MAX_EMPTY_READS = 10;

/** Callbacks of a {@linkcode RecentNamesPoll}. */
export interface RecentNamesListener {
  /** A publisher has added this name. It may be any text. */
  named(name: string): void;
  /** Names were added, and among them are those of all watch events. */
  matched(): void;
}

/** Polls the recent names of one bus. */
export class RecentNamesPoll {
  readonly #reader: RecentNamesReader;
  readonly #listener: RecentNamesListener;
  /** Names from watch events that no publisher has added. A shell script, for example, adds none. */
  readonly #unmatched = new Set<string>();
  #emptyReads = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  /**
   * @param bus the directory of the bus
   * @param listener receives the names
   */
  constructor(bus: string, listener: RecentNamesListener) {
    this.#reader = new RecentNamesReader(bus);
    this.#listener = listener;
  }

  /** Skips the names that exist already. */
  skip(): void {
    this.#reader.skip();
  }

  /** Records the name in a watch event, and reads the recent names soon. */
  watched(name: string): void {
    this.#unmatched.add(name);
    this.#emptyReads = 0;
    this.#timer ??= setTimeout(() => this.#poll(), FIRST_DELAY_MS);
  }

  /** Forgets the names of the watch events so far. */
  reset(): void {
    this.#unmatched.clear();
  }

  /**
   * Whether publishers have added the names of all watch events since the last {@linkcode reset}. Then they have also added those of
   * dropped ones.
   */
  get isMatched(): boolean {
    return this.#unmatched.size === 0;
  }

  /** Reads what publishers have added. Returns whether there were any names. */
  read(): boolean {
    const names = this.#reader.read();
    for (const name of names) {
      this.#unmatched.delete(name);
      this.#listener.named(name);
    }
    return names.length > 0;
  }

  /** Stops polling, and closes the files. */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    this.#reader[Symbol.dispose]();
  }

  #poll(): void {
    this.#timer = undefined;
    if (this.#isClosed) return;
    if (!this.read()) this.#emptyReads++;
    else if (this.isMatched) this.#listener.matched();
    if (this.#emptyReads < MAX_EMPTY_READS) this.#timer ??= setTimeout(() => this.#poll(), PERIOD_MS);
  }
}
