/**
 * Follows a stream with a push consumer. Its heartbeats report how far the server has scanned for a filter. Without
 * them, removed events of other topics would count as a gap.
 *
 * @see https://docs.nats.io/nats-concepts/jetstream/consumers
 * @module
 */
import type { Page } from "../../../core/bus/subscription/log.ts";
import type { TailListener } from "../../../core/bus/subscription/tail.ts";
import type { RawEvent } from "../../../core/event/event.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { classifyNatsError, describeNatsError } from "../error_reason.ts";
import type { Offset } from "../event_id.ts";
import type { Msg, Subscription } from "../library.ts";
import { readMessage } from "../message.ts";
import type { ConnectionListener } from "../server_connection.ts";
import { addReader } from "./consumers.ts";
import { findLastRemoved, insertGap, type SequenceJump, toPage } from "./gap.ts";
import { StreamInterest } from "./interest.ts";
import { fetchOffset, findResumption } from "./rollback.ts";
import type { Stream } from "./stream.ts";

/** Maximum time between two messages from the server, in milliseconds. Without events it sends heartbeats. */
const HEARTBEAT_INTERVAL_MS = 1000;

/** Number of such intervals without a message after which a consumer is lost. An election takes no less. */
const MAX_SILENT_INTERVALS = 4;

/**
 * The heartbeat interval of a consumer with changing filters, in milliseconds: the minimum that a server accepts. Only
 * heartbeats move the tail past unwanted events. A replay that is ahead waits for that, and a consumer with a new
 * subject reads its events from there.
 */
const SELECTION_HEARTBEAT_INTERVAL_MS = 100;

/**
 * Number of skipped events after which an offset gets the time of the last one. A time shows the loss of events only
 * while its own event is stored.
 */
const MAX_SKIPPED_EVENTS = 1000;

/**
 * Follows a stream until the signal is aborted. After a reconnect, a lost message or a change of the filters, a new
 * consumer continues.
 *
 * @param filters a fixed list of filters, or an interest that changes
 * @throws {BusError} If the stream is removed or replaced, or the server refuses a request.
 */
export async function followStream(
  stream: Stream,
  listener: TailListener<Offset>,
  signal: AbortSignal,
  filters: readonly string[] | StreamInterest,
): Promise<void> {
  const interest = filters instanceof StreamInterest ? filters : undefined;
  let current: PushConsumer | undefined;
  interest?.watch(() => current?.wake(), signal);
  const append = (page: Page<Offset>) => {
    listener.append(page);
    return page.reached;
  };
  let offset: Offset | undefined;
  while (!signal.aborted) {
    const subjects = filters instanceof StreamInterest ? filters.updateSubjects() : stream.toFilterSubjects(filters);
    using consumer = current = new PushConsumer(stream, subjects, signal);
    try {
      const { after, gaps, purges } = await consumer.requestWithRetry(async () => {
        const start = await findStart(stream, offset, signal);
        await consumer.create(
          start.after.sequence,
          interest === undefined ? HEARTBEAT_INTERVAL_MS : SELECTION_HEARTBEAT_INTERVAL_MS,
        );
        return start;
      });
      if (offset === undefined) listener.start(after);
      offset = append(toPage(stream, after, { subjects, arrivals: gaps, purges }));
      if (interest !== undefined) {
        while (consumer.isCatchingUp) offset = append(await consumer.readPage(offset, interest));
        offset = append({ entries: [], reached: await consumer.skipPassed(offset) });
        interest.confirm();
      }
      while (!interest?.hasChanged) {
        offset = append(await consumer.readPage(offset));
        if (offset.passed - offset.sequence > MAX_SKIPPED_EVENTS) {
          offset = append({ entries: [], reached: await consumer.skipPassed(offset) });
        }
      }
      // The next consumer cannot determine whether removed events matched, so this one advances past them first.
      const lastRemoved = findLastRemoved(await consumer.requestWithRetry(() => stream.fetchState()));
      while (offset.passed < lastRemoved) offset = append(await consumer.readPage(offset));
      offset = await consumer.skipPassed(offset);
    } catch (error) {
      if (!(error instanceof ConsumerLostError)) throw error;
      listener.reportInterruption();
    }
  }
}

/** Returns where the next consumer begins, and the gaps that have opened since the last one ended at an offset. */
async function findStart(stream: Stream, offset: Offset | undefined, signal: AbortSignal) {
  const state = await stream.fetchState(offset);
  const { head, purges } = state;
  if (offset === undefined) return { after: head, gaps: [], purges };
  if (offset.streamId !== stream.id) {
    throw new BusError(
      "gap",
      `the stream ${JSON.stringify(stream.name)} at ${stream.connection.address} was created again, ` +
        "and events may have been missed",
    );
  }
  const { after, gap } = await findResumption(stream, state, offset, signal);
  if (gap !== undefined) return { after, gaps: [gap], purges };
  return { after, gaps: insertGap(stream, [], [{ at: 0, after: after.passed, before: Infinity }], state), purges };
}

/** The error for a consumer that has ended. Another consumer can continue. */
class ConsumerLostError extends Error {}

/** The messages that a consumer has received. */
interface ReceivedBatch {
  readonly events: RawEvent[];
  /** The positions among the events where the stream may have removed some. */
  readonly jumps: SequenceJump[];
  /** The sequence up to which the server has searched. */
  scannedSequence: number;
}

/** One JetStream consumer whose events the server pushes. */
class PushConsumer implements ConnectionListener, Disposable {
  readonly #stream: Stream;
  readonly #subjects: readonly string[];
  readonly #signal: AbortSignal;
  /** The name of the consumer, once the server has created it. */
  #name: string | undefined;
  #inbox: Subscription | undefined;
  /**
   * The unread messages. The server's flow control bounds them, since it is answered only when they are read.
   * `"answered"` marks when the server had such an answer.
   */
  #messages: (Msg | "answered")[] = [];
  /** Number of requests for flow control whose answer the server lacked when it sent the last message that was read. */
  #openRequests = 0;
  #waiter: { receive?(): void; reject(error: Error): void } | undefined;
  #failure: Error | undefined;
  /** Number of events that the consumer has delivered. */
  #deliveredCount = 0;
  /** Number of events that the stream had for the consumer when that was created. */
  #initialBacklog = 0;
  /** Whether the server had further events for the consumer after the last one, or may have held back new ones. */
  #hasPending = false;
  #silentIntervals = 0;
  #heartbeatTimer: ReturnType<typeof setInterval> | undefined;

  constructor(stream: Stream, subjects: readonly string[], signal: AbortSignal) {
    this.#stream = stream;
    this.#subjects = subjects;
    this.#signal = signal;
    stream.connection.addListener(this);
    signal.addEventListener("abort", this.#end);
  }

  /** Creates the consumer on the server. */
  async create(after: number, heartbeatMs: number): Promise<void> {
    const stream = this.#stream;
    const { name, num_pending, delivered } = await addReader(stream, (name) => ({
      ...stream.createConsumerConfig({ after }, this.#subjects),
      deliver_subject: this.#openInbox(name),
      flow_control: true,
      idle_heartbeat: heartbeatMs * 1e6,
    }));
    if (this.#failure !== undefined) return stream.removeConsumer(name);
    this.#name = name;
    this.#hasPending = num_pending > 0;
    this.#initialBacklog = num_pending + delivered.consumer_seq;
    this.#heartbeatTimer = realTime.setInterval(() => this.#checkSilence(), HEARTBEAT_INTERVAL_MS);
  }

  /** Ends a consumer that is silent although its connection works. A lost connection ends it, too. */
  async #checkSilence(): Promise<void> {
    if (++this.#silentIntervals !== MAX_SILENT_INTERVALS) return;
    // On an overloaded machine, a heartbeat may still be in flight.
    await this.#stream.connection.nats.flush().catch(() => {});
    if (this.#silentIntervals >= MAX_SILENT_INTERVALS && this.#stream.connection.isConnected) this.#end();
  }

  /** Subscribes to the messages of the consumer with a name, and drops those of an earlier one. Returns the subject. */
  #openInbox(name: string): string {
    if (this.#failure !== undefined) throw this.#failure;
    const { nats, address } = this.#stream.connection;
    this.#inbox?.unsubscribe();
    this.#messages = [];
    this.#inbox = nats.subscribe(`_INBOX.${name}`, {
      callback: (error, message) => {
        if (error !== null) {
          const text = `${address} does not send events: ${describeNatsError(error)}`;
          return this.onLost(new BusError(classifyNatsError(error), text));
        }
        this.#silentIntervals = 0;
        this.#messages.push(message);
        this.wake();
      },
    });
    return this.#inbox.getSubject();
  }

  /** Sends a request until it succeeds. Rejects at once when the consumer ends. */
  requestWithRetry<Result>(request: () => Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) return reject(this.#failure);
      this.#waiter = { reject };
      this.#stream.requestWithRetry(request, () => this.#failure === undefined).then(resolve, reject);
    });
  }

  /** Whether the consumer has yet to deliver events that were stored before it was created. */
  get isCatchingUp(): boolean {
    return this.#deliveredCount < this.#initialBacklog;
  }

  /**
   * Waits for the entries after an offset.
   *
   * @param interest the interest whose newly added subjects are left out of the page
   */
  async readPage(offset: Offset, interest?: StreamInterest): Promise<Page<Offset>> {
    const stream = this.#stream;
    const { events, jumps, scannedSequence } = await this.#receive(offset.passed);
    const state = jumps.length === 0 ? undefined : await this.requestWithRetry(() => stream.fetchState());
    const arrivals = state === undefined ? events : insertGap(stream, events, jumps, state);
    const filtered = interest &&
      arrivals.filter((arrival) => arrival instanceof Error || interest.wasSubscribed(arrival.topic));
    const subjects = this.#subjects;
    return toPage(stream, offset, { subjects, arrivals: filtered ?? arrivals, scannedSequence, purges: state?.purges });
  }

  /**
   * Returns an offset from which a reader does not scan the skipped events again. With other subjects, it would find
   * events there that are older than its subscription.
   */
  async skipPassed(offset: Offset): Promise<Offset> {
    if (offset.passed === offset.sequence) return offset;
    const passed = await this.requestWithRetry(() => fetchOffset(this.#stream, offset.passed, this.#signal));
    return { ...passed, purges: offset.purges };
  }

  /** Ends the wait of {@linkcode readPage} with an empty page. */
  wake(): void {
    this.#waiter?.receive?.();
  }

  /**
   * Waits for messages, and reads all that have come.
   *
   * @param scannedSequence the sequence up to which the server has searched so far
   */
  async #receive(scannedSequence: number): Promise<ReceivedBatch> {
    if (this.#failure === undefined && this.#messages.length === 0) {
      await new Promise<void>((receive, reject) => this.#waiter = { receive, reject });
    }
    if (this.#failure !== undefined) throw this.#failure;
    const received: ReceivedBatch = { events: [], jumps: [], scannedSequence };
    const messages = this.#messages;
    this.#messages = [];
    for (const message of messages) {
      if (message === "answered") {
        this.#openRequests--;
        continue;
      }
      const parsed = readMessage(this.#stream, message);
      if (parsed === undefined) {
        this.#readStatus(message, received);
        continue;
      }
      if (parsed.consumerSequence !== ++this.#deliveredCount) throw new ConsumerLostError();
      // On a replica that lags, a consumer may begin earlier than requested.
      if (parsed.sequence <= scannedSequence) continue;
      this.#recordJump(received, parsed.sequence);
      received.events.push(parsed.event);
      received.scannedSequence = parsed.sequence;
      this.#hasPending = parsed.pending > 0 || this.#openRequests > 0;
    }
    return received;
  }

  /** Handles a heartbeat, or a request for flow control. */
  #readStatus(message: Msg, received: ReceivedBatch): void {
    const { headers } = message;
    if (headers?.code !== 100) return;
    if (message.reply) this.#answerFlowControl(message);
    const flowControlSubject = headers.get("Nats-Consumer-Stalled");
    if (flowControlSubject !== "") this.#stream.connection.nats.publish(flowControlSubject);
    const delivered = headers.get("Nats-Last-Consumer");
    if (delivered === "") return;
    if (Number(delivered) !== this.#deliveredCount) throw new ConsumerLostError();
    const scannedSequence = Number(headers.get("Nats-Last-Stream"));
    this.#recordJump(received, scannedSequence + 1);
    received.scannedSequence = Math.max(received.scannedSequence, scannedSequence);
    // A server that waits for this client may have more events.
    this.#hasPending = flowControlSubject !== "";
    if (!this.#hasPending) this.#initialBacklog = 0;
  }

  /** Answers a request for flow control. Until the server has the answer, it may stop at any event, without notice. */
  #answerFlowControl(request: Msg): void {
    request.respond();
    this.#openRequests++;
    this.#hasPending = true;
    // A lost connection ends the consumer.
    this.#stream.connection.nats.flush().then(() => this.#messages.push("answered"), () => {});
  }

  /** Records a jump in the sequence. If the consumer was up to date, a filter explains it: these were other topics. */
  #recordJump({ events, jumps, scannedSequence }: ReceivedBatch, before: number): void {
    const isUnexplained = this.#hasPending || this.#stream.omitRedundantFilter(this.#subjects).length === 0;
    if (before > scannedSequence + 1 && isUnexplained) {
      jumps.push({ at: events.length, after: scannedSequence, before });
    }
  }

  /** Handles a reconnect. The server may have restarted, and messages may be lost. */
  onReconnect(): void {
    this.#end();
  }

  onLost(error: Error): void {
    this.#failure ??= error;
    this.#waiter?.reject(this.#failure);
  }

  readonly #end = () => this.onLost(new ConsumerLostError());

  [Symbol.dispose](): void {
    const { connection } = this.#stream;
    this.#end();
    realTime.clearInterval(this.#heartbeatTimer);
    this.#signal.removeEventListener("abort", this.#end);
    connection.removeListener(this);
    this.#inbox?.unsubscribe();
    if (this.#name !== undefined && connection.isConnected) this.#stream.removeConsumer(this.#name);
  }
}
