/**
 * NATS as a bus. It connects hubs, 9P servers and programs on many machines, where a directory on one machine does not
 * suffice. A topic is a subject below a prefix, so any NATS client can take part.
 *
 * A server alone only passes events on. A JetStream stream also stores them. A subscription is then a position in the
 * stream.
 *
 * @module
 */
import { AbstractBus } from "../../bus/abstract_bus.ts";
import type { Published, PublishOptions, Selection, SubscribeOptions, Subscription } from "../../bus/bus.ts";
import type { DelayedEvents } from "../../bus/delayed.ts";
import { BusError, RefusedEventError } from "../../bus/errors.ts";
import { checkedPayload } from "../../bus/event/payload.ts";
import { checkedPublishOptions } from "../../bus/event/publish_options.ts";
import { refuseRecurrence } from "../../bus/recurrence.ts";
import { checkTopic } from "../../bus/event/topic.ts";
import { identityOf } from "../../bus/identity.ts";
import { LiveSelection } from "../../bus/subscription/live_source.ts";
import { Backlog, QueuedSubscription } from "../../bus/subscription/queued.ts";
import { MAX_COMPARED_FILTERS } from "../../bus/subscription/shared_readers.ts";
import type { Jobs, WorkGroups, WorkOptions } from "../../bus/work.ts";
import { waitAtMost } from "../../internal/async/timers.ts";
import { type NatsAddress, parseNatsAddress } from "./address.ts";
import { NatsDelayedEvents } from "./delayed_events.ts";
import { parsePosition } from "./event_id.ts";
import { SharedSubscription } from "./live/shared_subscription.ts";
import { SubscriptionBarrier } from "./live/subscription_barrier.ts";
import type { NatsOptions } from "./options.ts";
import { NatsPublisher } from "./publisher.ts";
import { ServerConnection } from "./server_connection.ts";
import { SharedConsumer, type SharedConsumerReader } from "./stream/shared_consumer.ts";
import { Stream } from "./stream/stream.ts";
import { StreamSubscription } from "./stream/subscription.ts";
import { subjectOf } from "./subject.ts";
import { checkNatsOptions, GroupConsumer } from "./work/group_consumer.ts";
import { JobRecords } from "./work/job_records.ts";
import { type GroupSource, NatsGroups } from "./work/nats_groups.ts";
import { NatsWorker } from "./work/nats_worker.ts";

/** Maximum number of shared consumers for different filters. Further subscriptions share one for all events. */
const MAX_CONSUMERS = 16;
/** Maximum time for published events to arrive when the bus is closed, in milliseconds. */
const CLOSE_MS = 5000;

/** The parts of a connected bus. */
interface Connected {
  readonly connection: ServerConnection;
  readonly stream: Stream | undefined;
  readonly publisher: NatsPublisher;
  /** The parts that a bus has only with a stream. */
  readonly stored: StoredParts | undefined;
}

interface StoredParts extends GroupSource {
  readonly delayed: NatsDelayedEvents;
}

/**
 * A bus on NATS.
 *
 * While NATS is away, published events are queued. An event that was not acknowledged is sent again. A stream
 * recognizes such an event; without a stream, subscribers may receive it twice. Publishing fails after two minutes, or
 * after the time for which the stream recognizes events.
 *
 * With a stream, a subscription resumes when NATS is back, and a slow one takes the memory of a batch or two. Without
 * one, a subscription loses the events that are published while NATS is away, and reports a gap. A slow one ends with a
 * `SlowConsumerError`.
 *
 * @example
 * ```ts
 * import { NatsBus } from "@ollie/ollie/nats";
 *
 * async function printColors(server: string): Promise<void> {
 *   await using bus = new NatsBus(`${server}/app`, { stream: "EVENTS", createStream: true });
 *   for await (const { payload } of bus.subscribe("color", { from: "start" })) {
 *     console.log(new TextDecoder().decode(payload));
 *   }
 * }
 * ```
 */
export class NatsBus extends AbstractBus {
  /** The work groups of the stream; `undefined` without a stream. */
  readonly groups?: WorkGroups;
  /**
   * The delayed events, which this object publishes when they are due, once it has connected; `undefined` without a
   * stream.
   */
  readonly later?: DelayedEvents;
  /** Subscribes to live events by filters that change; `undefined` with a stream. */
  readonly select?: (options?: SubscribeOptions) => Selection;
  readonly #address: NatsAddress;
  readonly #options: NatsOptions;
  readonly #backlog: Backlog;
  readonly #subscriptions = new Set<StreamSubscription | QueuedSubscription>();
  readonly #consumers = new Set<SharedConsumer>();
  /**
   * Receives live events for all subscriptions. It is `undefined` if there are no subscriptions, or if the bus has a
   * stream.
   */
  #live: SharedSubscription | undefined;
  readonly #workers = new Set<NatsWorker>();
  /** Connections to each server of a cluster; `undefined` if there is one server, or no selection. */
  #barrier: SubscriptionBarrier | undefined;
  #connecting: Promise<Connected> | undefined;
  #connected: Connected | undefined;
  /** The identity, and the name that it was computed from. */
  #identity: { readonly name: string; readonly made: Promise<string> } | undefined;
  #closed = false;

  /**
   * Does not connect yet.
   *
   * @param address `nats://[USER:PASSWORD@]HOST[:PORT][,HOST…]/PREFIX`, or `tls://` for an encrypted connection
   * @param options options of the bus
   * @throws {BusError} If the text is not such an address.
   */
  constructor(address: string, options: NatsOptions = {}) {
    super();
    this.#address = parseNatsAddress(address);
    this.#options = options;
    this.#backlog = new Backlog(options.maxQueueBytes);
    if (options.stream === undefined) {
      this.select = (options = {}) => this.#select(options);
      return;
    }
    this.groups = new NatsGroups(() => this.#connectToStream("list the work groups"));
    const delayed = async () => (await this.#connectToStream("read the delayed events")).delayed;
    this.later = {
      list: async () => await (await delayed()).list(),
      cancel: async (id) => await (await delayed()).cancel(id),
      publishDue: async () => await (await delayed()).publishDue(),
    };
  }

  /**
   * Publishes one event. Resolves when the stream has acknowledged it; without a stream, when the server has received
   * it.
   *
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {TypeError} If the payload is neither a string nor a `Uint8Array`.
   * @throws {RefusedEventError} If the payload is longer than 10 MiB, or than the server accepts, or a header cannot be
   * sent.
   * @throws {BusError} If NATS refuses the event, cannot be reached at first, or is away for too long, or if the queue
   * is full.
   */
  override publish(topic: string, payload: Uint8Array | string, options?: PublishOptions): Promise<Published> {
    try {
      checkTopic(topic);
      const bytes = checkedPayload(topic, payload);
      refuseRecurrence(topic, options, "NATS");
      const checked = options && checkedPublishOptions(topic, options);
      const due = checked?.due;
      if (due !== undefined && this.#options.stream === undefined) {
        throw new RefusedEventError(
          `cannot publish ${JSON.stringify(topic)} later: ${this.#address.shown} keeps no events without a stream; ` +
            "name a JetStream stream, with --stream",
        );
      }
      const publish = ({ publisher, stored }: Connected) => {
        if (due !== undefined && stored !== undefined) return stored.delayed.add(topic, bytes, due, { ...checked });
        return publisher.publish(subjectOf(this.#address.prefix, topic), bytes, checked);
      };
      return this.#connected === undefined ? this.#connect().then(publish) : publish(this.#connected);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Subscribes, as soon as the bus is connected.
   *
   * @throws {BusError} If `from` is not a position in the stream, or asks for stored events without a stream.
   */
  protected override subscribeTo(filters: readonly string[], options: SubscribeOptions): Subscription {
    const subscription = this.#options.stream === undefined
      ? this.#subscribeLive(filters, options)
      : this.#subscribeToStream(filters, options);
    if (options.signal?.aborted) subscription.end();
    return subscription;
  }

  /**
   * Adds a worker to a work group. A consumer of the stream hands out the jobs.
   *
   * @throws {BusError} If there is no stream, or NATS cannot honour an option.
   */
  protected override workOn(name: string, filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    if (this.#options.stream === undefined) {
      throw new BusError(
        `cannot work on the group ${name}: ${this.#address.shown} keeps no events without a stream, so a failed job would be ` +
          "lost; name a JetStream stream, with --stream",
      );
    }
    checkNatsOptions(name, options);
    const worker = new NatsWorker(
      async () => {
        const { stream, records } = await this.#connectToStream(`work on the group ${name}`);
        return { group: await GroupConsumer.join(stream, name, filters, options), records };
      },
      options,
      () => this.#workers.delete(worker),
    );
    this.#workers.add(worker);
    return worker.jobs;
  }

  /**
   * Returns the identity. It is computed from the stream and its time of creation, or from the name of the cluster or
   * server, and from the prefix. A server without a name has another identity after each start.
   *
   * @throws {BusError} If NATS cannot be reached at first.
   */
  override async identity(): Promise<string> {
    const { connection, stream } = this.#connected ?? await this.#connect();
    const where = stream === undefined ? connection.serverName : JSON.stringify([stream.name, stream.id]);
    const name = `nats ${where} ${this.#address.prefix}`;
    if (this.#identity?.name !== name) this.#identity = { name, made: identityOf(name) };
    return await this.#identity.made;
  }

  /** Ends all subscriptions. Published events have some seconds to arrive. */
  override async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    for (const subscription of this.#subscriptions) subscription.end();
    await Promise.all(Array.from(this.#workers, ({ jobs }) => jobs.return()));
    const connected = await this.#connecting?.catch(() => {});
    await this.#barrier?.close();
    this.#connected = undefined;
    if (connected === undefined) return;
    const { publisher, stored } = connected;
    await waitAtMost(CLOSE_MS, Promise.all([publisher.settled(), stored?.delayed.settled()]));
    publisher.close();
    stored?.records.close();
    stored?.delayed.close();
    await connected.connection.close();
  }

  #subscribeLive(filters: readonly string[], options: SubscribeOptions): QueuedSubscription {
    if ((options.from ?? "now") !== "now") {
      throw new BusError(
        `${this.#address.shown} keeps no events without a stream, so it has none to replay: name a JetStream stream, with ` +
          "--stream, or subscribe from now",
      );
    }
    let shared: SharedSubscription | undefined;
    const subscription = new QueuedSubscription(this.#backlog, options, () => {
      this.#subscriptions.delete(subscription);
      shared?.leave(subscription, filters);
    });
    this.#begin(subscription, async ({ connection }) => {
      shared = this.#live ??= new SharedSubscription(connection, this.#address.prefix, () => this.#live = undefined);
      await shared.join(subscription, filters);
      subscription.begin();
    });
    return subscription;
  }

  #select(options: SubscribeOptions): Selection {
    const selection = new LiveSelection(this.#backlog, options, () => {
      this.#subscriptions.delete(selection);
      selection.leave();
    });
    this.#begin(selection, async ({ connection }) => {
      await this.#watchCluster(connection);
      // The hub that reads this selection may have closed it meanwhile. Then nothing would end the shared subscription.
      if (!this.#subscriptions.has(selection)) return;
      const source = new SharedSubscription(connection, this.#address.prefix, () => {});
      selection.join(source);
      // Find out now whether the server allows this. Otherwise, each client of the hub would get the error later.
      await source.checkRights();
      selection.begin();
    });
    return selection;
  }

  /** Lets subscriptions begin only when all named servers know them. */
  async #watchCluster(connection: ServerConnection): Promise<void> {
    const { servers } = this.#address;
    if (servers.length === 1) return;
    const barrier = this.#barrier ??= new SubscriptionBarrier(servers.map((server) => () => {
      return ServerConnection.open({ ...this.#address, servers: [server] }, this.#options.credentials, true);
    }));
    await barrier.ready;
    connection.spread = () => barrier.learn(connection);
  }

  #subscribeToStream(filters: readonly string[], options: SubscribeOptions): StreamSubscription {
    if (typeof options.from === "object" && "after" in options.from) parsePosition(options.from.after);
    const subscription = new StreamSubscription(filters, options, () => {
      this.#subscriptions.delete(subscription);
    });
    this.#begin(subscription, async ({ stream, publisher }) => {
      // The options name a stream, so there is one.
      if (stream === undefined) return;
      const join = (reader: SharedConsumerReader) => {
        const shared = this.#consumerFor(stream, filters);
        shared.readers.add(reader, filters);
        return shared;
      };
      await subscription.begin({ stream, join, published: publisher.last }, options);
    });
    return subscription;
  }

  /** Begins a subscription when the bus is connected, unless it has ended by then. */
  async #begin(
    subscription: StreamSubscription | QueuedSubscription,
    begin: (connected: Connected) => Promise<void>,
  ): Promise<void> {
    this.#subscriptions.add(subscription);
    try {
      const connected = this.#connected ?? await this.#connect();
      if (this.#subscriptions.has(subscription)) await begin(connected);
    } catch (error) {
      subscription.fail(error);
    }
  }

  /** Returns a shared consumer that has all events for some filters, or creates one. */
  #consumerFor(stream: Stream, filters: readonly string[]): SharedConsumer {
    const all = this.#consumers;
    for (const shared of all) {
      if (shared.readers.covers(filters)) return shared;
    }
    const everything = filters.includes("*") || filters.length > MAX_COMPARED_FILTERS || all.size >= MAX_CONSUMERS;
    const shared: SharedConsumer = new SharedConsumer(stream, everything ? [">"] : filters, () => all.delete(shared));
    all.add(shared);
    return shared;
  }

  async #connectToStream(action: string): Promise<StoredParts> {
    const { stored } = this.#connected ?? await this.#connect();
    if (stored === undefined) throw new BusError(`cannot ${action}: ${this.#address.shown} has no stream`);
    return stored;
  }

  #connect(): Promise<Connected> {
    if (this.#closed) return Promise.reject(new BusError(`the bus at ${this.#address.shown} was closed`));
    this.#connecting ??= this.#open().catch((error) => {
      // The next call tries again.
      this.#connecting = undefined;
      throw error;
    });
    return this.#connecting;
  }

  async #open(): Promise<Connected> {
    const { credentials, stream: name, createStream = false } = this.#options;
    const connection = await ServerConnection.open(this.#address, credentials);
    try {
      const stream = name === undefined
        ? undefined
        : await Stream.open(connection, this.#address.prefix, { name, create: createStream });
      const publisher = new NatsPublisher(connection, stream, this.#backlog.maxQueueBytes);
      const stored = stream &&
        { stream, records: new JobRecords(stream), delayed: new NatsDelayedEvents(stream, publisher) };
      const connected = { connection, stream, publisher, stored };
      const lost = () => {
        this.#connected = this.#connecting = undefined;
        stored?.delayed.settled();
      };
      connection.add({ down() {}, up() {}, lost });
      this.#connected = connected;
      return connected;
    } catch (error) {
      await connection.close();
      throw error;
    }
  }
}
