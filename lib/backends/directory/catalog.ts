/**
 * The events of a directory by day and by name.
 *
 * @module
 */
import type { CatalogEntry } from "../../bus/catalog.ts";
import { BusError } from "../../errors/bus_error.ts";
import { toErrorCode } from "../../errors/error_code.ts";
import type { BusEvent, EventHead } from "../../event/event.ts";
import { unlessMissing } from "../../files/paths.ts";
import { reasonOf } from "../../runtime/errors.ts";
import { TableCatalog } from "../../store/catalog.ts";
import type { Row } from "../../store/event_table.ts";
import type { EventFiles } from "./event_files.ts";
import type { EventIndex } from "./index/event_index.ts";
import { parseName } from "./name.ts";

/** Maximum bytes of a file name. */
const MAX_NAME_BYTES = 255;

/** Runs a query on an up-to-date index. The index is `undefined` if the directory is missing. */
export type Ask = <Result>(question: (index: EventIndex | undefined) => Result) => Promise<Result>;

/** Lists and finds the events of one directory. */
export class DirectoryCatalog extends TableCatalog {
  readonly #bus: string;
  readonly #files: EventFiles;
  readonly #ask: Ask;

  /**
   * @param bus the directory of the bus
   * @param files its events
   * @param ask queries its index
   */
  constructor(bus: string, files: EventFiles, ask: Ask) {
    super();
    this.#bus = bus;
    this.#files = files;
    this.#ask = ask;
  }

  protected open(): Promise<EventIndex | undefined> {
    return this.#ask((index) => index);
  }

  protected toEntry({ id }: Row): CatalogEntry | undefined {
    return this.#entry(id);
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

  /** Returns the entry of a file; `undefined` if it is missing or not an event. */
  #entry(name: string): CatalogEntry | undefined {
    const parsed = parseName(name);
    // A client may send a name that is too long for a file.
    if (parsed === undefined || name.length > MAX_NAME_BYTES) return undefined;
    try {
      const { isFile, size } = unlessMissing(() => Deno.lstatSync(`${this.#bus}/events/${name}`)) ?? {};
      return isFile ? { id: name, name, ...parsed, bytes: size ?? 0 } : undefined;
    } catch (error) {
      throw this.wrapError(error);
    }
  }

  protected wrapError(error: unknown): BusError {
    return new BusError(toErrorCode(error), `cannot list the events in ${this.#bus}: ${reasonOf(error, this.#bus)}`, {
      cause: error,
    });
  }
}
