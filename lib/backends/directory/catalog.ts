/**
 * The events of a directory by day and by name.
 *
 * @module
 */
import type { CatalogEntry } from "../../bus/catalog.ts";
import { BusError } from "../../errors/bus_error.ts";
import { toErrorCode } from "../../errors/error_code.ts";
import type { BusEvent, EventHead } from "../../event/event.ts";
import { ignoreNotFound } from "../../files/paths.ts";
import { errorReason } from "../../runtime/errors.ts";
import { TableCatalog } from "../../store/catalog.ts";
import type { Row } from "../../store/event_table.ts";
import type { EventFiles } from "./event_files.ts";
import type { EventIndex } from "./index/event_index.ts";
import { parseName } from "./name.ts";

/** Maximum bytes of a file name. */
const MAX_NAME_BYTES = 255;

/** Runs a query on an up-to-date index. The index is `undefined` if the directory is missing. */
export type QueryIndex = <Result>(query: (index: EventIndex | undefined) => Result) => Promise<Result>;

/** Lists and finds the events of one directory. */
export class DirectoryCatalog extends TableCatalog {
  readonly #busPath: string;
  readonly #files: EventFiles;
  readonly #queryIndex: QueryIndex;

  /**
   * @param busPath the directory of the bus
   * @param files its events
   * @param queryIndex queries its index
   */
  constructor(busPath: string, files: EventFiles, queryIndex: QueryIndex) {
    super();
    this.#busPath = busPath;
    this.#files = files;
    this.#queryIndex = queryIndex;
  }

  protected open(): Promise<EventIndex | undefined> {
    return this.#queryIndex((index) => index);
  }

  protected toEntry({ id }: Row): CatalogEntry | undefined {
    return this.#statEntry(id);
  }

  // deno-lint-ignore require-await -- so that an error becomes a rejection
  async find(name: string): Promise<CatalogEntry | undefined> {
    return this.#statEntry(name);
  }

  // deno-lint-ignore require-await -- as above
  async read({ id }: EventHead): Promise<BusEvent | undefined> {
    const event = this.#files.read(id);
    return typeof event === "string" ? undefined : event;
  }

  /** Returns the entry of a file; `undefined` if it is missing or not an event. */
  #statEntry(name: string): CatalogEntry | undefined {
    const parsed = parseName(name);
    // A client may send a name that is too long for a file.
    if (parsed === undefined || name.length > MAX_NAME_BYTES) return undefined;
    try {
      const { isFile, size } = ignoreNotFound(() => Deno.lstatSync(`${this.#busPath}/events/${name}`)) ?? {};
      return isFile ? { id: name, name, ...parsed, bytes: size ?? 0 } : undefined;
    } catch (error) {
      throw this.wrapError(error);
    }
  }

  protected wrapError(error: unknown): BusError {
    return new BusError(
      toErrorCode(error),
      `cannot list the events in ${this.#busPath}: ${errorReason(error, this.#busPath)}`,
      {
        cause: error,
      },
    );
  }
}
