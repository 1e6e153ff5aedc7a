/**
 * Receives the new events of a stream for several subscriptions of a bus, with one JetStream consumer. The server
 * pushes the events, and the last ones stay in memory for a while. A subscription that falls further behind reads from
 * the stream itself, so it does not slow down the others.
 *
 * @module
 */
import { BusError, type GapError } from "../../../bus/errors.ts";
import { BusEvent } from "../../../bus/event/event.ts";
import { SharedReaders } from "../../../bus/subscription/shared_readers.ts";
import { queuedBytes } from "../../../bus/subscription/subscription.ts";
import { notifyInTurns } from "../../../internal/async/event_loop.ts";
import { natsReason } from "../error_reason.ts";
import { formatEventId } from "../event_id.ts";
import type { Msg, Subscription } from "../library.ts";
import { readMessage } from "../message.ts";
import type { ConnectionListener } from "../server_connection.ts";
import { hasOtherEvent, type Jump, type ReceivedEvent, removedGap, removedIn, replacedGap } from "./gap.ts";
import type { Stream, StreamState } from "./stream.ts";

/** Maximum bytes of the events in memory, besides the last one. */
const MAX_BYTES = 8 * 1024 * 1024;

/** An event or a gap, with its number in the stream. */
export interface Arrival {
  /** Its number in the stream. */
  readonly sequence: number;
  /** The event, or the error to report in place of events. */
  readonly what: BusEvent | GapError;
}

/**
 * Events in order. A position counts all events that were ever added, so it stays valid when old ones are dropped.
 *
 * Subscribers that keep up, or fall behind only for a moment, read them here and cause no
 * requests to the server.
 */
export class RecentEvents {
  #arrivals: Arrival[] = [];
  /** Number of dropped events at the start of the array. */
  #head = 0;
  /** Position of the first event in the array. */
  #first = 0;
  #bytes = 0;
  #base: number;

  /** @param base the sequence before that of the first event */
  constructor(base: number) {
    this.#base = base;
  }

  /** The sequence after which no event has been dropped. */
  get base(): number {
    return this.#base;
  }

  /** The position of the oldest event. */
  get start(): number {
    return this.#first + this.#head;
  }

  /** The position after the newest event. */
  get end(): number {
    return this.#first + this.#arrivals.length;
  }

  /** Adds an event and returns its position. */
  push(arrival: Arrival): number {
    this.#arrivals.push(arrival);
    this.#bytes += queuedBytes(arrival.what);
    while (this.#bytes > MAX_BYTES && this.#head < this.#arrivals.length - 1) {
      const oldest = this.#arrivals[this.#head++];
      this.#bytes -= queuedBytes(oldest.what);
      this.#base = oldest.sequence;
    }
    if (this.#head * 2 > this.#arrivals.length) {
      this.#arrivals = this.#arrivals.slice(this.#head);
      this.#first += this.#head;
      this.#head = 0;
    }
    return this.end - 1;
  }

  /** Returns the event at a position. */
  at(position: number): Arrival {
    return this.#arrivals[position - this.#first];
  }

  /** Returns the position of the first event after a sequence, which must not be less than {@linkcode base}. */
  positionAfter(sequence: number): number {
    let low = this.start;
    for (let high = this.end; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.at(middle).sequence > sequence) high = middle;
      else low = middle + 1;
    }
    return low;
  }
}

/** Maximum time between two messages from the server, in milliseconds. Without events it sends heartbeats. */
const HEARTBEAT_MS = 2000;

/** Maximum bytes of the events that wait for a check. Beyond that, the consumer begins again after the check. */
const MAX_HELD_BYTES = 8 * 1024 * 1024;

/** A reader of a {@linkcode SharedConsumer}. */
export interface SharedConsumerReader {
  /**
   * An event that the reader wants is at a position of {@linkcode SharedConsumer.recent}. `turn` resolves when the
   * reader may return it; `undefined` means at once.
   */
  arrived(position: number, turn: Promise<void> | undefined): void;
  /** No more events follow. */
  fail(error: unknown): void;
}

/** Receives the new events of a stream that match some filters. */
export class SharedConsumer implements ConnectionListener {
  /** The last events. */
  recent = new RecentEvents(0);
  /** Resolves when no event that is published from then on can be missed. */
  readonly started: Promise<void>;
  /** The subscriptions. */
  readonly readers: SharedReaders<SharedConsumerReader>;
  readonly #stream: Stream;
  readonly #onEnd: () => void;
  #reached = 0;
  /**
   * The sequence up to which the server has searched for events. Without it, removed events of other topics would count
   * as missed.
   */
  #searched = 0;
  /** The last event that has arrived. */
  #received: ReceivedEvent | undefined;
  /** Counts the JetStream consumers. Messages from earlier ones are ignored. */
  #run = 0;
  #consumer: { readonly name: string; readonly inbox: Subscription } | undefined;
  #delivered = 0;
  /** Number of events that the JetStream consumer had yet to deliver after the last one. */
  #pending = 0;
  #heard = true;
  #timer: ReturnType<typeof setInterval> | undefined;
  /** Whether the consumer delivers each event of the stream, so that a missing one has been removed. */
  #isWhole = false;
  /**
   * The jumps that are yet to be checked. If the consumer delivers each event, the events after them wait here, too, so
   * that a gap comes before them. Otherwise, most jumps are events of other topics, and no event waits.
   */
  #held: (Jump | Arrival)[] = [];
  #heldBytes = 0;
  #ended = false;

  /**
   * Starts to receive events.
   *
   * @param stream the stream
   * @param filters the filters
   * @param onEnd is called once when it has ended
   */
  constructor(stream: Stream, filters: readonly string[], onEnd: () => void) {
    this.#stream = stream;
    this.readers = new SharedReaders(filters);
    this.#onEnd = onEnd;
    this.started = this.#start();
    this.started.catch(() => {});
  }

  /** The sequence up to which all matching events have arrived. */
  get reached(): number {
    return this.#reached;
  }

  /** The sequence up to which the readers can have all matching events. Later ones may wait for a check. */
  get delivered(): number {
    const [first] = this.#isWhole ? this.#held : [];
    return first !== undefined && isJump(first) ? first.after : Math.max(this.#reached, this.#searched);
  }

  /** Removes a reader. Without readers, the consumer ends. */
  leave(reader: SharedConsumerReader, filters: readonly string[]): void {
    if (this.readers.delete(reader, filters) && this.readers.isEmpty) this.#end();
  }

  down(): void {
    this.#stop();
  }

  up(): void {
    // Until the first start has succeeded, `#start()` itself retries.
    if (this.#timer !== undefined) this.#resume();
  }

  lost(error: BusError): void {
    this.#fail(error);
  }

  async #start(): Promise<void> {
    this.#stream.connection.add(this);
    try {
      await this.#stream.insist(async () => {
        const run = this.#run;
        const { last } = await this.#stream.info();
        this.#reached = last;
        this.recent = new RecentEvents(last);
        this.#held = [];
        this.#heldBytes = 0;
        await this.#consume(run);
        if (run !== this.#run) throw new Error("the connection has ended");
      }, () => !this.#ended);
    } catch (error) {
      this.#fail(error);
      throw error;
    }
    this.#timer = setInterval(() => {
      if (!this.#heard && this.#stream.connection.isUp) this.#resume();
      this.#heard = false;
    }, 2 * HEARTBEAT_MS);
    if (this.#ended) clearInterval(this.#timer);
  }

  /** Continues from the reached position with a new JetStream consumer, as soon as the server provides one. */
  async #resume(): Promise<void> {
    this.#stop();
    const run = this.#run;
    try {
      await this.#stream.insist(async () => {
        const before = this.#stream.id;
        const state = await this.#stream.info();
        if (run !== this.#run) return;
        if (before !== this.#stream.id || state.last < this.#reached) throw this.#replaced();
        const received = this.#received;
        const isOther = received !== undefined && await hasOtherEvent(this.#stream, received);
        if (run !== this.#run) return;
        this.#release(this.#held.length, state);
        if (isOther) this.#reportLoss(state, received);
        // If the server has lost its last events, it has yet to search those that replace them.
        this.#searched = Math.min(this.#searched, state.last);
        this.#check(state, [{ after: Math.max(this.#reached, this.#searched), before: Infinity }]);
        await this.#consume(run);
      }, () => run === this.#run);
    } catch (error) {
      if (run === this.#run) this.#fail(error);
    }
  }

  async #consume(run: number): Promise<void> {
    this.#removeConsumer();
    const stream = this.#stream;
    const name = `ollie-${crypto.randomUUID()}`;
    const inbox = stream.connection.nats.subscribe(`_INBOX.${name}`, {
      callback: (error, message) => {
        if (error !== null) {
          this.#fail(new BusError(`${stream.connection.address} does not send events: ${natsReason(error)}`));
        } else if (run === this.#run && name === this.#consumer?.name) this.#receive(message);
      },
    });
    this.#consumer = { name, inbox };
    this.#delivered = 0;
    this.#heard = true;
    // Events may come before the answer, which has their number.
    this.#pending = 1;
    const subjects = stream.subjectsOf(this.readers.filters);
    this.#isWhole = stream.briefSubjects(subjects).length === 0;
    const { num_pending } = await stream.manager.consumers.add(stream.name, {
      ...stream.consumer({ after: this.#reached }, subjects),
      name,
      deliver_subject: `_INBOX.${name}`,
      flow_control: true,
      idle_heartbeat: HEARTBEAT_MS * 1e6,
    });
    if (name === this.#consumer?.name && this.#delivered === 0) this.#pending = num_pending;
  }

  /** Removes the JetStream consumer, and cancels attempts to create another one. */
  #stop(): void {
    this.#run++;
    this.#removeConsumer();
  }

  #removeConsumer(): void {
    const consumer = this.#consumer;
    this.#consumer = undefined;
    if (consumer === undefined) return;
    consumer.inbox.unsubscribe();
    if (this.#stream.connection.isUp) this.#stream.removeConsumer(consumer.name);
  }

  #receive(message: Msg): void {
    this.#heard = true;
    const read = readMessage(this.#stream, message);
    if (read === undefined) return this.#control(message);
    const { sequence, delivered, pending, event } = read;
    if (delivered !== this.#delivered + 1) {
      this.#resume();
      return;
    }
    this.#checkBefore(sequence);
    this.#delivered = delivered;
    this.#pending = pending;
    this.#reached = sequence;
    this.#received = { sequence, time: event.time };
    const arrival = { sequence, what: new BusEvent({ ...event, payload: new Uint8Array(event.payload) }) };
    if (this.#isWhole && this.#held.length > 0) this.#hold(arrival);
    else this.#deliver(arrival);
  }

  #hold(arrival: Arrival): void {
    this.#held.push(arrival);
    this.#heldBytes += queuedBytes(arrival.what);
    if (this.#heldBytes > MAX_HELD_BYTES && this.#timer !== undefined) this.#resume();
  }

  #deliver(arrival: Arrival): void {
    const position = this.recent.push(arrival);
    const { what } = arrival;
    const readers = what instanceof Error ? this.readers : this.readers.match(what.topic);
    notifyInTurns(readers, (reader, turn) => reader.arrived(position, turn));
  }

  /** Handles a status message: a heartbeat with the number of delivered events, or a request for flow control. */
  #control(message: Msg): void {
    if (message.headers?.code !== 100) return;
    if (message.reply) message.respond();
    const stalled = message.headers.get("Nats-Consumer-Stalled");
    if (stalled !== "") this.#stream.connection.nats.publish(stalled);
    const given = message.headers.get("Nats-Last-Consumer");
    if (given === "") return;
    if (Number(given) !== this.#delivered) return void this.#resume();
    const searched = Number(message.headers.get("Nats-Last-Stream"));
    this.#checkBefore(searched + 1);
    this.#searched = searched;
    // A server that waits for this client may have more events.
    this.#pending = stalled === "" ? 0 : 1;
  }

  /** If the sequence has a jump before an event, checks whether the stream has removed events there. */
  #checkBefore(sequence: number): void {
    const after = Math.max(this.#reached, this.#searched);
    if (sequence > after + 1 && (this.#pending > 0 || this.#isWhole)) {
      this.#checkJump({ after, before: sequence });
    }
  }

  /** Asks whether the stream still holds the events in a jump. */
  async #checkJump(jump: Jump): Promise<void> {
    this.#held.push(jump);
    if (this.#held.length > 1) return;
    const run = this.#run;
    try {
      while (this.#held.length > 0) {
        const count = this.#held.length;
        const state = await this.#stream.insist(() => this.#stream.info(), () => run === this.#run);
        // After a reconnect, `#resume()` has released the events.
        if (run !== this.#run) return;
        this.#release(count, state);
      }
    } catch (error) {
      if (run === this.#run) this.#fail(error);
    }
  }

  /**
   * Reports the gap in the first jumps, and delivers the events up to the next jump.
   *
   * @param count number of held jumps and events when the state was asked for
   * @param state the events that the stream holds
   */
  #release(count: number, state: StreamState): void {
    this.#check(state, this.#held.slice(0, count).filter(isJump));
    const next = this.#held.findIndex((item, at) => at >= count && isJump(item));
    for (const item of this.#held.splice(0, next === -1 ? Infinity : next)) {
      if (isJump(item)) continue;
      this.#heldBytes -= queuedBytes(item.what);
      this.#deliver(item);
    }
  }

  /** Reports the events that the stream has removed in some jumps, as one gap. */
  #check(state: StreamState, jumps: readonly Jump[]): void {
    const removed = removedIn(jumps, state);
    if (removed === undefined) return;
    const { until } = removed;
    if (until > this.#reached) this.#reached = until;
    const sequence = this.#isWhole ? Math.min(until, jumps[0].before - 1) : this.#reached;
    this.#deliver({ sequence, what: removedGap(this.#stream, removed) });
  }

  /** Reports that the server has lost events, and has stored others in their place. */
  #reportLoss(state: StreamState, { sequence }: ReceivedEvent): void {
    this.#received = undefined;
    const gap = replacedGap(this.#stream, state, formatEventId({ sequence, streamId: this.#stream.id }));
    this.#deliver({ sequence: this.#reached, what: gap });
  }

  #replaced(): BusError {
    const { connection, name } = this.#stream;
    return new BusError(
      `the stream ${JSON.stringify(name)} at ${connection.address} was created again, and events may have been missed`,
    );
  }

  #fail(error: unknown): void {
    for (const reader of this.readers) reader.fail(error);
    this.#end();
  }

  #end(): void {
    if (this.#ended) return;
    this.#ended = true;
    clearInterval(this.#timer);
    this.#stop();
    this.#stream.connection.delete(this);
    this.#onEnd();
  }
}

function isJump(item: Jump | Arrival): item is Jump {
  return "after" in item;
}
