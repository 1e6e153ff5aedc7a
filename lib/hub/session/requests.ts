/**
 * Handles the messages of one client: events to publish, and control messages. Messages are handled one after another.
 * An expensive one runs in time slices, so that it delays only this client's later messages.
 *
 * @module
 */
import {
  finishWork,
  isTurnOver,
  LONG_BYTES,
  someSteps,
  type Work,
  workSlice,
  yieldForLongStep,
  yieldToEventLoop,
} from "../../async/event_loop.ts";
import { Queue } from "../../async/queue.ts";
import { type Access, ownDeduplicationId } from "../../auth/access.ts";
import { withPublisher } from "../../auth/publisher_header.ts";
import { listCapabilities } from "../../bus/capabilities.ts";
import { EVENT_BYTES } from "../../bus/subscription/subscription.ts";
import { BusError } from "../../errors/bus_error.ts";
import { toErrorCode } from "../../errors/error_code.ts";
import { formatPublicError } from "../../errors/public_error.ts";
import { checkTopic, TopicError } from "../../event/topic.ts";
import { topicOf } from "../../event/type_and_id.ts";
import { FilterError } from "../../filter/filter.ts";
import { stackOf } from "../../runtime/errors.ts";
import { type ConnectionStatus, listedFilters } from "../../server/connection_status.ts";
import { type FilterOwner, MOST_FILTERS } from "../../server/filter_quota.ts";
import { canonicalTime } from "../../time/parse.ts";
import type { HubContext } from "../context.ts";
import type { FanOut } from "../delivery/fan_out.ts";
import { frameOf } from "../delivery/frames.ts";
import { type Envelope, EnvelopeError, isControl, membersOf, parseEnvelope, payloadOf } from "../protocol/envelope.ts";
import { AGREEMENT, OFFER } from "../protocol/founding.ts";
import { UNAUTHORIZED } from "../protocol/subprotocols.ts";
import { hasFoundingForm, parseSubscribe, parseTopic } from "../protocol/subscribe_request.ts";
import { SessionJobs } from "./jobs.ts";
import { ClientPublisher } from "./publisher.ts";
import type { ClientSession } from "./session.ts";
import { SessionSubscriptions } from "./subscriptions.ts";

/** The actions on a job. The type of a message has two underscores before the name. */
const ACTIONS = ["done", "retry", "fail", "release", "abandon", "lease", "extend", "log"] as const;

/** Options of {@linkcode ClientRequests}. */
export interface ClientRequestsOptions {
  /**
   * Whether the client may report the buses that an event has been on, and when it was published first; `undefined` if
   * its permissions decide.
   */
  readonly link: boolean | undefined;
  /** Resolves when messages may be handled; `undefined` means at once. */
  readonly begun: Promise<void> | undefined;
}

const strictUtf8 = new TextDecoder("utf-8", { fatal: true });

/** The requests of one client. */
export class ClientRequests implements FilterOwner {
  /** The client. */
  readonly session: ClientSession;
  readonly #publisher: ClientPublisher;
  readonly #shared: HubContext;
  readonly #link: boolean | undefined;
  readonly #subscriptions: SessionSubscriptions;
  readonly #jobs: SessionJobs;
  readonly #waiting = new Queue<{ readonly data: unknown; readonly bytes: number }>();
  /** Bytes of these messages. Each counts {@linkcode EVENT_BYTES} more than its length. */
  #waitingBytes = 0;
  /** Exists while a message takes long or waits for the bus. Resolves when it and all messages behind it are done. */
  #working: Promise<void> | undefined;
  /** Whether the filters of a request are being added. */
  #isSubscribing = false;
  /** Whether the hub is about to close the connection. */
  #isLeaving = false;

  /**
   * @param session of the client
   * @param fanOut where events are published and live events come from
   * @param shared state that all sessions use
   * @param options whether the client is a link, and when to start
   */
  constructor(session: ClientSession, fanOut: FanOut, shared: HubContext, { link, begun }: ClientRequestsOptions) {
    this.session = session;
    this.#publisher = new ClientPublisher(session, fanOut, shared);
    this.#shared = shared;
    this.#link = link;
    this.#subscriptions = new SessionSubscriptions(session, fanOut, shared);
    this.#jobs = new SessionJobs(session, shared);
    this.#working = begun?.then(() => this.#finish());
  }

  /** Exists while the client should send nothing, and resolves when it may send more. */
  get busy(): Promise<void> | undefined {
    return this.#working ?? this.#publisher.busy;
  }

  /**
   * Resolves when the bus has taken or refused every event that the client has sent so far. The caller closes the
   * connection then.
   */
  async published(): Promise<void> {
    this.#subscriptions.leave();
    await this.#working;
    await this.#publisher.settled();
  }

  /** Replaces the permissions of the client. Closes the session if it has a subscription or group that is now forbidden. */
  async changeAccess(access: Access): Promise<void> {
    this.session.access = access;
    this.session.isChecked = false;
    const work = this.#check(access);
    const isWanted = () => this.session.isOpen && this.session.access === access;
    if (!someSteps(work)) await this.#shared.work.finish(work, isWanted);
  }

  *#check(access: Access): Work {
    const filter = yield* this.#subscriptions.forbidden(access);
    const refusal = filter === undefined
      ? yield* this.#jobs.refusal(access)
      : `may not subscribe to ${JSON.stringify(filter)}`;
    // The permissions may have changed again meanwhile. Then another check is under way.
    if (this.session.access !== access) return;
    // A request under way can add filters that only the old permissions allow.
    if (refusal === undefined) this.session.isChecked = !this.#isSubscribing;
    else this.session.close(UNAUTHORIZED, `the permissions have changed: ${this.#name} ${refusal}`);
  }

  /** Stops accepting requests. Resolves when the bus has taken or refused every event that the client has sent before. */
  async leave(): Promise<void> {
    this.#isLeaving = true;
    await this.published();
  }

  /** Number of its filters. */
  get filters(): number {
    return this.#subscriptions.count;
  }

  /** Bytes of its messages that wait for the hub or the bus. */
  get waitingBytes(): number {
    return this.#waitingBytes + this.#publisher.bytes;
  }

  /** Closes the connection, since all clients together have too many filters. */
  dropFilters(): void {
    this.session.close(1013, MOST_FILTERS);
  }

  /**
   * Closes the connection and drops the messages that wait, since those of all clients together take too much memory.
   */
  dropMessages(): void {
    this.session.close(1013, "messages are sent faster than the hub and its bus take them, and most by this client");
    this.#dropWaiting();
    this.#publisher.drop();
  }

  /** The client, as the hub reports it. */
  get status(): ConnectionStatus {
    const { id, name, address, since, filters, behindMs, queuedBytes } = this.session;
    return {
      id: `${id}`,
      kind: "websocket",
      name,
      address,
      since,
      filters: listedFilters(filters),
      groups: this.#jobs.groups,
      behindMs,
      queuedBytes,
    };
  }

  /**
   * Drops all subscriptions, and gives back all jobs, once the session has closed. If the client has closed it, the hub
   * still publishes the events that wait.
   */
  close(): void {
    if (!this.session.hasLeft) this.#dropWaiting();
    this.#subscriptions.close();
    // If the hub has closed the connection, or is stopping, the jobs are not at fault.
    this.#jobs.close(this.session.hasLeft && !this.#isLeaving ? "abandon" : "close");
  }

  #dropWaiting(): void {
    this.#waiting.clear();
    this.#waitingBytes = 0;
  }

  /**
   * Handles a message.
   *
   * @param data text, or its bytes
   * @param bytes its length
   */
  receive(data: unknown, bytes: number): void {
    if (this.#isLeaving) {
      // A client that gets no answer sends its event again. One that waits for none would lose it, so stop that client.
      if (refAtEnd(data) !== undefined) return;
      this.session.closeSocket(1001, "the hub is ending");
    }
    // The client waits only briefly for this answer, so it must not wait for the bus.
    if (data === OFFER) return this.session.tellFrame(frameOf(AGREEMENT));
    if (this.#working !== undefined || (bytes > LONG_BYTES && isTurnOver())) {
      this.#wait(data, bytes);
      this.#working ??= this.#finish();
      return;
    }
    const work = this.#handle(data, bytes);
    if (work === undefined) return;
    const isDone = workSlice(work);
    if (!isDone || this.#subscriptions.starting !== undefined) this.#working = this.#finish(work);
  }

  #wait(data: unknown, bytes: number): void {
    this.#waiting.push({ data, bytes });
    this.#waitingBytes += bytes + EVENT_BYTES;
    this.#shared.messages.add(bytes + EVENT_BYTES);
  }

  /** Finishes a sliced task, then handles the messages that have come meanwhile. */
  async #finish(work?: Work): Promise<void> {
    const isOpen = () => this.session.isOpen;
    if (work !== undefined) await finishWork(work, isOpen);
    await this.#subscriptions.starting;
    for (let first; (first = this.#waiting.first) !== undefined;) {
      if (first.bytes > LONG_BYTES) await yieldForLongStep();
      else if (isTurnOver()) await yieldToEventLoop();
      // The messages may have been dropped meanwhile.
      if (this.#waiting.first !== first) break;
      this.#waiting.shift();
      this.#waitingBytes -= first.bytes + EVENT_BYTES;
      const more = this.#handle(first.data, first.bytes);
      if (more !== undefined && !workSlice(more)) await finishWork(more, isOpen);
      await this.#subscriptions.starting;
    }
    this.#working = undefined;
  }

  /** Handles a message. Returns a sliced task for a control message. */
  #handle(data: unknown, bytes: number): Work | undefined {
    let envelope: Envelope | undefined;
    try {
      const { maxMessageBytes } = this.#shared.limits;
      if (bytes > maxMessageBytes) {
        throw new EnvelopeError(`this message is too large: ${maxMessageBytes} bytes are allowed`, { code: "refused" });
      }
      envelope = parseEnvelope(textOf(data));
      if (isControl(envelope)) return this.session.isOpen ? this.#control(envelope) : undefined;
      this.#publish(envelope, bytes + EVENT_BYTES);
    } catch (error) {
      this.#refuse(error, envelope, envelope?.ref ?? refAtEnd(data));
    }
    return undefined;
  }

  #refuse(error: unknown, envelope: Envelope | undefined, ref: unknown): void {
    if (!isRefusal(error)) {
      // This is a bug in the hub. The other clients stay connected.
      this.#shared.options.log?.(`internal error: ${stackOf(error)}`);
      return this.session.close(1011, "the hub has failed to handle a message");
    }
    const subject = envelope && subjectOf(envelope);
    const culprit = error instanceof EnvelopeError && typeof subject !== "string" ? error.topic : undefined;
    this.session.refuse(
      toErrorCode(error),
      error instanceof BusError ? formatPublicError(error) : error.message,
      culprit ?? subject,
      ref,
    );
  }

  *#control(envelope: Envelope): Work {
    const { type, payload, ref } = envelope;
    // The request concerns the events that come after it.
    this.#shared.scheduler.distribute();
    try {
      const action = ACTIONS.find((name) => type === `__${name}`);
      if (action !== undefined) return this.#jobs.act(action, payload, ref);
      switch (type) {
        case "__subscribe":
          return yield* this.#subscribe(payload, ref, this.#isFounding(envelope));
        case "__unsubscribe": {
          const filters = yield* parseTopic(payload, this.#isFounding(envelope));
          return yield* this.#subscriptions.cancel(filters, membersOf(payload).request);
        }
        case "__work":
          return yield* this.#jobs.work(payload, ref);
        case "__leave":
          return this.#jobs.leave(payload, ref);
        case "__ping":
          return this.session.tell("__pong", payload);
        case "__identify":
          this.#identify(ref);
          return;
        default:
          throw new EnvelopeError(
            `the type ${JSON.stringify(type)} is reserved: a client sends __subscribe, __unsubscribe, __ping, ` +
              "__identify, __work, __leave, answers to jobs, and events",
          );
      }
    } catch (error) {
      this.#refuse(error, envelope, ref);
    }
  }

  #isFounding(request: Envelope): boolean {
    return !this.session.hasSubprotocol && hasFoundingForm(request);
  }

  *#subscribe(payload: unknown, ref: unknown, isFounding: boolean): Work {
    const request = yield* parseSubscribe(payload, ref, isFounding);
    this.#isSubscribing = true;
    try {
      const { access } = this.session;
      for (const filter of request.filters) {
        if (access?.maySubscribe(filter) === false) {
          const others = access.insteadOf(filter);
          throw new EnvelopeError(`${this.#name} may not subscribe to ${JSON.stringify(filter)}${others}`, {
            code: "forbidden",
            topic: filter,
          });
        }
        yield;
      }
      yield* this.#subscriptions.add(request);
    } finally {
      this.#isSubscribing = false;
      // The permissions may have changed between two slices.
      if (!this.session.isChecked && this.session.access !== undefined) yield* this.#check(this.session.access);
    }
  }

  async #identify(ref: unknown): Promise<void> {
    const { outage } = this.#shared.monitor;
    if (outage !== undefined) return this.session.tellError("unavailable", outage, undefined, ref);
    try {
      const { bus } = this.#shared;
      const identity = await bus.identity();
      this.session.tell("__identity", { identity, capabilities: listCapabilities(bus.capabilities), ref });
    } catch (error) {
      this.session.tellError(toErrorCode(error), formatPublicError(error), undefined, ref);
    }
  }

  #publish(envelope: Envelope, bytes: number): void {
    const topic = topicOf(envelope);
    checkTopic(topic);
    const payload = payloadOf(envelope);
    const { ref, via, deduplication_id, due, cron, tz } = envelope;
    if (this.session.access?.mayPublish(topic) === false) {
      throw new EnvelopeError(`${this.#name} may not publish ${JSON.stringify(topic)}`, { code: "forbidden" });
    }
    if (via !== undefined && !this.#mayLink) {
      // Not refused permanently: the link retries until the operator trusts it, and does not skip the event.
      return this.session.tellError(
        "forbidden",
        `cannot publish ${JSON.stringify(topic)} with "via": ${this.#name} is not a link; ` +
          "the operator of this hub can add the word link to its token",
        topic,
        ref,
      );
    }
    const copied = this.#mayLink && envelope.time !== undefined ? canonicalTime(envelope.time) : undefined;
    const deduplicationId = ownDeduplicationId(this.session.access, deduplication_id);
    const headers = withPublisher(envelope.headers, this.session.access, this.#shared.bus);
    this.#publisher.publish({
      topic,
      payload,
      options: { via, headers, time: copied, deduplicationId, due, cron, timeZone: tz },
      follows: envelope.follows,
      ref,
      bytes,
    });
  }

  get #mayLink(): boolean {
    return this.#link ?? this.session.access?.mayLink ?? true;
  }

  get #name(): string {
    return this.session.name ?? "this connection";
  }
}

/** Whether an error is the client's. Any other is a bug in the hub. */
function isRefusal(error: unknown): error is Error {
  return error instanceof EnvelopeError || error instanceof TopicError || error instanceof FilterError ||
    error instanceof BusError;
}

/** The topic or filter of a refused message. */
function subjectOf(envelope: Envelope): unknown {
  if (!isControl(envelope)) return envelope.id === "" ? envelope.type : `${envelope.type}:${envelope.id}`;
  return membersOf(envelope.payload).topic;
}

/**
 * The `ref` of a message that cannot be read, if it is a number and comes last. The client waits for an answer with it.
 * Only the end is scanned, since the message may be oversized.
 */
function refAtEnd(data: unknown): number | undefined {
  const [, ref] = /"ref":\s*(\d{1,15})\s*\}\s*$/.exec(typeof data === "string" ? data.slice(-100) : "") ?? [];
  return ref === undefined ? undefined : Number(ref);
}

function textOf(data: unknown): string {
  if (typeof data === "string") return data;
  if (!(data instanceof ArrayBuffer || ArrayBuffer.isView(data))) throw new EnvelopeError("this is not text");
  try {
    return strictUtf8.decode(data);
  } catch {
    throw new EnvelopeError("this is not UTF-8");
  }
}
