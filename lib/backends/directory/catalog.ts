/**
 * The events of a directory by day and by name.
 *
 * @module
 */
import type { CatalogEntry, EventCatalog } from "../../bus/catalog.ts";
import { BusError } from "../../bus/errors.ts";
import type { BusEvent, EventHead } from "../../bus/event/event.ts";
import { isTurnOver, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { reasonOf } from "../../internal/errors.ts";
import { unlessMissing } from "../../internal/files/paths.ts";
import type { EventFiles } from "./event_files.ts";
import type { EventIndex, Row } from "./index/event_index.ts";
import { parseName } from "./name.ts";

const DAY_LENGTH = "2026-12-07".length;

/** Number of events in one piece of a list. A caller may keep that many entries for long. */
const PIECE = 50;

/** Maximum bytes of a file name. */
const MAX_NAME_BYTES = 255;

/** Asks an index that is up to date. It is `undefined` if the directory is missing. */
export type Ask = <Result>(question: (index: EventIndex | undefined) => Result) => Promise<Result>;

/** Lists and finds the events of one directory. */
export class DirectoryCatalog implements EventCatalog {
  readonly #bus: string;
  readonly #files: EventFiles;
  readonly #ask: Ask;

  /**
   * @param bus the directory of the bus
   * @param files its events
   * @param ask asks its index
   */
  constructor(bus: string, files: EventFiles, ask: Ask) {
    this.#bus = bus;
    this.#files = files;
    this.#ask = ask;
  }

  async days(): Promise<readonly string[]> {
    const index = await this.#ask((index) => index);
    const days: string[] = [];
    for (let row; (row = this.#after(index, `${days.at(-1) ?? ""}${days.length > 0 ? "~" : ""}`, 1)[0]);) {
      days.push(row.key.slice(0, DAY_LENGTH));
      if (isTurnOver()) await yieldToEventLoop();
    }
    return days;
  }

  async *eventsOf(day: string): AsyncIterable<readonly CatalogEntry[]> {
    const index = await this.#ask((index) => index);
    for (let key = day; key.startsWith(day);) {
      // Thousands of callers may have waited for the same update.
      if (isTurnOver()) await yieldToEventLoop();
      const rows = this.#after(index, key, PIECE);
      yield rows.flatMap(({ key, name }) => key.startsWith(day) ? this.#entry(name) ?? [] : []);
      key = rows[PIECE - 1]?.key ?? "";
    }
  }

  // deno-lint-ignore require-await -- so that an error becomes a rejection
  async find(name: string): Promise<CatalogEntry | undefined> {
    return this.#entry(name);
  }

  // deno-lint-ignore require-await -- as above
  async read({ id }: EventHead): Promise<BusEvent | undefined> {
    const event = this.#files.read(id);
    return typeof event === "string" ? undefined : event;
  }

  #after(index: EventIndex | undefined, key: string, limit: number): Row[] {
    const all = Number.MAX_SAFE_INTEGER;
    try {
      return index?.afterKey(key, { filters: [">"], upTo: all, removedAfter: all, limit }) ?? [];
    } catch (error) {
      throw this.#failure(error);
    }
  }

  /** Returns the entry of a file; `undefined` if it is missing or not an event. */
  #entry(name: string): CatalogEntry | undefined {
    const parsed = parseName(name);
    // A client may send a name that is too long for a file.
    if (parsed === undefined || name.length > MAX_NAME_BYTES) return undefined;
    try {
      const { isFile, size } = unlessMissing(() => Deno.lstatSync(`${this.#bus}/events/${name}`)) ?? {};
      return isFile ? { id: name, name, ...parsed, bytes: size ?? 0 } : undefined;
    } catch (error) {
      throw this.#failure(error);
    }
  }

  #failure(error: unknown): BusError {
    return new BusError(`cannot list the events in ${this.#bus}: ${reasonOf(error, this.#bus)}`, { cause: error });
  }
}
