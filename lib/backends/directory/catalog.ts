/**
 * The events of a directory by day and by name. The name of an event's file has its time and topic, so a list needs no
 * payloads.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { BusError } from "../../bus/errors.ts";
import type { BusEvent, EventHead } from "../../bus/event/event.ts";
import type { CatalogEntry, EventCatalog } from "../../bus/catalog.ts";
import { unlessMissing } from "../../internal/files/paths.ts";
import { reasonOf } from "../../internal/errors.ts";
import type { EventFiles } from "./event_files.ts";
import { namesIn } from "./names/listing.ts";
import { type EventName, parseName } from "./names/name.ts";
import { packNames, unpackNames } from "./names/pack.ts";
import { checkPart } from "./layout.ts";

const DAY_LENGTH = "2026-12-07".length;

/** Maximum characters of a file name. */
const MAX_NAME_LENGTH = 255;

/** Number of names that are packed together. */
const PACK = 500;

/** Number of files whose sizes are looked up in one go. A caller may keep that many entries for long. */
const PIECE = 50;

/**
 * Time after a change, in milliseconds, in which another change may leave the directory's modification time the same.
 * Some file systems count in steps of two seconds.
 */
const SETTLED_MS = 2000;

/** All names of events by day, packed. A million of them take 10 to 40 MB. */
type NamesByDay = ReadonlyMap<string, readonly string[]>;

/** A listing, and the last change of the directory before it. */
interface Listing {
  readonly changed: number;
  readonly names: Promise<NamesByDay>;
}

/**
 * Lists and finds the events of one directory.
 *
 * A listing shows the names of all days, and takes seconds for a million events. So the catalog keeps it until the
 * directory changes.
 */
export class DirectoryCatalog implements EventCatalog {
  readonly #bus: string;
  readonly #files: EventFiles;
  #listing: Listing | undefined;
  /** The listing that is being made, and the one after it, for callers that have come since it began. */
  #present: Promise<NamesByDay> | undefined;
  #next: Promise<NamesByDay> | undefined;

  /**
   * @param bus the directory of the bus
   * @param files its events
   */
  constructor(bus: string, files: EventFiles) {
    this.#bus = bus;
    this.#files = files;
  }

  async days(): Promise<readonly string[]> {
    return [...(await this.#names()).keys()].sort();
  }

  async *eventsOf(day: string): AsyncIterable<readonly CatalogEntry[]> {
    for (const pack of (await this.#names()).get(day) ?? []) {
      // Thousands of callers may have waited for the same names.
      if (isTurnOver()) await yieldToEventLoop();
      const names = unpackNames(pack);
      for (let at = 0; at < names.length; at += PIECE) {
        if (isTurnOver()) await yieldToEventLoop();
        yield names.slice(at, at + PIECE).map((name) => this.#entry(name)).filter((entry) => entry !== undefined);
      }
    }
  }

  /**
   * Lists all events, some at a time and in no order. This takes half of the time of a subscription, since it reads no
   * payload.
   *
   * @param isWanted selects events by their names, before their sizes are looked up
   * @throws {BusError} If the directory exists, but cannot be read.
   */
  async *events(isWanted: (name: EventName) => boolean): AsyncIterable<readonly CatalogEntry[]> {
    try {
      for await (const names of namesIn(`${this.#bus}/events`)) {
        yield names.map((name) => this.#entry(name, isWanted)).filter((entry) => entry !== undefined);
      }
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw this.#failure(error);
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

  /** Returns the entry of a file; `undefined` if it is missing, not an event, or not wanted. */
  #entry(name: string, isWanted: (name: EventName) => boolean = () => true): CatalogEntry | undefined {
    const parsed = parseName(name);
    if (parsed === undefined || !isWanted(parsed)) return undefined;
    // A client may send names that are too long for a file, or contain NUL.
    if (name.includes("\0") || name.length > MAX_NAME_LENGTH) return undefined;
    try {
      const { isFile, size } = unlessMissing(() => Deno.lstatSync(`${this.#bus}/events/${name}`)) ?? {};
      return isFile ? { id: name, name, ...parsed, bytes: size ?? 0 } : undefined;
    } catch (error) {
      throw this.#failure(error);
    }
  }

  /** Returns all names, from the last listing if the directory has not changed since. */
  async #names(): Promise<NamesByDay> {
    try {
      const { mtime } = unlessMissing(() => checkPart(this.#bus, "events")) ?? {};
      // No event has been published yet.
      if (mtime === undefined) return new Map();
      const changed = mtime?.getTime() ?? NaN;
      if (this.#listing?.changed === changed) return await this.#listing.names;
      const names = this.#listNext();
      this.#listing = Date.now() - changed > SETTLED_MS ? { changed, names } : undefined;
      return await names;
    } catch (error) {
      this.#listing = undefined;
      throw this.#failure(error);
    }
  }

  /** Lists the names once for all callers that wait, since fifty listings at once would take minutes. */
  #listNext(): Promise<NamesByDay> {
    if (this.#present === undefined) {
      return this.#present = this.#list().finally(() => this.#present = undefined);
    }
    return this.#next ??= this.#present.catch(() => {}).then(() => {
      this.#next = undefined;
      return this.#listNext();
    });
  }

  async #list(): Promise<NamesByDay> {
    const packs = new Map<string, string[]>();
    const begun = new Map<string, string[]>();
    for await (const names of namesIn(`${this.#bus}/events`)) {
      for (const name of names) {
        if (parseName(name) === undefined) continue;
        const day = name.slice(0, DAY_LENGTH);
        const others = begun.get(day);
        if (others === undefined) begun.set(day, [name]);
        else if (others.push(name) === PACK) addPack(packs, day, others.splice(0));
      }
    }
    for (const [day, names] of begun) addPack(packs, day, names);
    return packs;
  }

  #failure(error: unknown): BusError {
    if (error instanceof BusError) return error;
    return new BusError(`cannot list the events in ${this.#bus}: ${reasonOf(error, this.#bus)}`, { cause: error });
  }
}

function addPack(packs: Map<string, string[]>, day: string, names: readonly string[]): void {
  if (names.length === 0) return;
  const others = packs.get(day);
  if (others === undefined) packs.set(day, [packNames(names)]);
  else others.push(packNames(names));
}
