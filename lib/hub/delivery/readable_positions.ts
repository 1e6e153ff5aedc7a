/**
 * Positions for clients that may not read every event. An id can name a topic, so such a client is told the newest
 * event that it may read. It misses nothing if it resumes after that event, since it may not read the later ones.
 *
 * The hub looks up the newest event on the bus when a client first needs a position. From then on each event that the
 * client may read becomes its position. To search the last events when a client asks would take milliseconds, and a
 * thousand clients can ask at the same moment.
 *
 * Clients whose tokens have the same filters share their position, so that an event does not cost work for each of
 * them. Only the position among the events for one client alone is its own.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import type { Bus } from "../../bus/bus.ts";
import type { EventHead, EventKey } from "../../bus/event/event.ts";
import { BusError } from "../../bus/errors.ts";
import { isAfter, type StartPosition } from "../../bus/position/position.ts";
import { type Access, recipientOf } from "../../auth/access.ts";
import { SubscriptionIndex } from "./subscription_index.ts";

/** An event to resume after; `null` for the position before all events; `undefined` if the bus cannot report it. */
export type ResumePosition = EventKey | null | undefined;

/** Number of events after which the hub forgets the position of a client that has not asked again. */
const KEPT_EVENTS = 4096;

/** Number of events between two looks for such positions, and maximum number of positions to forget then. */
const LOOK_EVENTS = 64;

/**
 * How many of the last events to look up. The hub tries one number after another, until the client may read one of the
 * events. If none is found, the hub looks up the last event of each topic: on a bus with a million messages for other
 * clients, that is much less work than to read them all.
 */
const LOOKS = [16, 256, 4096];

/** The newest event that matches some filters of clients. */
interface Known {
  readonly filters: readonly string[];
  /** The name of the client, if the filters are those for its `direct:NAME`. */
  readonly recipient: string | undefined;
  position: ResumePosition;
  /** Number of events that the hub had received with this event; 0 if it was looked up. */
  arrival: number;
  /** Number of events that the hub had received when a client first asked. */
  readonly addedAfter: number;
  /** Number of events that the hub had received when a client last asked. */
  askedAfter: number;
  /** Resolves when the first position has been looked up. */
  beginning: Promise<void> | undefined;
  /** Resolves when the hub has received an event. */
  readonly received: PromiseWithResolvers<void>;
}

/** The newest event that each client may read. */
export class ReadablePositions {
  readonly #bus: Bus;
  readonly #catchUp: () => Promise<void>;
  /** By their filters, in the order in which clients last asked, the earliest first. */
  readonly #known = new Map<string, Known>();
  /** The known positions by the filters that their clients may read. */
  readonly #readers = new SubscriptionIndex<Known>();
  /** Number of events that the hub has received. */
  #events = 0;

  /**
   * @param bus where events are looked up
   * @param catchUp waits until the hub has received every event that the bus holds, or will receive no more
   */
  constructor(bus: Bus, catchUp: () => Promise<void>) {
    this.#bus = bus;
    this.#catchUp = catchUp;
  }

  /** Records an event that the hub has received. */
  note({ id, time, topic }: EventHead): void {
    if (this.#known.size === 0) return;
    const position = { id, time };
    const recipient = recipientOf(topic);
    for (const known of this.#readers.match(topic)) {
      // The filter `>` also matches the `direct:NAME` of other clients.
      if (known.recipient !== recipient) continue;
      known.position = position;
      known.arrival = this.#events + 1;
      known.received.resolve();
    }
    if (++this.#events % LOOK_EVENTS === 0) this.#forgetSome();
  }

  /**
   * Finds the newest event that a client may read.
   *
   * @param access what the client may do
   * @returns a promise if the hub has to look it up on the bus
   */
  of(access: Access): ResumePosition | Promise<ResumePosition> {
    const known = access.direct.length === 0 ? [] : [this.#find(access.direct, access.recipient)];
    if (access.common.length > 0 || known.length === 0) known.push(this.#find(access.common, undefined));
    const newest = () => newestOf(known);
    const beginnings = known.flatMap(({ beginning }) => beginning ?? []);
    return beginnings.length === 0 ? newest() : Promise.all(beginnings).then(newest);
  }

  #find(filters: readonly string[], recipient: string | undefined): Known {
    const key = JSON.stringify([recipient, filters]);
    const known = this.#known.get(key) ?? this.#add(filters, recipient);
    known.askedAfter = this.#events;
    this.#known.delete(key);
    this.#known.set(key, known);
    return known;
  }

  #add(filters: readonly string[], recipient: string | undefined): Known {
    const received = Promise.withResolvers<void>();
    const known: Known = {
      filters,
      recipient,
      position: undefined,
      arrival: 0,
      addedAfter: this.#events,
      askedAfter: 0,
      beginning: undefined,
      received,
    };
    for (const filter of filters) this.#readers.add(filter, known);
    known.beginning = this.#begin(known);
    return known;
  }

  /** Forgets the positions of clients that have not asked again: a new search is cheaper than updating them. */
  #forgetSome(): void {
    let looks = 0;
    for (const [key, known] of this.#known) {
      if (this.#events - known.askedAfter < KEPT_EVENTS || ++looks > LOOK_EVENTS) return;
      if (known.beginning !== undefined) continue;
      this.#known.delete(key);
      for (const filter of known.filters) this.#readers.delete(filter, known);
    }
  }

  async #begin(known: Known): Promise<void> {
    let found: ResumePosition;
    try {
      found = await this.#lookUp(known);
    } catch (error) {
      if (!(error instanceof BusError)) throw error;
      found = undefined;
    }
    // The event found may be one that the hub has yet to receive and to deliver.
    if (found) await Promise.race([this.#catchUp(), known.received.promise]);
    known.position ??= found;
    known.beginning = undefined;
  }

  /** Finds the newest event on the bus. */
  async #lookUp(known: Known): Promise<ResumePosition> {
    for (const last of LOOKS) {
      const { newest, count } = await this.#newestStored(known, { last });
      if (newest !== null || count < last) return newest;
    }
    return (await this.#newestStored(known, "latest")).newest;
  }

  /** Finds the newest event among some stored ones that match, and how many there are. */
  async #newestStored(known: Known, from: StartPosition): Promise<{ newest: ResumePosition; count: number }> {
    const subscription = this.#bus.subscribe(known.filters, {
      from,
      until: "now",
      // An event that cannot be read has no position.
      onGap: () => {},
      onUnreadable: () => {},
    });
    try {
      await subscription.ready;
      let newest: EventKey | null = null;
      for (let count = 0;; count++) {
        // If the bus is in another process, it is not known whether there are more events.
        if (subscription.caughtUp === undefined) return { newest: undefined, count };
        const { value, done } = await subscription.next();
        if (done) return { newest, count };
        if (recipientOf(value.topic) === known.recipient) newest = { id: value.id, time: value.time };
        if (isTurnOver()) await yieldToEventLoop();
      }
    } finally {
      // Node 22 does not support `await using`.
      await subscription.return();
    }
  }
}

/** The clocks of publishers may differ. So dates decide only if the hub has not seen the order of the events. */
function newestOf(known: readonly Known[]): ResumePosition {
  const last = known.find(({ arrival }) => known.every((other) => arrival >= (other.arrival || other.addedAfter + 1)));
  if (last !== undefined) return last.position;
  const positions = known.map(({ position }) => position);
  const events = positions.flatMap((position) => position ?? []);
  if (events.length === 0) return positions.includes(undefined) ? undefined : null;
  return events.reduce((newest, event) => isAfter(event, newest) ? event : newest);
}
