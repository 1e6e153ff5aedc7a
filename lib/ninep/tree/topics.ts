/**
 * The directory `topics`: a file for each topic, with the payload of its last event. A fid refers to the topic until
 * it is opened, and then to the event that was the last at that time.
 *
 * @module
 */
import type { Bus, Subscription } from "../../bus/bus.ts";
import type { CatalogEntry, EventCatalog } from "../../bus/catalog.ts";
import { type BusEvent, type EventHead, isNewer } from "../../event/event.ts";
import { encodeTopic } from "../../event/topic.ts";
import type { Timer } from "../../time/clock.ts";
import { refusal } from "../protocol/error.ts";
import type { Stat } from "../protocol/message.ts";
import { eventFile, eventStat } from "./event_file.ts";
import type { Directory } from "./file.ts";
import type { SubscribedCatalog } from "./subscribed_catalog.ts";

/**
 * Returns the directory.
 *
 * @param latest the last event of each topic
 * @param catalog reads their payloads
 * @param stat the attributes of the directory
 */
export function topicsDirectory(latest: LatestEvents, catalog: EventCatalog, stat: Stat): Directory {
  const lastOf = async (name: string) => {
    const entry = (await latest.get()).get(name);
    if (entry === undefined) throw refusal("missing");
    return eventFile(catalog, entry);
  };
  return {
    stat,
    entries: {
      async get(name) {
        return {
          stat: (await lastOf(name)).stat,
          latestStat: async () => (await lastOf(name)).stat,
          open: async (how) => await (await lastOf(name)).open(how),
        };
      },
      async *list() {
        for (const entry of (await latest.get()).values()) yield [eventStat(entry)];
      },
    },
  };
}

/**
 * Lifetime of the cache, in milliseconds. Until then, topics whose events were all removed are still
 * listed.
 */
const KEEP_MS = 60_000;

/** An event, or the attributes that a directory shows of it. */
type Shown = EventHead & { readonly bytes: number };

/**
 * The last event of each topic, for the directory `topics`.
 *
 * To find these events may take a listing of the bus, and `ls -l` asks for one file after another. So this module keeps
 * the events for a while, and updates them.
 */
export class LatestEvents {
  readonly #bus: Bus;
  readonly #stored: SubscribedCatalog;
  readonly #entries = new Map<string, CatalogEntry>();
  #found: Promise<void> | undefined;
  #live: Subscription | undefined;
  #timer: Timer | undefined;

  /**
   * @param bus the bus
   * @param stored its stored events
   */
  constructor(bus: Bus, stored: SubscribedCatalog) {
    this.#bus = bus;
    this.#stored = stored;
  }

  /**
   * Returns the last event of each topic, by the name of its file.
   *
   * @throws {BusError} If the bus fails.
   */
  async get(): Promise<ReadonlyMap<string, CatalogEntry>> {
    await (this.#found ??= this.#find());
    return this.#entries;
  }

  /** Records an event that a client has just published, which it may read at once. */
  published(event: Shown): void {
    if (this.#found !== undefined) this.#note(event);
  }

  /** Invalidates the cache, and cancels its subscription. */
  forget(): void {
    clearTimeout(this.#timer);
    this.#live?.return();
    this.#live = this.#found = undefined;
  }

  async #find(): Promise<void> {
    this.#entries.clear();
    let live: Subscription | undefined;
    try {
      live = this.#live = this.#bus.subscribe(">", { onGap() {}, onUnreadable() {} });
      await live.ready;
      this.#follow(live);
      for await (const event of this.#stored.events({ from: "latest", until: "now" })) this.#noteEvent(event);
      if (live === this.#live) this.#timer = setTimeout(() => this.forget(), KEEP_MS);
    } catch (error) {
      if (live === this.#live) this.forget();
      throw error;
    }
  }

  async #follow(live: Subscription): Promise<void> {
    try {
      for await (const event of live) if (live === this.#live) this.#noteEvent(event);
    } catch {
      // The next lookup reloads the cache, or reports the failure.
    }
    if (live === this.#live) this.forget();
  }

  #noteEvent({ id, time, topic, payload }: BusEvent): void {
    this.#note({ id, time, topic, bytes: payload.length });
  }

  #note(event: Shown): void {
    const name = fileNameOf(event.topic);
    const last = this.#entries.get(name);
    if (last === undefined || isNewer(event, last)) this.#entries.set(name, { ...event, name });
  }
}

/** Returns the name of a topic's file. Scripts can write a topic that no file can have as its name. */
function fileNameOf(topic: string): string {
  return /^\.{0,2}$/.test(topic) ? `%${topic.replaceAll(".", "2E")}` : encodeTopic(topic);
}
