/**
 * A subscription to a stream: a position in it. While it keeps up, it reads the events that the shared consumer has in
 * memory. Otherwise it replays the stream until it has caught up. A slow reader takes the memory of a batch or two, and
 * loses nothing.
 *
 * @module
 */
import type { SubscribeOptions } from "../../../bus/bus.ts";
import type { GapError } from "../../../bus/errors.ts";
import { BusEvent } from "../../../bus/event/event.ts";
import { withinLimit } from "../../../bus/event/payload.ts";
import type { Position, StartPosition } from "../../../bus/position/position.ts";
import { PulledSubscription, queuedBytes, type ReaderOptions } from "../../../bus/subscription/subscription.ts";
import { compileFilters, isLiteral } from "../../../filter/filter.ts";
import { Queue } from "../../../internal/async/queue.ts";
import { formatEventId, parseEventId, positionOfEvent } from "../event_id.ts";
import { storedEvent } from "../message.ts";
import type { PublishedPosition } from "../publisher.ts";
import { subjectOf } from "../subject.ts";
import { type Batch, StreamReplay } from "./replay.ts";
import type { Arrival, SharedConsumer, SharedConsumerReader } from "./shared_consumer.ts";
import { sequenceUntilTime, streamStart } from "./start.ts";
import type { Stream, StreamReader } from "./stream.ts";

/** Maximum bytes of events that are read ahead of the subscriber. */
const MAX_AHEAD_BYTES = 512 * 1024;

/** The parts of the bus that a subscription uses. */
export interface StreamSource {
  /** The stream. */
  readonly stream: Stream;
  /** Adds a reader to a shared consumer that has all events for some filters. */
  join(reader: SharedConsumerReader, filters: readonly string[]): SharedConsumer;
  /** The newest event that this bus has published. A subscription with `from: "now"` begins after it. */
  readonly published: PublishedPosition | undefined;
}

/** Stored events to read. */
interface Stored {
  /** Reads them. `@default all after the last delivered event` */
  readonly reader?: BatchReader;
  /** The sequence of the last one. `@default that of the last one in the stream` */
  readonly until?: number;
}

/** Reads the events of a stream. */
export class StreamSubscription extends PulledSubscription implements SharedConsumerReader {
  readonly #filters: readonly string[];
  readonly #matches: (topic: string) => boolean;
  readonly #until: SubscribeOptions["until"];
  readonly #onEnd: () => void;
  #source: StreamSource | undefined;
  /** Delivers live events, unless the subscription ends before them. */
  #consumer: SharedConsumer | undefined;
  /** Whether to skip an event that matches. Only a subscription that begins in the middle of the stream has this. */
  #isSkipped: ((event: BusEvent) => boolean) | undefined;
  /** The sequence up to which all matching events have been delivered. */
  #after = 0;
  /** The sequence of the last live event that matches. */
  #newest = 0;
  /**
   * Index in the shared consumer's memory; infinite if no event there is left to deliver, `undefined` until the
   * subscription has caught up.
   */
  #index: number | undefined;
  /** Events that were read from the stream, and that the subscriber has yet to take. */
  readonly #ahead = new Queue<Arrival>();
  #aheadBytes = 0;
  /** The position where the subscription began, and the last event or gap that the subscriber has taken since. */
  #start: Position | undefined;
  #taken: Arrival | undefined;
  /** The sequence before that of the next event, if that was read ahead, and unwanted events are between the two. */
  #passed: number | undefined;
  #replay: BatchReader | undefined;
  #room: (() => void) | undefined;
  /** Whether all events have been read, up to the end of the subscription. */
  #isWhole = false;
  #hasEnded = false;

  /**
   * @param filters the filters, which have been checked
   * @param options options of all subscriptions
   * @param onEnd is called once when the subscription has ended
   */
  constructor(filters: readonly string[], options: ReaderOptions, onEnd: () => void) {
    super(options);
    this.#filters = filters;
    this.#matches = compileFilters(filters);
    this.#until = options.until;
    this.#onEnd = onEnd;
  }

  /** Starts to deliver events, when the bus is connected. */
  async begin(source: StreamSource, from: Exclude<StartPosition, "retained">): Promise<void> {
    if (this.#hasEnded) return;
    this.#source = source;
    const { stream } = source;
    const reader: StreamReader = {
      stream,
      filters: this.#filters,
      matches: this.#matches,
      isWanted: () => !this.#hasEnded,
    };
    try {
      let reached: number;
      let until: number | undefined;
      if (this.isPast) {
        reached = await this.#lastStored(stream);
        until = typeof this.#until === "object"
          ? await sequenceUntilTime(stream, this.#until.before, reached)
          : reached;
      } else {
        this.#consumer = source.join(this, this.#filters);
        await this.#consumer.started;
        const { published } = source;
        reached = this.#consumer.reached;
        if (published?.streamId === stream.id && published.sequence > reached) reached = published.sequence;
      }
      if (from === "latest") {
        // Each event up to here is either the last one of its topic, or has a successor.
        this.#after = reached;
        this.#read(stream, { reader: await latestEvents(reader, until !== undefined) });
        return this.begun();
      }
      const isRecent = (sequence: number) => {
        return this.#consumer !== undefined && sequence >= this.#consumer.recent.base &&
          sequence <= this.#consumer.reached;
      };
      // Pass the end time even if it is in the future. The stream may already hold events dated after it, from a
      // machine whose clock is ahead.
      const end = { before: this.#endTime, sequence: until };
      const { after, gap, isSkipped } = await streamStart(reader, from, { reached, isRecent, end });
      this.#after = after;
      this.#isSkipped = isSkipped;
      const isResumed = typeof from === "object" && "after" in from;
      this.#start = isResumed ? from.after : formatEventId({ sequence: after, streamId: stream.id });
      if (gap !== undefined) this.#push(gap, after);
      if (until !== undefined && after < until) this.#read(stream, { until });
      else this.#continue(stream);
      this.begun();
    } catch (error) {
      if (!this.#hasEnded) this.fail(error);
    }
  }

  /** The time before which the events are dated, if there is one. */
  get #endTime(): string | undefined {
    return typeof this.#until === "object" ? this.#until.before : undefined;
  }

  override get position(): Position | undefined {
    if (this.#taken === undefined) return this.#start;
    const { sequence, what } = this.#taken;
    if (!(what instanceof Error)) return positionOfEvent(what, this.#passed);
    return formatEventId({ sequence, streamId: parseEventId(what.until.id).streamId });
  }

  protected override get isDrained(): boolean {
    return this.#isWhole;
  }

  override get caughtUp(): boolean | undefined {
    // Subscriptions that have caught up must have returned the same events. Two shared consumers may have reached
    // different positions. So with a consumer that does not receive all events, this is `undefined`.
    if (this.#consumer !== undefined && !this.#consumer.readers.hasAllEvents) return undefined;
    // A replay may have returned events that the consumer has yet to deliver to the others.
    if (this.#consumer !== undefined && this.#after > this.#consumer.delivered) return false;
    return super.caughtUp === true && this.#ahead.size === 0 && this.#index !== undefined;
  }

  arrived(position: number, turn: Promise<void> | undefined): void {
    this.#newest = this.#consumer?.recent.at(position).sequence ?? 0;
    if (this.#index === undefined) return;
    if (this.#index === Infinity) this.#index = position;
    this.wakeIn(turn);
  }

  protected take(): BusEvent | undefined {
    const next = this.#ahead.shift();
    if (next !== undefined) {
      this.#aheadBytes -= queuedBytes(next.what);
      if (this.#aheadBytes <= MAX_AHEAD_BYTES) this.#room?.();
      return this.#checked(next);
    }
    const consumer = this.#consumer;
    if (consumer === undefined || this.#index === undefined) return undefined;
    while (this.#index < consumer.recent.end) {
      if (this.#index < consumer.recent.start) {
        this.#index = undefined;
        if (this.#source !== undefined) this.#read(this.#source.stream);
        return undefined;
      }
      const arrival = consumer.recent.at(this.#index++);
      const { sequence, what } = arrival;
      // A replay may have passed the event or the gap already.
      if (what instanceof Error ? sequence < this.#after : sequence <= this.#after || !this.#isWanted(what)) continue;
      this.#after = sequence;
      return this.#checked(arrival);
    }
    this.#index = Infinity;
    if (this.isPast) this.#readRest();
    return undefined;
  }

  #isWanted(event: BusEvent): boolean {
    return this.#matches(event.topic) && !this.#isSkipped?.(event);
  }

  /** Moves the position past an event, and returns the event. Throws if an error must be reported in its place. */
  #checked(arrival: Arrival): BusEvent {
    this.#taken = arrival;
    const following = this.#ahead.first;
    const isFar = following?.what instanceof BusEvent && following.sequence > arrival.sequence + 1;
    this.#passed = isFar ? following.sequence - 1 : undefined;
    const { what } = arrival;
    const given = what instanceof Error ? what : withinLimit(this.#source?.stream.connection.address ?? "NATS", what);
    if (given instanceof Error) throw given;
    return given;
  }

  /** Ends the subscription with an error at once. The remaining events could only be read with a gap. */
  override fail(error: unknown): void {
    this.release();
    super.fail(error);
  }

  protected release(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#replay?.close();
    this.#room?.();
    this.#ahead.clear();
    this.#consumer?.leave(this, this.#filters);
    this.#onEnd();
  }

  async #lastStored(stream: Stream): Promise<number> {
    return (await stream.insist(() => stream.info(), () => !this.#hasEnded)).last;
  }

  #push(what: BusEvent | GapError, sequence: number): void {
    this.#ahead.push({ sequence, what });
    this.#aheadBytes += queuedBytes(what);
  }

  /**
   * Delivers the events after the last one: live ones, if the shared consumer still has the first of them in memory.
   */
  #continue(stream: Stream): void {
    const consumer = this.#consumer;
    if (consumer === undefined) this.#isWhole = true;
    else if (this.#after >= consumer.recent.base) this.#index = consumer.recent.positionAfter(this.#after);
    else this.#read(stream);
    this.wake();
  }

  /** Reads the last stored events of a subscription whose end was in the future when it began, and has now passed. */
  async #readRest(): Promise<void> {
    const stream = this.#source?.stream;
    if (stream === undefined) return;
    this.#index = undefined;
    this.#consumer?.leave(this, this.#filters);
    this.#consumer = undefined;
    try {
      await this.#read(stream, { until: await this.#lastStored(stream) });
    } catch (error) {
      if (!this.#hasEnded) this.fail(error);
    }
  }

  /** Reads stored events ahead of the subscriber, then continues. */
  async #read(stream: Stream, { reader, until }: Stored = {}): Promise<void> {
    const consumer = reader === undefined && until === undefined ? this.#consumer : undefined;
    const start = { after: this.#after, hasMore: this.#newest > this.#after };
    const replay = reader ?? new StreamReplay(stream, stream.subjectsOf(this.#filters), start);
    this.#replay = replay;
    // The replay returns each event up to here. It may end before later ones: a server stores an event, and counts it
    // for each consumer a moment later.
    const reached = consumer?.reached ?? 0;
    try {
      for (;;) {
        const { arrivals, last, isLast } = await replay.read(until);
        if (this.#hasEnded) return;
        for (const arrival of arrivals) {
          if (arrival instanceof Error) this.#push(arrival, parseEventId(arrival.until.id).sequence);
          else if (this.#isWanted(arrival)) this.#push(arrival, parseEventId(arrival.id).sequence);
        }
        this.#after = Math.max(this.#after, last, isLast ? reached : 0);
        if (isLast) break;
        this.wake();
        if (this.#aheadBytes > MAX_AHEAD_BYTES) await new Promise<void>((resolve) => this.#room = resolve);
        this.#room = undefined;
        if (this.#hasEnded) return;
      }
      this.#continue(stream);
    } catch (error) {
      if (!this.#hasEnded) this.fail(error);
    } finally {
      replay.close();
      if (this.#replay === replay) this.#replay = undefined;
    }
  }
}

/** Reads some events of a stream in batches. */
export interface BatchReader {
  /**
   * Reads the next batch.
   *
   * @param until the sequence of the last event to read, where the reader has no end of its own
   */
  read(until?: number): Promise<Batch>;
  /** Stops reading. */
  close(): void;
}

/**
 * Finds the last event of each topic. An event that is published meanwhile is among them, or follows them in the
 * stream.
 *
 * @param reader the stream, and the events that the reader wants of it
 * @param isPast whether the reader wants no events that follow them
 */
export async function latestEvents(reader: StreamReader, isPast: boolean): Promise<BatchReader> {
  const { stream, filters, isWanted } = reader;
  if (filters.length === 0) return readerOf({ arrivals: [], last: 0, isLast: true });
  if (filters.length === 1 && isLiteral(filters[0])) {
    const last = await lastBatch(reader, filters[0]);
    if (last !== undefined) return readerOf(last);
  }
  const subjects = stream.subjectsOf(filters);
  const replay = new StreamReplay(stream, subjects, "latest");
  const close = () => replay.close();
  try {
    const count = await replay.pending();
    const { last } = await stream.insist(() => stream.info(), isWanted);
    const present = () => stream.insist(() => stream.topics(subjects), isWanted);
    return {
      read: isPast
        ? oneOfEach(replay, { count, last }, present, (topic) => lastBatch(reader, topic))
        : () => replay.read(last),
      close,
    };
  } catch (error) {
    close();
    throw error;
  }
}

function readerOf(batch: Batch): BatchReader {
  return { read: () => Promise.resolve(batch), close() {} };
}

/**
 * Asks for the last event of one topic. In a stream of 1,000,000 events, this takes 2 ms, and a consumer 100 ms.
 *
 * @returns `undefined` if the server does not answer, or does not permit the request
 */
async function lastBatch({ stream }: StreamReader, topic: string): Promise<Batch | undefined> {
  try {
    const event = await storedEvent(stream, { last_by_subj: subjectOf(stream.prefix, topic) });
    if (event === undefined) return { arrivals: [], last: 0, isLast: true };
    return { arrivals: [event], last: parseEventId(event.id).sequence, isLast: true };
  } catch {
    return undefined;
  }
}

/**
 * Returns a function that reads one event of each topic, while others are published.
 *
 * @param replay reads the last events, then those that follow
 * @param stored the number of last events when the replay began, and the sequence of the newest one
 * @param present returns the topics that the stream has events of
 * @param find returns the last event of a topic
 */
function oneOfEach(
  replay: StreamReplay,
  { count, last }: { readonly count: number; readonly last: number },
  present: () => Promise<readonly string[]>,
  find: (topic: string) => Promise<Batch | undefined>,
): () => Promise<Batch> {
  const topics = new Set<string>();
  let awaited: readonly string[] | undefined;
  return async () => {
    const batch = await replay.read();
    const arrivals = batch.arrivals.filter((arrival) => {
      if (arrival instanceof Error) return true;
      const isFirst = !topics.has(arrival.topic);
      topics.add(arrival.topic);
      return isFirst;
    });
    // A stream that keeps one event of each topic may have removed an event before it was read. Its successor comes
    // after `last`, and perhaps after other events of known topics. So read on until no topic is missing. The server
    // may report the end a moment too early, since it removes the event before it counts the successor.
    if (batch.isLast ? topics.size >= count : batch.last < last) return { ...batch, arrivals };
    // List the topics once, since there may be many. Do it again only after a batch without a new one: a missing topic
    // may have been removed.
    if (awaited === undefined || arrivals.length === 0) awaited = await present();
    const missing = awaited.filter((topic) => !topics.has(topic));
    if (!batch.isLast || arrivals.length > 0) return { ...batch, arrivals, isLast: missing.length === 0 };
    // The replay does not return an event that has become the last of its topic because a later one was deleted.
    const found = await Promise.all(missing.map(find));
    return { ...batch, arrivals: found.flatMap((one) => one?.arrivals ?? []) };
  };
}
