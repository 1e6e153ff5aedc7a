/**
 * Receives the events of a server without a stream for several subscriptions of a bus.
 *
 * @module
 */
import { Interest, type InterestEntry } from "../../../core/bus/subscription/interest.ts";
import { LiveSource } from "../../../core/bus/subscription/live_source.ts";
import { estimateQueuedBytes } from "../../../core/bus/subscription/subscription.ts";
import type { RawEvent } from "../../../core/event/event.ts";
import { FilterTree } from "../../../core/filter/filter.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import { createIncreasingClock, systemClock } from "../../../platform/time/clock.ts";
import { classifyNatsError, describeNatsError } from "../error_reason.ts";
import type { Msg, Subscription } from "../library.ts";
import { readLiveMessage } from "../message.ts";
import { createRestartError } from "../move/mark.ts";
import type { ConnectionListener, ServerConnection } from "../server_connection.ts";
import { createRandomName, filterToSubjects } from "../subject.ts";

/** Maximum bytes of events buffered until a gap is reported. On overflow, the events precede the gap report. */
const MAX_BUFFERED_BYTES = 4 * 1024 * 1024;

/** Receives the events that match the filters of some subscriptions. */
export class SharedSubscription extends LiveSource implements ConnectionListener {
  readonly #connection: ServerConnection;
  readonly #prefix: string;
  readonly #interest: SubjectInterest;
  readonly #clock = createIncreasingClock(systemClock);
  /** The events since the connection was lost, until the gap before them is reported. */
  #bufferedEvents: RawEvent[] | undefined;
  #bufferedBytes = 0;

  /** @param onEnd called once when this subscription has ended */
  constructor(connection: ServerConnection, prefix: string, onEnd: () => void) {
    super(connection.address, onEnd);
    this.#connection = connection;
    this.#prefix = prefix;
    this.#interest = new SubjectInterest(connection, {
      catchAllSubject: `${prefix}.>`,
      onMessage: (message) => this.#receive(message),
      onLost: (error) => this.onLost(error),
    });
    connection.addListener(this);
  }

  override addInterest(filter: string): Promise<void> | undefined {
    const starts = filterToSubjects(this.#prefix, filter).flatMap((subject) => this.#interest.acquire(subject) ?? []);
    return starts.length < 2 ? starts.at(0) : Promise.all(starts).then(() => {});
  }

  override removeInterest(filter: string): void {
    for (const subject of filterToSubjects(this.#prefix, filter)) this.#interest.release(subject);
  }

  /** Checks that the server lets this client receive every event. Call it before adding any filter. */
  override async checkAccess(): Promise<void> {
    await this.addInterest(">");
    await this.#interest.drop(`${this.#prefix}.>`);
  }

  onDisconnect(): void {
    this.#bufferedEvents ??= [];
    this.#interest.replaceQueueGroup();
  }

  /**
   * Handles a reconnect, after which the client has subscribed again. Events that were published in between are lost.
   */
  async onReconnect(): Promise<void> {
    await this.#reportGapWhenSubscribed("was away");
  }

  async onSubscriptionLimit(): Promise<void> {
    if (this.#interest.switchToCatchAll()) {
      await this.#reportGapWhenSubscribed("refused a subscription beyond its limit");
    }
  }

  onLost(error: BusError): void {
    this.fail(error);
  }

  protected override release(): void {
    this.#connection.removeListener(this);
    this.#interest.end();
  }

  async #reportGapWhenSubscribed(cause: string): Promise<void> {
    // Events are lost until the servers know all subscriptions. If the connection is lost before that, the next one
    // reports the gap.
    if (!await this.#interest.waitUntilSubscribed()) return;
    this.reportGap(cause);
    this.#deliverBuffered();
  }

  #deliverBuffered(): void {
    const buffered = this.#bufferedEvents ?? [];
    this.#bufferedEvents = undefined;
    this.#bufferedBytes = 0;
    for (const event of buffered) this.deliver(event);
  }

  #receive(message: Msg): void {
    const event = readLiveMessage(this.#prefix, message, this.#clock);
    if (event === "probe") return;
    if (event === "moved") return this.fail(createRestartError(this.#connection.address));
    if (this.#bufferedEvents === undefined) return this.deliver(event);
    this.#bufferedEvents.push(event);
    this.#bufferedBytes += estimateQueuedBytes(event);
    if (this.#bufferedBytes > MAX_BUFFERED_BYTES) this.#deliverBuffered();
  }
}

/**
 * Maximum number of members of the group that are dropped at once. Each waits for a ping of its own. With 20,000 pings
 * under way, the NATS client takes half a second for the answers.
 */
const MAX_DRAINING_SUBSCRIPTIONS = 1000;

/**
 * Maximum number of subscriptions. For further subjects, the server sends all events. Each subscription takes 1 KB in
 * every server of a cluster.
 */
const MAX_SUBSCRIPTIONS = 100_000;

/** The state of a subject that has readers, or recently had some. */
interface SubjectEntry extends InterestEntry {
  /** Whether the subject's events come by the queue group. */
  isInQueueGroup: boolean;
  /** The subject's subscription; `undefined` if there were too many, and the subscription to all events replaces it. */
  subscription: Subscription | undefined;
}

/** Options of a {@linkcode SubjectInterest}. */
export interface SubjectInterestOptions {
  /** The subject that includes all others. */
  readonly catchAllSubject: string;
  /** Receives each event once. */
  readonly onMessage: (message: Msg) => void;
  /** Called when the server has ended a subscription. */
  readonly onLost: (error: BusError) => void;
  /** How long to keep a subject without readers, in milliseconds. `@default {10_000}` */
  readonly unusedMs?: number;
  /** Maximum number of subscriptions. `@default {MAX_SUBSCRIPTIONS}` */
  readonly maxSubscriptions?: number;
}

/**
 * The subjects that a bus without a stream subscribes to. Each has a NATS subscription of its own, so that the
 * server sends no other events.
 *
 * Subjects with wildcards can overlap, as `a.*` and `*.b` do. So they are in one queue group: the server sends an event
 * to one member of a group. An event that several subjects match arrives once, also while subscriptions come and go.
 *
 * A group costs the servers twice as much for an event, and five times as much for a subscription. So a subject without
 * wildcards is not in it, unless one with wildcards matches it already. If one with wildcards comes later, the group
 * sends the same events again, and these are ignored. None is lost: the subject without wildcards keeps its
 * subscription for as long as a member of the group matches it.
 */
export class SubjectInterest extends Interest<SubjectEntry> {
  readonly #connection: ServerConnection;
  readonly #options: SubjectInterestOptions;
  readonly #maxSubscriptions: number;
  /** The subjects with wildcards, until the server has dropped them. */
  readonly #patterns = new FilterTree<SubjectEntry>();
  /** The name of the queue group, which no other connection has. */
  #queueGroup = createRandomName();
  #subscriptionCount = 0;
  /** Number of members that are being dropped. */
  #drainingCount = 0;
  /** Whether the subscription to all events stands for every other one. */
  #isCatchAllOnly = false;
  /** The result of {@linkcode waitUntilSubscribed} that all calls before the next microtask share. */
  #pendingFlush: Promise<boolean> | undefined;

  constructor(connection: ServerConnection, options: SubjectInterestOptions) {
    super(options.unusedMs);
    this.#connection = connection;
    this.#options = options;
    this.#maxSubscriptions = options.maxSubscriptions ?? MAX_SUBSCRIPTIONS;
  }

  /**
   * Drops a subject without readers. One outside the group stays while a member of the group matches it, since the
   * events that come by this member are ignored.
   */
  protected override dropUnused(subject: string): void {
    const isNeeded = this.entries.get(subject)?.isInQueueGroup === false && this.#patterns.match(subject).size > 0;
    if (isNeeded) this.scheduleDrop(subject);
    else this.drop(subject);
  }

  /** Whether the limit of draining subscriptions is reached. */
  protected override get isBusy(): boolean {
    return this.#drainingCount >= MAX_DRAINING_SUBSCRIPTIONS;
  }

  /** Drops a subject at once. Resolves when no further event comes for it. */
  async drop(subject: string): Promise<void> {
    const entry = this.deleteEntry(subject);
    if (entry === undefined) return;
    if (entry.subscription === undefined) return this.release(this.#options.catchAllSubject);
    this.#subscriptionCount--;
    if (!entry.isInQueueGroup) return entry.subscription.unsubscribe();
    this.#drainingCount++;
    // The server may have chosen this member for events in flight. So read it until the server has dropped it.
    await entry.subscription.drain().catch(() => {});
    this.#drainingCount--;
    this.#patterns.delete(subject, entry);
  }

  /**
   * Moves to another queue group while the connection is lost. The server may not know of the loss yet, and would send
   * a part of the events of the group to the old connection.
   */
  replaceQueueGroup(): void {
    this.#queueGroup = createRandomName();
    for (const [subject, entry] of this.entries) {
      if (entry.subscription === undefined || !entry.isInQueueGroup) continue;
      entry.subscription.unsubscribe();
      entry.subscription = this.#subscribe(subject, entry);
    }
  }

  /**
   * Replaces all subscriptions by one to all events, since the server allows no more. Events are lost until the server
   * has subscribed.
   *
   * @returns `false` if that has been done before
   */
  switchToCatchAll(): boolean {
    if (this.#isCatchAllOnly) return false;
    this.#isCatchAllOnly = true;
    const { catchAllSubject } = this.#options;
    const replaced = [...this.entries].filter(([subject, { subscription }]) =>
      subject !== catchAllSubject && subscription !== undefined
    );
    for (const [subject, entry] of replaced) {
      entry.subscription?.unsubscribe();
      entry.subscription = undefined;
      entry.isInQueueGroup = true;
      this.#patterns.delete(subject, entry);
      this.#subscriptionCount--;
    }
    // The server may have refused this one, too.
    const catchAllEntry = this.entries.get(catchAllSubject);
    if (catchAllEntry !== undefined) {
      catchAllEntry.subscription?.unsubscribe();
      catchAllEntry.subscription = this.#subscribe(catchAllSubject, catchAllEntry);
    }
    for (let i = 0; i < replaced.length; i++) this.acquire(catchAllSubject);
    return true;
  }

  /** Drops all subjects. */
  override end(): void {
    super.end();
    if (this.#connection.nats.isClosed()) return;
    for (const { subscription } of this.entries.values()) subscription?.unsubscribe();
  }

  protected override add(subject: string): SubjectEntry {
    const { catchAllSubject } = this.#options;
    const isPattern = /[*>]/.test(subject);
    const isWithinLimit = subject === catchAllSubject ||
      (!this.#isCatchAllOnly && this.#subscriptionCount < this.#maxSubscriptions);
    const isInQueueGroup = isPattern || !isWithinLimit || this.#patterns.match(subject).size > 0;
    const entry: SubjectEntry = {
      refCount: 0,
      isInQueueGroup,
      subscription: undefined,
      pendingStart: undefined,
      refusal: undefined,
    };
    if (!isWithinLimit) {
      entry.pendingStart = this.acquire(catchAllSubject);
    } else {
      this.#subscriptionCount++;
      if (isPattern) this.#patterns.add(subject, entry);
      entry.subscription = this.#subscribe(subject, entry);
      entry.pendingStart = this.#confirmSubscription(entry);
    }
    return entry;
  }

  #subscribe(subject: string, entry: SubjectEntry): Subscription {
    return this.#connection.nats.subscribe(subject, {
      queue: entry.isInQueueGroup ? this.#queueGroup : undefined,
      callback: (error, message) => {
        if (error === null) {
          const isDuplicate = entry.isInQueueGroup && this.entries.get(message.subject)?.isInQueueGroup === false;
          return isDuplicate ? undefined : this.#options.onMessage(message);
        }
        const refusal = new BusError(
          classifyNatsError(error),
          `${this.#connection.address} does not send events: ${describeNatsError(error)}`,
        );
        entry.refusal = refusal;
        if (entry.pendingStart === undefined) this.#options.onLost(refusal);
      },
    });
  }

  async #confirmSubscription(entry: SubjectEntry): Promise<void> {
    await this.waitUntilSubscribed();
    if (entry.refusal !== undefined) throw entry.refusal;
  }

  /** Waits until the server has subscribed to all subjects. Returns `false` if the connection is lost before that. */
  waitUntilSubscribed(): Promise<boolean> {
    return this.#pendingFlush ??= this.#flush();
  }

  async #flush(): Promise<boolean> {
    // Yield one microtask, so that subjects added together share one ping.
    await undefined;
    this.#pendingFlush = undefined;
    try {
      // The server handles requests in order. So it has subscribed when it answers the ping.
      await this.#connection.nats.flush();
      await this.#connection.waitForPropagation?.();
      return true;
    } catch {
      return false;
    }
  }
}
