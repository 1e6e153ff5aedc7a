/**
 * The events of a directory by day and by name.
 *
 * @module
 */
import type { CatalogEntry } from "../../core/bus/catalog.ts";
import type { BusEvent, EventHead } from "../../core/event/event.ts";
import { isExpired } from "../../core/event/headers.ts";
import { type BusError, wrapError } from "../../platform/errors/bus_error.ts";
import { ignoreNotFound } from "../../platform/files/paths.ts";
import { errorReason, tryOrUndefined } from "../../platform/runtime/errors.ts";
import { TableCatalog } from "../store/catalog.ts";
import type { Row } from "../store/event_table.ts";
import type { EventFiles } from "./event_files.ts";
import type { DirectoryFollower } from "./follower.ts";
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
  readonly #follower: DirectoryFollower;

  /** @param follower has that index while it is open */
  constructor(busPath: string, files: EventFiles, queryIndex: QueryIndex, follower: DirectoryFollower) {
    super();
    this.#busPath = busPath;
    this.#files = files;
    this.#queryIndex = queryIndex;
    this.#follower = follower;
  }

  protected open(): Promise<EventIndex | undefined> {
    return this.#queryIndex((index) => index);
  }

  protected toEntry({ id }: Row): CatalogEntry | undefined {
    return this.#statEntry(id);
  }

  async find(name: string): Promise<CatalogEntry | undefined> {
    const entry = this.#statEntry(name);
    if (entry === undefined || isExpired({ ...entry, headers: this.#files.readHeaders(name) })) return undefined;
    await this.#syncUnlessIndexed(name);
    return entry;
  }

  async read({ id }: EventHead): Promise<BusEvent | undefined> {
    const event = this.#files.read(id);
    if (typeof event === "string" || isExpired(event)) return undefined;
    await this.#syncUnlessIndexed(id);
    return event;
  }

  /** A lookup by name bypasses the index, and so may find an event whose publisher has yet to sync it. */
  async #syncUnlessIndexed(name: string): Promise<void> {
    const { index } = this.#follower;
    const isIndexed = tryOrUndefined(() => {
      index?.database.verify();
      return index?.has(name);
    });
    try {
      if (!isIndexed) await this.#files.syncNames();
    } catch (error) {
      throw this.wrapError(error);
    }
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
    return wrapError(error, `cannot list the events in ${this.#busPath}: ${errorReason(error, this.#busPath)}`);
  }
}
