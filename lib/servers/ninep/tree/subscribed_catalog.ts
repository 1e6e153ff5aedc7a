/**
 * The stored events of any bus, by day and by name. Each request is a subscription that ends with the stored events.
 *
 * @module
 */
import type { RawBus, RawSubscribeOptions } from "../../../core/bus/bus.ts";
import type { CatalogEntry, EventCatalog } from "../../../core/bus/catalog.ts";
import { trySubscribe } from "../../../core/bus/subscription/probe.ts";
import type { EventHead, RawEvent } from "../../../core/event/event.ts";
import { encodeTopic } from "../../../core/event/topic.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import { formatTime, systemClock } from "../../../platform/time/clock.ts";
import { normalizeTime } from "../../../platform/time/parse.ts";
import { DAY_MS } from "../../../platform/time/zone.ts";

const DAY_LENGTH = "2026-12-07".length;
const SECOND_LENGTH = "2026-12-07T12:34:56".length;

/** Lists and finds events by subscribing. A bus that keeps no events has an empty catalog. */
export class SubscribedCatalog implements EventCatalog {
  readonly #bus: RawBus;

  constructor(bus: RawBus) {
    this.#bus = bus;
  }

  async days(): Promise<readonly string[]> {
    const days: string[] = [];
    for (let since = "1970-01-01T00:00:00Z";;) {
      const first = await this.#findFirstEvent(since, ({ time }) => time >= since);
      if (first === undefined) return days;
      days.push(first.time.slice(0, DAY_LENGTH));
      since = getStartOfNextDay(first.time);
    }
  }

  async *listEvents(day: string): AsyncIterable<readonly CatalogEntry[]> {
    const before = getStartOfNextDay(day);
    const until = before <= formatTime(systemClock()) ? { before } : "now";
    for await (const event of this.replayEvents({ from: { since: `${day}T00:00:00Z` }, until })) {
      if (event.time.startsWith(day)) yield [toCatalogEntry(event)];
    }
  }

  async find(name: string): Promise<CatalogEntry | undefined> {
    const time = normalizeTime(name.slice(0, Math.max(0, name.indexOf("_"))));
    if (time === undefined) return undefined;
    const event = await this.#findFirstEvent(time, (event) => event.time > time || toFileName(event) === name);
    return event?.time === time ? toCatalogEntry(event) : undefined;
  }

  async read({ id, time, topic }: EventHead): Promise<RawEvent | undefined> {
    const event = await this.#findFirstEvent(time, (event) => event.time > time || event.id === id, topic);
    return event?.id === id ? event : undefined;
  }

  /** Reads an event that is probably still the last one of its topic. That needs no search by time. */
  async readLatest(head: EventHead): Promise<RawEvent | undefined> {
    for await (const event of this.replayEvents({ from: "latest", until: "now" }, head.topic)) {
      if (event.id === head.id) return event;
    }
    return await this.read(head);
  }

  /** Returns the first event since a time that fulfils a condition. */
  async #findFirstEvent(
    since: string,
    predicate: (event: RawEvent) => boolean,
    filter?: string,
  ): Promise<RawEvent | undefined> {
    for await (const event of this.replayEvents({ from: { since }, until: "now" }, filter)) {
      if (predicate(event)) return event;
    }
  }

  /** Subscribes to stored events. Leaves out those that cannot be read. */
  async *replayEvents(
    options: Pick<RawSubscribeOptions, "from" | "until">,
    filter = ">",
  ): AsyncGenerator<RawEvent, undefined> {
    try {
      yield* this.#bus.subscribe(filter, { ...options, onGap() {}, onUnreadable() {} });
    } catch (error) {
      if (!(error instanceof BusError)) throw error;
      const { refusal, position } = await trySubscribe(this.#bus, ">", { resumable: true });
      if (refusal !== undefined || position !== undefined) throw refusal ?? error;
    }
  }
}

function toCatalogEntry(event: RawEvent): CatalogEntry {
  const { id, time, topic, payload } = event;
  return { id, time, topic, name: toFileName(event), bytes: payload.length };
}

/**
 * Returns the id of an event if it begins with the time, as that of a directory does. Other ids need the time and topic
 * before them.
 */
function toFileName({ id, time, topic }: RawEvent): string {
  if (id.startsWith(time.slice(0, SECOND_LENGTH)) && id.includes("_") && !id.includes("/")) return id;
  return `${time}_${encodeTopic(topic)}_${encodeTopic(id)}`;
}

function getStartOfNextDay(time: string): string {
  return formatTime(BigInt(Date.parse(time.slice(0, DAY_LENGTH)) + DAY_MS) * 1_000_000n);
}
