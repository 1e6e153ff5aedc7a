/**
 * The delayed events of a bus on NATS: messages in a separate stream, until they are due. The subject of a message has
 * the id of the delayed event and the subject of the event.
 *
 * To publish an event, a process first claims it: it replaces the message by one that also names the last event of the
 * bus. The server accepts this only if no other process has changed the message. So an event is either cancelled or
 * claimed, and one process claims it. Then the process publishes the event, and removes the message.
 *
 * If the process is killed in between, another process finds the claimed event. It searches the bus for it, after the
 * event that the claim names. The stream also recognizes the event's message id, should two processes publish it at the
 * same time.
 *
 * A server from 2.12 on can publish a message later without a client. Older servers need this module.
 *
 * @module
 */
import type { Published, PublishOptions } from "../../bus/bus.ts";
import { type DelayedEvents, newDelayedId, parseDueTime } from "../../bus/delayed.ts";
import { BusError, RefusedEventError } from "../../bus/errors.ts";
import type { EventHead } from "../../bus/event/event.ts";
import { formatTime, millisecondsOf, systemClock } from "../../bus/event/time.ts";
import { Wakeup } from "../../internal/async/timers.ts";
import { isForbidden, jetStreamReason } from "./error_reason.ts";
import { EXPECTED, headersOfStored, MESSAGE_ID, readHeaders, repeatableMessageId, valueOf } from "./headers.ts";
import { JetStreamApiError, type StoredMsg } from "./library.ts";
import { PATIENCE_MS } from "./publisher.ts";
import type { NatsRetainedEvents } from "./retained_events.ts";
import { replaceMessage, SideStream } from "./stream/side_stream.ts";
import type { Stream } from "./stream/stream.ts";
import { subjectOf, topicOfSubject } from "./subject.ts";

/** Time between two polls, in milliseconds. Other processes may add earlier events. */
const POLL_INTERVAL_MS = 1000;

/** Number of events that are published at the same time. */
const EVENTS = 64;

/** The header of a claimed event: the last event of the bus before it was claimed. */
const AFTER = "Ollie-After";

/** Matches JetStream's errors for a missing message. The text depends on the place where the message was. */
const MISSING = /^(no message|sequence \d+ not) found/;

/** A delayed event, and the subject of its message. */
type DelayedEvent = EventHead & { readonly subject: string };

/** The delayed events of one bus. */
export class NatsDelayedEvents implements DelayedEvents {
  readonly #bus: Stream;
  readonly #side: SideStream;
  readonly #publisher: NatsRetainedEvents;
  readonly #wakeup = new Wakeup();
  readonly #polling: Promise<void>;
  #isClosed = false;
  /**
   * The listed events, and the number of the last message in their stream at that time. A new number means that the
   * list is out of date.
   */
  #listed: { readonly last: number; readonly events: readonly DelayedEvent[] } | undefined;

  /**
   * Starts to publish the events that are due.
   *
   * @param bus the stream of the bus
   * @param publisher the publisher of this stream
   */
  constructor(bus: Stream, publisher: NatsRetainedEvents) {
    this.#bus = bus;
    this.#side = new SideStream(bus, "later");
    this.#publisher = publisher;
    this.#polling = this.#poll();
  }

  /**
   * Adds an event.
   *
   * @param topic the topic of the event
   * @param payload the payload of the event
   * @param due when it is due, in the form of `formatTime`
   * @param options the options of the event
   * @throws {BusError} If the server refuses the event, or does not answer.
   */
  async add(topic: string, payload: Uint8Array, due: string, options: PublishOptions): Promise<Published> {
    const id = newDelayedId(due);
    const subject = `${this.#side.prefix}.${id}.${subjectOf(this.#bus.prefix, topic)}`;
    const side = await this.#side.open(true);
    // This id makes the headers as long as they will be when the event is published. So if the event is too long, the
    // server refuses it now, and not when it is due.
    await side?.publisher.publish(subject, payload, { ...options, deduplicationId: id });
    this.#wakeup.notify();
    return { id, time: due };
  }

  async list(): Promise<readonly EventHead[]> {
    return (await this.#read()).map(({ id, time, topic }) => ({ id, time, topic }));
  }

  async cancel(id: string): Promise<boolean> {
    // Refuse any other text, since one such as `*` would match other events.
    if (parseDueTime(id) === undefined) return false;
    const side = await this.#side.open(false);
    if (side === undefined) return false;
    try {
      const found = await nextMessage(side.stream, 1, this.#subjects(id));
      if (found === null || valueOf(headersOfStored(found), AFTER) !== undefined) return false;
      return await removeMessage(side.stream, found.seq);
    } catch (error) {
      throw this.#toError("cancel an event", error);
    }
  }

  async publishDue(): Promise<readonly string[]> {
    return (await this.#publish()).ids;
  }

  /** Stops publishing. Events that are being added still arrive. */
  async settled(): Promise<void> {
    this.#isClosed = true;
    this.#wakeup.notify();
    await this.#polling;
    await this.#side.settled();
  }

  /** Closes the stream. */
  close(): void {
    this.#side.close();
  }

  /** Publishes each event when it is due. A process that ends within a second leaves the events to others. */
  async #poll(): Promise<void> {
    await this.#wakeup.wait(POLL_INTERVAL_MS);
    while (!this.#isClosed) {
      let waitMs = POLL_INTERVAL_MS;
      try {
        // Without a connection, a request would wait for its timeout even if the server is back sooner.
        if (this.#bus.connection.isUp) waitMs = Math.min(waitMs, (await this.#publish()).left);
      } catch (error) {
        // The server logs each refused attempt. After another error, the next poll retries.
        if (isForbidden(error)) return;
      }
      await this.#wakeup.wait(waitMs);
    }
  }

  /**
   * Publishes the events that are due. Returns their new ids, and the time until the next one is due, in milliseconds.
   */
  async #publish(): Promise<{ readonly ids: readonly string[]; readonly left: number }> {
    const side = await this.#side.open(false);
    if (side === undefined) return { ids: [], left: Infinity };
    const { last } = await side.stream.info();
    if (this.#listed?.last !== last) this.#listed = { last, events: await this.#read() };
    const { events } = this.#listed;
    const now = formatTime(systemClock());
    const next = events.find(({ time }) => time > now);
    const due = events.slice(0, next && events.indexOf(next));
    // List the events again next time. The number of the last message does not show that another process has cancelled
    // one.
    if (due.length > 0) this.#listed = undefined;
    const ids = await this.#publishAll(side.stream, due);
    return { ids, left: next === undefined ? Infinity : Math.max(0, millisecondsOf(next.time) + 1 - Date.now()) };
  }

  /** Returns the subject of one event, or of all. */
  #subjects(id = "*"): string {
    return `${this.#side.prefix}.${id}.${this.#bus.prefix}.>`;
  }

  /** Lists the events in the order in which they are due. */
  async #read(): Promise<readonly DelayedEvent[]> {
    const stream = (await this.#side.open(false))?.stream;
    if (stream === undefined) return [];
    // The server lists subjects without reading the messages.
    const { state: { subjects = {} } } = await stream.insist(
      () => stream.manager.streams.info(stream.name, { subjects_filter: this.#subjects() }),
      () => false,
    );
    return Object.keys(subjects).sort().flatMap((subject) => {
      const [id] = subject.slice(stream.prefix.length + 1).split(".", 1);
      const time = parseDueTime(id);
      const topic = topicOfSubject(`${stream.prefix}.${id}.${this.#bus.prefix}`, subject);
      return time === undefined ? [] : [{ id, time, topic, subject }];
    });
  }

  /**
   * Publishes events.
   *
   * @param delayed the stream of the delayed events
   * @param due the events to publish
   * @returns the ids of the published events, without those that another process publishes or has cancelled
   * @throws {BusError} If one of them cannot be published. If the stream refuses it for good, the others are published
   * all the same.
   */
  async #publishAll(delayed: Stream, due: readonly DelayedEvent[]): Promise<string[]> {
    const published: string[] = [];
    let refused: RefusedEventError | undefined;
    for (let at = 0; at < due.length; at += EVENTS) {
      const { last } = await this.#bus.info();
      const some = due.slice(at, at + EVENTS).map((message) => this.#publishOne(delayed, message, last));
      const results = await Promise.allSettled(some);
      for (const result of results) {
        if (result.status === "fulfilled") published.push(...result.value === undefined ? [] : [result.value]);
        else if (result.reason instanceof RefusedEventError) refused ??= result.reason;
        else throw this.#toError("publish a delayed event", result.reason);
      }
    }
    if (refused !== undefined) throw refused;
    return published;
  }

  async #publishOne(delayed: Stream, { id, subject }: DelayedEvent, last: number): Promise<string | undefined> {
    const { manager: { streams }, name, prefix } = delayed;
    const message = await streams.getMessage(name, { last_by_subj: subject });
    if (message === null) return undefined;
    const { seq: sequence, data, time } = message;
    const lines = headersOfStored(message);
    const { via, headers } = readHeaders(lines);
    const after = valueOf(lines, AFTER);
    const target = subject.slice(`${prefix}.${id}.`.length);
    if (after !== undefined && await this.#isPublished(target, id, Number(after), time.getTime())) {
      await removeMessage(delayed, sequence);
      return undefined;
    }
    const kept = lines.filter(([name]) => ![MESSAGE_ID, AFTER, EXPECTED].includes(name));
    const seq = await replaceMessage(delayed, { subject, revision: sequence }, data, [...kept, [AFTER, `${last}`]]);
    if (seq === undefined) return undefined;
    const published = await this.#publisher.publish(target, data, { via, headers, deduplicationId: id });
    await removeMessage(delayed, seq);
    return published.id;
  }

  #toError(action: string, error: unknown): unknown {
    if (error instanceof BusError) return error;
    const { address } = this.#bus.connection;
    return new BusError(`cannot ${action} at ${address}: ${jetStreamReason(error)}`, { cause: error });
  }

  /**
   * Searches the bus for an event that a process has claimed.
   *
   * @param subject the subject of the event
   * @param id the id of the delayed event
   * @param after the last event of the bus before the claim
   * @param claimedAt the time when the server stored the claim, in milliseconds since 1970
   */
  async #isPublished(subject: string, id: string, after: number, claimedAt: number): Promise<boolean> {
    for (let from = after + 1;;) {
      const found = await nextMessage(this.#bus, from, subject);
      // By then, the process that claimed the event has given up publishing it.
      if (found === null || found.time.getTime() > claimedAt + 2 * PATIENCE_MS) return false;
      if (valueOf(headersOfStored(found), MESSAGE_ID) === repeatableMessageId(id)) return true;
      from = found.seq + 1;
    }
  }
}

/** Returns the first message of a subject, from a sequence number on; `null` if there is none. */
function nextMessage({ manager, name }: Stream, from: number, subject: string): Promise<StoredMsg | null> {
  // The client's types lack the subject.
  const query = { seq: from, next_by_subj: subject };
  return manager.streams.getMessage(name, query);
}

/** Removes a message. Returns whether it existed. */
async function removeMessage({ manager, name }: Stream, sequence: number): Promise<boolean> {
  try {
    return await manager.streams.deleteMessage(name, sequence, false);
  } catch (error) {
    if (error instanceof JetStreamApiError && MISSING.test(error.message)) return false;
    throw error;
  }
}
