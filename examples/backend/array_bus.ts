/**
 * A backend that keeps its events in an array, where yours has a database.
 *
 * A backend is a `RawBus`, which has topics and bytes in place of names and values. `AbstractBus` implements cursors and
 * requests. `LogSubscriptions` implements filters, and the change from replay to live events.
 *
 * An offset is a point between two events, of a type that you choose. Subscribers keep it as text, the position. Here,
 * an offset is the number of events before it, and the id of an event is the offset after it. A backend that stores no
 * events has no offsets and no `Log`: its `subscribeTo` returns a `RawSubscription` of its own.
 *
 * @module
 */
import { BusError, GapError, type Published } from "@ollie/ollie";
import { AbstractBus, checkCapabilities, checkPublish, NO_CAPABILITIES } from "@ollie/ollie/unstable/backend";
import { createIncreasingClock, formatTime, systemClock } from "@ollie/ollie/unstable/backend";
import { LogSubscriptions, markPublic, RawEvent, Tails } from "@ollie/ollie/unstable/backend";
import type { LogQuery, TailedLog, TailListener } from "@ollie/ollie/unstable/backend";
import type { RawPublishOptions, RawSubscribeOptions } from "@ollie/ollie/unstable/backend";

/** The database. Several buses may have it open. */
export class ArrayStore {
  readonly identity = crypto.randomUUID().replaceAll("-", "");
  readonly clock = createIncreasingClock(systemClock);
  readonly events: RawEvent[] = [];
  readonly byKey = new Map<string, Published>();
  readonly listeners = new Set<TailListener<number>>();
  /** The tombstone of the last removed event. */
  removed = { id: "0", time: "" };

  get start(): number {
    return Number(this.removed.id);
  }

  get head(): number {
    return this.start + this.events.length;
  }

  read(after: number, end: number): RawEvent[] {
    return this.events.slice(Math.max(0, after - this.start), Math.max(0, end - this.start));
  }

  /** Removes the oldest events. */
  prune(count: number): void {
    const { id, time } = this.events.splice(0, count).at(-1) ?? this.removed;
    this.removed = { id, time };
  }
}

/** A bus on an {@linkcode ArrayStore}. */
export class ArrayBus extends AbstractBus {
  readonly #store: ArrayStore;
  readonly #subscriptions = new LogSubscriptions();
  readonly #tails = new Tails<number>((listener, signal) => this.#followLog(listener, signal));

  constructor(store: ArrayStore) {
    super();
    this.#store = store;
  }

  /** The optional features. `checkCapabilities` refuses the options of the others. */
  override get capabilities() {
    return { ...NO_CAPABILITIES, replay: true, headers: true, publishedBy: true, deduplication: true };
  }

  /** Returns 32 hexadecimal digits, which must be stored with the events. */
  identity() {
    return Promise.resolve(this.#store.identity);
  }

  /** Validates an event, stores it, and returns its id. Events must keep the order of the calls. */
  // deno-lint-ignore require-await -- an invalid event must reject, and not throw
  async publish(topic: string, payload: Uint8Array | string, options?: RawPublishOptions): Promise<Published> {
    const [bytes, checked] = checkPublish(topic, payload, options);
    checkCapabilities(topic, checked, this.capabilities);
    const { key, headers, via, time: originalTime } = checked;
    const { events, byKey, listeners, head, clock } = this.#store;
    const published = { id: String(head + 1), time: formatTime(clock()) };
    if (key !== undefined) {
      const scopedKey = `${topic} ${key}`;
      const first = byKey.get(scopedKey);
      if (first !== undefined) return { ...first, duplicate: true };
      byKey.set(scopedKey, published);
    }
    const event = new RawEvent({ ...published, topic, payload: bytes, headers, via, originalTime });
    events.push(event);
    for (const listener of listeners) listener.append(toPage([event], head + 1));
    return published;
  }

  protected subscribeTo(filters: readonly string[], options: RawSubscribeOptions) {
    return this.#subscriptions.add({ filters, options, open: (query) => this.#openLog(query) });
  }

  protected closeBackend() {
    this.#subscriptions.cancelAll();
    return Promise.resolve();
  }

  /** Reports the end of the log, then each new event of any publisher, until the signal aborts. */
  async #followLog(listener: TailListener<number>, signal: AbortSignal) {
    listener.start(this.#store.head);
    this.#store.listeners.add(listener);
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
    this.#store.listeners.delete(listener);
  }

  /** Returns the `Log`, which finds where a subscription begins, and reads a range of events. */
  #openLog(query: LogQuery): TailedLog<number> {
    const store = this.#store;
    return {
      name: "array:",
      tails: this.#tails,
      compare: (a, b) => a - b,
      format: String,
      head: () => Promise.resolve(store.head),
      locate: (head) => Promise.resolve(locate(store, query, head)),
      async *scan(after, end) {
        while (after < end) {
          if (after < store.start) {
            // Report removed events, so that no subscriber loses them silently.
            const gap = new GapError("array:", { after: undefined, until: store.removed });
            after = store.start;
            yield { entries: [{ offset: after, content: gap }], reached: after };
          } else {
            const reached = Math.min(after + 100, end);
            yield toPage(store.read(after, reached), reached);
            after = reached;
          }
        }
      },
    };
  }
}

function toPage(events: RawEvent[], reached: number) {
  return { entries: events.map((content) => ({ offset: Number(content.id), content })), reached };
}

/** Finds the offset after which a subscription begins. */
function locate(store: ArrayStore, { from, matches, before }: LogQuery, head: number) {
  if (from === "now") return { after: head };
  if (from === "start") return { after: store.start };
  if (from === "retained") {
    // A server sends a message to its clients only if `markPublic` has marked it. Mark only a message that names no
    // path, address or secret. The server logs any other message, and sends a general sentence for its code.
    throw new BusError(
      "unsupported",
      markPublic('cannot subscribe: the bus has no retained events; use from: "latest"'),
    );
  }
  if (from !== "latest" && "after" in from) {
    if (/^\d+$/.test(from.after) && Number(from.after) <= store.head) return { after: Number(from.after) };
    throw new BusError(
      "invalid",
      markPublic(`cannot resume: the bus has no position ${from.after}; use from: "start"`),
    );
  }
  const events = store.read(0, head).filter(({ topic, time }) => matches(topic) && (!before || time < before));
  if (from === "latest") {
    // These events are not a range of the log, so a subscriber cannot resume between them.
    const latest = new Map(events.map((event) => [event.topic, event]));
    const entries = events.filter((event) => latest.get(event.topic) === event)
      .map((content) => ({ offset: undefined, content }));
    return { after: head, snapshot: { pages: [{ entries, reached: head }] } };
  }
  const end = "last" in from ? Number(from.before ?? Infinity) : Infinity;
  const first = "since" in from
    ? events.find(({ time }) => time >= from.since)
    : events.at(Math.max(0, events.filter(({ id }) => Number(id) < end).length - from.last));
  return { after: first === undefined ? head : Number(first.id) - 1 };
}
