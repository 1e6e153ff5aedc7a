/**
 * The retained events of a bus on NATS. A stream cannot be searched by a header, and its limits spare no message. So a
 * separate stream has a copy of the last retained event of each subject. Several buses may share a stream, so the topic
 * of a copy begins with the prefix of its bus.
 *
 * The copies of several publishers can arrive in any order. So a copy names its event, and replaces only an earlier
 * one.
 *
 * @module
 */
import type { Published, RawPublishOptions } from "../../core/bus/bus.ts";
import type { LogQuery, Page } from "../../core/bus/subscription/log.ts";
import { RawEvent } from "../../core/event/event.ts";
import { isRetained } from "../../core/event/headers.ts";
import { SingleFlight } from "../../platform/async/single_flight.ts";
import { BusError, toErrorCode } from "../../platform/errors/bus_error.ts";
import { PUBLISH_TIMEOUT_MS } from "../../platform/network/response_timeout.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { formatEpochMs, parseEpochMs, realTime } from "../../platform/time/clock.ts";
import { formatEventId, isEventId, parseEventId } from "./event_id.ts";
import { EXPECTED_SEQUENCE_HEADER, findHeaderValue, ORIGINAL_HEADER, parseStoredHeaders } from "./headers.ts";
import { fetchStoredEvent } from "./message.ts";
import type { NatsPublisher, NatsPublishOptions } from "./publisher.ts";
import { createRemovedGap } from "./stream/gap.ts";
import { findLatest, type LatestEvents } from "./stream/latest.ts";
import { StreamReplay } from "./stream/replay.ts";
import { type OpenSideStream, SideStream } from "./stream/side_stream.ts";
import type { Stream } from "./stream/stream.ts";
import { subjectToTopic, topicToSubject } from "./subject.ts";

/** Assumed maximum time from a retained event to its copy, in milliseconds. */
const MAX_COPY_DELAY_MS = 5000;

/** An event whose options have been checked. */
export interface NewEvent {
  /** The id that a schedule had on the bus that moves here. */
  readonly id?: string;
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly options: RawPublishOptions;
}

/** A retained event that the stream of the bus has stored. */
type Original = NewEvent & Published;

/** Publishes the events of one bus, and keeps the retained ones. */
export class NatsRetainedEvents {
  readonly #busStream: Stream;
  readonly #publisher: NatsPublisher;
  /** The stream of the copies. */
  readonly sideStream: SideStream;
  /** The subjects whose copies are being stored. Of a subject's queued events, only the last needs a copy. */
  readonly #writesBySubject = new Map<
    string,
    { readonly singleFlight: SingleFlight; last: Original; callers: number }
  >();

  constructor(busStream: Stream, publisher: NatsPublisher) {
    this.#busStream = busStream;
    this.#publisher = publisher;
    this.sideStream = new SideStream(busStream, "retained");
  }

  /**
   * Publishes an event as {@linkcode NatsPublisher.publish} does. If the event is retained, it then stores the copy.
   */
  publish(subject: string, payload: Uint8Array, options: NatsPublishOptions = {}): Promise<Published> {
    if (!isRetained(options.headers)) return this.#publisher.publish(subject, payload, options);
    const topic = subjectToTopic(this.#busStream.prefix, subject);
    return this.#copy(this.#publisher.publish(subject, payload, options), { topic, payload, options });
  }

  async #copy(publishing: Promise<Published>, event: NewEvent): Promise<Published> {
    const opening = this.sideStream.open(true);
    await Promise.allSettled([publishing, opening]);
    const published = await publishing;
    try {
      const original = published.duplicate ? await this.#fetchOriginal(published) : { ...published, ...event };
      if (original !== undefined) {
        await this.#storeCoalesced(await opening, this.#toCopySubject(original.topic), original);
      }
      return published;
    } catch (error) {
      throw new BusError("unknown-outcome", `published ${published.id}, but cannot retain it: ${errorMessage(error)}`, {
        cause: error,
      });
    }
  }

  /**
   * Returns the first event of an idempotency key, if it is stored and retained. It may differ from its repeat, and its
   * publisher may have died before the copy.
   */
  async #fetchOriginal({ id }: Published): Promise<Original | undefined> {
    const event = await fetchStoredEvent(this.#busStream, { seq: parseEventId(id).sequence });
    if (event === undefined || !isRetained(event.headers)) return undefined;
    const { time, topic, payload, headers, via, originalTime } = event;
    return { id, time, topic, payload, options: { headers, via, time: originalTime } };
  }

  /** Returns where the copy of a topic's event belongs. Creates that stream if it is missing. */
  async locateCopy(topic: string): Promise<{ readonly stream: Stream; readonly subject: string }> {
    const { stream } = await this.sideStream.open(true);
    return { stream, subject: this.#toCopySubject(topic) };
  }

  #toCopySubject(topic: string): string {
    return topicToSubject(this.sideStream.prefix, `${this.#busStream.prefix}.${topic}`);
  }

  async #storeCoalesced(side: OpenSideStream, subject: string, original: Original): Promise<void> {
    const writes = this.#writesBySubject.getOrInsertComputed(
      subject,
      () => ({ singleFlight: new SingleFlight(), last: original, callers: 0 }),
    );
    if (isNewerId(original.id, writes.last.id)) writes.last = original;
    writes.callers++;
    try {
      await writes.singleFlight.runShared(subject, () => this.#store(side, subject, writes.last));
    } finally {
      if (--writes.callers === 0) this.#writesBySubject.delete(subject);
    }
  }

  /** Stores the copy of an event, unless its subject has the copy of a later one. */
  async #store({ stream, publisher }: OpenSideStream, subject: string, { id, time, payload, options }: Original) {
    const deadline = realTime.now() + PUBLISH_TIMEOUT_MS;
    const requestWithRetry = <Result>(request: () => Promise<Result>) =>
      stream.requestWithRetry(request, () => realTime.now() < deadline);
    for (;;) {
      const last = await requestWithRetry(() => stream.fetchMessage({ last_by_subj: subject }));
      const [otherId] = ((last && findHeaderValue(parseStoredHeaders(last), ORIGINAL_HEADER)) ?? "").split(" ");
      // After a power cut, the stream of the bus may lack that event, and use earlier numbers again.
      if (
        !isNewerId(id, otherId) &&
        parseEventId(otherId).sequence <= (await requestWithRetry(() => this.#busStream.fetchState())).last
      ) return;
      const reserved = [[ORIGINAL_HEADER, `${id} ${time}`], [EXPECTED_SEQUENCE_HEADER, `${last?.seq ?? 0}`]] as const;
      try {
        await publisher.publish(
          subject,
          payload,
          { ...options, key: undefined, producer: undefined, isChained: false },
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
   * @param maxSequence the sequence after which a live subscription continues in the stream of the bus
   */
  async *read(query: LogQuery, maxSequence: number): AsyncGenerator<Page<undefined>> {
    const recent = query.isLive ? await this.#findRecent(query, maxSequence) : new Map<string, string>();
    const last = formatEventId({ sequence: maxSequence, streamId: this.#busStream.id });
    const isAfter = (id: string, otherId: string) => id.endsWith(`-${this.#busStream.id}`) && isNewerId(id, otherId);
    const arrivesLive = ({ id }: RawEvent) => query.isLive && isAfter(id, last);
    const { count, batches } = await this.#findCopies(query);
    const prefix = `${this.#busStream.prefix}.`;
    let unread = count;
    for await (const { arrivals } of batches) {
      // The gaps of that stream include the copies that newer ones have replaced. Only a missing topic is a loss.
      const events = arrivals.filter((copy) => copy instanceof RawEvent);
      unread -= events.length;
      const copies = events.filter(({ topic }) => topic.startsWith(prefix))
        .map((copy) => new RawEvent({ ...copy, topic: copy.topic.slice(prefix.length) }));
      const stored = copies.filter((copy) => !arrivesLive(copy));
      // The stream of the bus may have removed the newer event while its recent ones were read.
      for (const { id, topic } of stored) {
        const recentId = recent.get(topic) ?? id;
        if (id === recentId || isAfter(id, recentId)) recent.delete(topic);
      }
      yield toPage(stored.filter(({ topic }) => !recent.has(topic)));
    }
    let hasGap = unread > 0;
    for (const id of recent.values()) {
      const event = await this.#fetchRecent(id, query.signal);
      if (event === undefined) hasGap = true;
      else yield toPage([event]);
    }
    if (!hasGap || query.signal.aborted) return;
    const gap = createRemovedGap(this.#busStream, { after: 0, until: maxSequence, time: formatEpochMs(Date.now()) });
    yield { entries: [{ offset: undefined, content: gap }], reached: undefined };
  }

  /** Returns by topic the ids of retained events whose copies may be in flight. A live subscriber would miss them. */
  async #findRecent({ filters, signal }: LogQuery, maxSequence: number): Promise<Map<string, string>> {
    const busStream = this.#busStream;
    const { lastTime } = await busStream.requestWithRetry(() => busStream.fetchState(), () => !signal.aborted);
    const sinceMs = Math.max(0, parseEpochMs(lastTime) - MAX_COPY_DELAY_MS);
    // A move has stored the copies of its events, and these need not be the last ones.
    const moved = busStream.moveMark?.end;
    const start = moved && sinceMs <= parseEpochMs(moved.lastStoredAt)
      ? { after: moved.last }
      : { since: formatEpochMs(sinceMs) };
    const recent = new Map<string, string>();
    const replay = new StreamReplay(busStream, busStream.toFilterSubjects(filters), start, {
      signal,
      headersOnly: true,
    });
    for await (const events of replay.readEvents(maxSequence)) {
      for (const { topic, id, headers } of events) if (isRetained(headers)) recent.set(topic, id);
    }
    return recent;
  }

  #fetchRecent(id: string, signal: AbortSignal): Promise<RawEvent | undefined> {
    const stream = this.#busStream;
    const fetchEvent = () => fetchStoredEvent(stream, { seq: parseEventId(id).sequence });
    return stream.largeReads.run(
      () => stream.requestWithRetry(fetchEvent, () => !signal.aborted),
      (event) => event?.payload.length ?? 0,
      signal,
    );
  }

  async #findCopies({ filters, signal, reservePage }: LogQuery): Promise<LatestEvents> {
    const stream = (await this.sideStream.open(false))?.stream;
    if (stream === undefined) return { count: 0, batches: [] };
    const prefixed = filters.map((filter) => `${this.#busStream.prefix}.${filter === "*" ? ">" : filter}`);
    return await findLatest(stream, { filters: prefixed, isLive: false, signal, reservePage });
  }

  /** Closes the stream. */
  close(): void {
    this.sideStream.close();
  }
}

/** Makes a page of retained events. An empty one has cleared its topic. */
function toPage(events: readonly RawEvent[]): Page<undefined> {
  const entries = events.filter(({ payload }) => payload.length > 0).map((content) => ({ offset: undefined, content }));
  return { entries, reached: undefined };
}

/** Whether an event is later than another. The events of a replaced stream are all earlier. */
function isNewerId(id: string, otherId: string): boolean {
  if (!isEventId(otherId)) return true;
  const [candidate, existing] = [id, otherId].map(parseEventId);
  return candidate.streamId !== existing.streamId || candidate.sequence > existing.sequence;
}
