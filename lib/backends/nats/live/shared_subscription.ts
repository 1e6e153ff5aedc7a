/**
 * Receives the events of a server without a stream for several subscriptions of a bus.
 *
 * @module
 */
import { Interest, type Wanted } from "../../../bus/subscription/interest.ts";
import { LiveSource } from "../../../bus/subscription/live_source.ts";
import { queuedBytes } from "../../../bus/subscription/subscription.ts";
import { BusError } from "../../../errors/bus_error.ts";
import type { BusEvent } from "../../../event/event.ts";
import { FilterTree } from "../../../filter/filter.ts";
import { increasing, systemClock } from "../../../time/clock.ts";
import { classifyNatsError, natsReason } from "../error_reason.ts";
import type { Msg, Subscription } from "../library.ts";
import { readLiveMessage } from "../message.ts";
import type { ConnectionListener, ServerConnection } from "../server_connection.ts";
import { randomName, subjectOfFilter } from "../subject.ts";

/** Maximum bytes of the events that wait until a gap is reported. If there are more, all are delivered before that. */
const MAX_HELD_BYTES = 4 * 1024 * 1024;

/** Receives the events that match the filters of some subscriptions. */
export class SharedSubscription extends LiveSource implements ConnectionListener {
  readonly #connection: ServerConnection;
  readonly #prefix: string;
  readonly #interest: SubjectInterest;
  readonly #clock = increasing(systemClock);
  /** The events since the connection was lost, until the gap before them is reported. */
  #held: BusEvent[] | undefined;
  #heldBytes = 0;

  /**
   * @param connection the connection to the server
   * @param prefix the prefix of the bus's subjects
   * @param onEnd is called once when it has ended
   */
  constructor(connection: ServerConnection, prefix: string, onEnd: () => void) {
    super(connection.address, onEnd);
    this.#connection = connection;
    this.#prefix = prefix;
    this.#interest = new SubjectInterest(connection, {
      all: subjectOfFilter(prefix, ">"),
      onMessage: (message) => this.#receive(message),
      onLost: (error) => this.lost(error),
    });
    connection.add(this);
  }

  override want(filter: string): Promise<void> | undefined {
    return this.#interest.want(subjectOfFilter(this.#prefix, filter));
  }

  override unwant(filter: string): void {
    this.#interest.unwant(subjectOfFilter(this.#prefix, filter));
  }

  /** Checks that the server lets this client receive every event. Call it before adding any filter. */
  override async checkAccess(): Promise<void> {
    await this.want(">");
    await this.#interest.drop(subjectOfFilter(this.#prefix, ">"));
  }

  down(): void {
    this.#held ??= [];
    this.#interest.renew();
  }

  /** The client has subscribed again. Events that were published in between are lost. */
  async up(): Promise<void> {
    await this.#gap("was away");
  }

  async full(): Promise<void> {
    if (this.#interest.wantAll()) await this.#gap("refused a subscription beyond its limit");
  }

  lost(error: BusError): void {
    this.fail(error);
  }

  protected override release(): void {
    this.#connection.delete(this);
    this.#interest.end();
  }

  async #gap(cause: string): Promise<void> {
    // Events are lost until the servers know all subscriptions. If the connection is lost before that, the next one
    // reports the gap.
    if (!await this.#interest.settled()) return;
    this.reportGap(cause);
    this.#deliverHeld();
  }

  #deliverHeld(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    this.#heldBytes = 0;
    for (const event of held) this.deliver(event);
  }

  #receive(message: Msg): void {
    const event = readLiveMessage(this.#prefix, message, this.#clock);
    if (this.#held === undefined) return this.deliver(event);
    this.#held.push(event);
    this.#heldBytes += queuedBytes(event);
    if (this.#heldBytes > MAX_HELD_BYTES) this.#deliverHeld();
  }
}

/**
 * Maximum number of members of the group that are dropped at once. Each waits for a ping of its own. With 20,000 pings
 * under way, the NATS client takes half a second for the answers.
 */
const MAX_DRAINING = 1000;

/**
 * Maximum number of subscriptions. For further subjects, the server sends all events. Each subscription takes 1 KB in
 * every server of a cluster.
 */
const MAX_SUBSCRIPTIONS = 100_000;

/** The state of a subject that has readers, or recently had some. */
interface WantedSubject extends Wanted {
  /** Whether its events come by the queue group. */
  isMember: boolean;
  /** `undefined` if there were too many subscriptions. The subscription to all events then replaces it. */
  subscription: Subscription | undefined;
}

/** Options of a {@linkcode SubjectInterest}. */
export interface SubjectInterestOptions {
  /** The subject that includes all others. */
  readonly all: string;
  /** Receives each event once. */
  readonly onMessage: (message: Msg) => void;
  /** Is called when the server has ended a subscription. */
  readonly onLost: (error: BusError) => void;
  /** How long to keep a subject without readers, in milliseconds. `@default {10_000}` */
  readonly unusedMs?: number;
  /** As {@linkcode MAX_SUBSCRIPTIONS}. */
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
export class SubjectInterest extends Interest<WantedSubject> {
  readonly #connection: ServerConnection;
  readonly #options: SubjectInterestOptions;
  readonly #maxSubscriptions: number;
  /** The subjects with wildcards, until the server has dropped them. */
  readonly #patterns = new FilterTree<WantedSubject>();
  /** The name of the queue group, which no other connection has. */
  #group = randomName();
  #subscriptions = 0;
  /** Number of members that are being dropped. */
  #draining = 0;
  /** Whether the subscription to all events stands for every other one. */
  #wantsAll = false;
  /** The result of {@linkcode settled} that all calls before the next microtask share. */
  #handled: Promise<boolean> | undefined;

  /**
   * @param connection the connection to the server
   * @param options the callbacks and the limits
   */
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
    const isNeeded = this.wanted.get(subject)?.isMember === false && this.#patterns.match(subject).size > 0;
    if (isNeeded) this.keep(subject);
    else this.drop(subject);
  }

  /** Whether the limit of draining subscriptions is reached. */
  protected override get isBusy(): boolean {
    return this.#draining >= MAX_DRAINING;
  }

  /** Drops a subject at once. Resolves when no further event comes for it. */
  async drop(subject: string): Promise<void> {
    const wanted = this.forget(subject);
    if (wanted === undefined) return;
    if (wanted.subscription === undefined) return this.unwant(this.#options.all);
    this.#subscriptions--;
    if (!wanted.isMember) return wanted.subscription.unsubscribe();
    this.#draining++;
    // The server may have chosen this member for events in flight. So read it until the server has dropped it.
    await wanted.subscription.drain().catch(() => {});
    this.#draining--;
    this.#patterns.delete(subject, wanted);
  }

  /**
   * Moves to another queue group while the connection is lost. The server may not know of the loss yet, and would send
   * a part of the events of the group to the old connection.
   */
  renew(): void {
    this.#group = randomName();
    for (const [subject, wanted] of this.wanted) {
      if (wanted.subscription === undefined || !wanted.isMember) continue;
      wanted.subscription.unsubscribe();
      wanted.subscription = this.#subscribe(subject, wanted);
    }
  }

  /**
   * Replaces all subscriptions by one to all events, since the server allows no more. Events are lost until the server
   * has subscribed.
   *
   * @returns `false` if that has been done before
   */
  wantAll(): boolean {
    if (this.#wantsAll) return false;
    this.#wantsAll = true;
    const { all } = this.#options;
    const replaced = [...this.wanted].filter(([subject, { subscription }]) =>
      subject !== all && subscription !== undefined
    );
    for (const [subject, wanted] of replaced) {
      wanted.subscription?.unsubscribe();
      wanted.subscription = undefined;
      wanted.isMember = true;
      this.#patterns.delete(subject, wanted);
      this.#subscriptions--;
    }
    // The server may have refused this one, too.
    const refused = this.wanted.get(all);
    if (refused !== undefined) {
      refused.subscription?.unsubscribe();
      refused.subscription = this.#subscribe(all, refused);
    }
    for (let i = 0; i < replaced.length; i++) this.want(all);
    return true;
  }

  /** Drops all subjects. */
  override end(): void {
    super.end();
    if (this.#connection.nats.isClosed()) return;
    for (const { subscription } of this.wanted.values()) subscription?.unsubscribe();
  }

  protected override add(subject: string): WantedSubject {
    const { all } = this.#options;
    const isPattern = /[*>]/.test(subject);
    const hasRoom = subject === all || (!this.#wantsAll && this.#subscriptions < this.#maxSubscriptions);
    const isMember = isPattern || !hasRoom || this.#patterns.match(subject).size > 0;
    const wanted: WantedSubject = {
      readers: 0,
      isMember,
      subscription: undefined,
      started: undefined,
      refusal: undefined,
    };
    if (!hasRoom) {
      wanted.started = this.want(all);
    } else {
      this.#subscriptions++;
      if (isPattern) this.#patterns.add(subject, wanted);
      wanted.subscription = this.#subscribe(subject, wanted);
      wanted.started = this.#start(wanted);
    }
    return wanted;
  }

  #subscribe(subject: string, wanted: WantedSubject): Subscription {
    return this.#connection.nats.subscribe(subject, {
      queue: wanted.isMember ? this.#group : undefined,
      callback: (error, message) => {
        if (error === null) {
          const isRepeated = wanted.isMember && this.wanted.get(message.subject)?.isMember === false;
          return isRepeated ? undefined : this.#options.onMessage(message);
        }
        const refusal = new BusError(
          classifyNatsError(error),
          `${this.#connection.address} does not send events: ${natsReason(error)}`,
        );
        wanted.refusal = refusal;
        if (wanted.started === undefined) this.#options.onLost(refusal);
      },
    });
  }

  async #start(wanted: WantedSubject): Promise<void> {
    await this.settled();
    if (wanted.refusal !== undefined) throw wanted.refusal;
  }

  /** Waits until the server has subscribed to all subjects. Returns `false` if the connection is lost before that. */
  settled(): Promise<boolean> {
    return this.#handled ??= this.#flush();
  }

  async #flush(): Promise<boolean> {
    // Yield one microtask, so that subjects added together share one ping.
    await undefined;
    this.#handled = undefined;
    try {
      // The server handles requests in order. So it has subscribed when it answers the ping.
      await this.#connection.nats.flush();
      await this.#connection.spread?.();
      return true;
    } catch {
      return false;
    }
  }
}
