/**
 * The retained events of a bus on NATS. A stream cannot be searched by a header, and its limits spare no message. So a
 * separate stream has a copy of the last retained event of each subject. Several buses may share a stream, so the topic
 * of a copy begins with the prefix of its bus.
 *
 * The copies of several publishers can arrive in any order. So a copy names its event, and replaces only an earlier one.
 *
 * @module
 */
import { SingleFlight } from "../../async/single_flight.ts";
import type { Published, PublishOptions } from "../../bus/bus.ts";
import type { QueueOptions } from "../../bus/publish/in_order.ts";
import type { LogQuery } from "../../bus/subscription/log.ts";
import type { Page } from "../../bus/subscription/page.ts";
import { BusError } from "../../errors/bus_error.ts";
import { toErrorCode } from "../../errors/error_code.ts";
import { BusEvent } from "../../event/event.ts";
import { isRetained } from "../../event/retained.ts";
import { PUBLISH_TIMEOUT_MS } from "../../network/answer_timeout.ts";
import { messageOf } from "../../runtime/errors.ts";
import { millisecondsOf, timeAt } from "../../time/clock.ts";
import { formatEventId, isEventId, parseEventId } from "./event_id.ts";
import { EXPECTED, headersOfStored, ORIGINAL, valueOf } from "./headers.ts";
import type { NatsPublisher } from "./publisher.ts";
import { findLatest } from "./stream/latest.ts";
import { StreamReplay } from "./stream/replay.ts";
import { type OpenSideStream, SideStream } from "./stream/side_stream.ts";
import type { Stream } from "./stream/stream.ts";
import { subjectOf, topicOfSubject } from "./subject.ts";

/** Assumed maximum time from a retained event to its copy, in milliseconds. */
const COPY_MS = 5000;

/** A retained event that the stream of the bus has stored. */
interface Original extends Published {
  readonly payload: Uint8Array;
  readonly options: PublishOptions;
}

/** Publishes the events of one bus, and keeps the retained ones. */
export class NatsRetainedEvents {
  readonly #bus: Stream;
  readonly #publisher: NatsPublisher;
  readonly #side: SideStream;
  /** Resolves when the retained events so far have their copies. */
  #copied: Promise<unknown> = Promise.resolve();
  /** The subjects whose copies are being stored. Of a subject's queued events, only the last needs a copy. */
  readonly #storing = new Map<string, { readonly turns: SingleFlight; last: Original; callers: number }>();

  /**
   * @param bus the stream of the bus
   * @param publisher the publisher of this stream
   */
  constructor(bus: Stream, publisher: NatsPublisher) {
    this.#bus = bus;
    this.#publisher = publisher;
    this.#side = new SideStream(bus, "retained");
  }

  /** Does what {@linkcode NatsPublisher.publish} does. If the event is retained, it then stores the copy. */
  publish(subject: string, payload: Uint8Array, options: QueueOptions = {}): Promise<Published> {
    const publishing = this.#publisher.publish(subject, payload, options);
    if (!isRetained(options.headers)) return publishing;
    const copying = this.#copy(publishing, subject, payload, options);
    this.#copied = Promise.allSettled([this.#copied, copying]).then(() => {});
    return copying;
  }

  async #copy(publishing: Promise<Published>, subject: string, payload: Uint8Array, options: PublishOptions) {
    const opening = this.#side.open(true);
    await Promise.allSettled([publishing, opening]);
    const published = await publishing;
    const copy = this.#toCopySubject(topicOfSubject(this.#bus.prefix, subject));
    try {
      await this.#storeInTurn(await opening, copy, { ...published, payload, options });
      return published;
    } catch (error) {
      throw new BusError("unknown-outcome", `published ${published.id}, but cannot retain it: ${messageOf(error)}`, {
        cause: error,
      });
    }
  }

  /** Returns where the copy of a topic's event belongs. Creates that stream if it is missing. */
  async locateCopy(topic: string): Promise<{ readonly stream: Stream; readonly subject: string }> {
    const { stream } = await this.#side.open(true);
    return { stream, subject: this.#toCopySubject(topic) };
  }

  #toCopySubject(topic: string): string {
    return subjectOf(this.#side.prefix, `${this.#bus.prefix}.${topic}`);
  }

  async #storeInTurn(side: OpenSideStream, subject: string, original: Original): Promise<void> {
    const storing = this.#storing.get(subject) ?? { turns: new SingleFlight(), last: original, callers: 0 };
    this.#storing.set(subject, storing);
    if (replaces(original.id, storing.last.id)) storing.last = original;
    storing.callers++;
    try {
      await storing.turns.get(subject, () => this.#store(side, subject, storing.last));
    } finally {
      if (--storing.callers === 0) this.#storing.delete(subject);
    }
  }

  /** Stores the copy of an event, unless its subject has the copy of a later one. */
  async #store({ stream, publisher }: OpenSideStream, subject: string, { id, time, payload, options }: Original) {
    const until = performance.now() + PUBLISH_TIMEOUT_MS;
    const ask = <Answer>(request: () => Promise<Answer>) => stream.insist(request, () => performance.now() < until);
    for (;;) {
      const last = await ask(() => stream.manager.streams.getMessage(stream.name, { last_by_subj: subject }));
      const [other] = ((last && valueOf(headersOfStored(last), ORIGINAL)) ?? "").split(" ");
      // After a power cut, the stream of the bus may lack that event, and use earlier numbers again.
      if (!replaces(id, other) && parseEventId(other).sequence <= (await ask(() => this.#bus.info())).last) return;
      const reserved = [[ORIGINAL, `${id} ${time}`], [EXPECTED, `${last?.seq ?? 0}`]] as const;
      try {
        await publisher.publish(
          subject,
          payload,
          { ...options, deduplicationId: undefined, isChained: false },
          reserved,
        );
        return;
      } catch (error) {
        if (toErrorCode(error) !== "conflict") throw error;
      }
    }
  }

  /**
   * Reads the retained events.
   *
   * @param upTo the sequence after which a live subscription continues in the stream of the bus
   */
  async *read(query: LogQuery, upTo: number): AsyncGenerator<Page<undefined>> {
    const recent = query.isLive ? await this.#findRecent(query, upTo) : new Map<string, BusEvent>();
    const last = formatEventId({ sequence: upTo, streamId: this.#bus.id });
    const comesLive = ({ id }: BusEvent) => query.isLive && id.endsWith(`-${this.#bus.id}`) && replaces(id, last);
    for await (const copies of this.#readCopies(query)) {
      yield toPage(copies.filter((copy) => !recent.has(copy.topic) && !comesLive(copy)));
    }
    yield toPage([...recent.values()]);
  }

  /** Returns the retained events whose copies may be in flight, by topic. A live subscriber would never get them. */
  async #findRecent({ filters, signal }: LogQuery, upTo: number): Promise<Map<string, BusEvent>> {
    const bus = this.#bus;
    const { lastTime } = await bus.insist(() => bus.info(), () => !signal.aborted);
    const since = timeAt(Math.max(0, millisecondsOf(lastTime) - COPY_MS));
    const recent = new Map<string, BusEvent>();
    for await (const events of new StreamReplay(bus, bus.subjectsOf(filters), { since }, { signal }).events(upTo)) {
      for (const event of events) if (isRetained(event.headers)) recent.set(event.topic, event);
    }
    return recent;
  }

  async *#readCopies({ filters, signal }: LogQuery): AsyncGenerator<BusEvent[]> {
    const stream = (await this.#side.open(false))?.stream;
    if (stream === undefined) return;
    const prefix = `${this.#bus.prefix}.`;
    const prefixed = filters.map((filter) => prefix + (filter === "*" ? ">" : filter));
    for await (const copies of (await findLatest(stream, { filters: prefixed, isLive: false, signal })).batches) {
      yield copies.filter(({ topic }) => topic.startsWith(prefix))
        .map((copy) => new BusEvent({ ...copy, topic: copy.topic.slice(prefix.length) }));
    }
  }

  /** Resolves when the server has stored all copies. */
  async settled(): Promise<void> {
    await this.#copied;
  }

  /** Closes the stream. */
  close(): void {
    this.#side.close();
  }
}

/** Makes a page of retained events. An empty one has cleared its topic. */
function toPage(events: readonly BusEvent[]): Page<undefined> {
  const entries = events.filter(({ payload }) => payload.length > 0).map((content) => ({ offset: undefined, content }));
  return { entries, reached: undefined };
}

/** Whether an event is later than another. The events of a replaced stream are all earlier. */
function replaces(id: string, other: string): boolean {
  if (!isEventId(other)) return true;
  const [own, earlier] = [id, other].map(parseEventId);
  return own.streamId !== earlier.streamId || own.sequence > earlier.sequence;
}
