/**
 * NATS as a bus. It connects hubs, 9P servers and programs on many machines, where a directory on one machine does not
 * suffice. A topic is a subject below a prefix, so any NATS client can take part.
 *
 * A server alone only passes events on. A JetStream stream also stores them. A subscription is then a position in the
 * stream. Whether a bus has a stream is decided when it is opened, and never changes.
 *
 * @module
 */
import { AbstractBus } from "../../core/bus/abstract_bus.ts";
import type {
  Published,
  Publisher,
  RawPublishOptions,
  RawSubscribeOptions,
  RawSubscription,
  Selection,
} from "../../core/bus/bus.ts";
import { type Capabilities, NO_CAPABILITIES } from "../../core/bus/capabilities.ts";
import type { DelayedEvents } from "../../core/bus/delayed.ts";
import { deriveIdentity } from "../../core/bus/identity.ts";
import { checkCapabilities, checkPublish, checkRetryAge, resolveOverdue } from "../../core/bus/publish/options.ts";
import { resolveRecurrence } from "../../core/bus/publish/recurrence.ts";
import { LiveSubscriptions } from "../../core/bus/subscription/live_source.ts";
import type { LogQuery } from "../../core/bus/subscription/log.ts";
import { LogSubscriptions } from "../../core/bus/subscription/log_subscription.ts";
import { Backlog } from "../../core/bus/subscription/queued.ts";
import type { Pruned, PruneOptions, PrunePolicy, Upkeep, UpkeepOptions } from "../../core/bus/upkeep.ts";
import { isRetained } from "../../core/event/headers.ts";
import type { Jobs, RawWorkGroups, RawWorkOptions } from "../../core/work/work.ts";
import { waitForDrain } from "../../platform/async/timers.ts";
import { BusError, RefusedEventError } from "../../platform/errors/bus_error.ts";
import { awaitResponse } from "../../platform/network/response_timeout.ts";
import { guardCallbacks, type Log } from "../../platform/runtime/callbacks.ts";
import { checkPruneOptions, listRules } from "../store/retention/rules.ts";
import { StoreUpkeep } from "../store/upkeep.ts";
import { type NatsAddress, parseNatsAddress } from "./address.ts";
import { NatsDelayedEvents } from "./delayed_events.ts";
import { classifyNatsError, describeNatsError } from "./error_reason.ts";
import { parsePosition } from "./event_id.ts";
import { SharedSubscription } from "./live/shared_subscription.ts";
import { SubscriptionBarrier } from "./live/subscription_barrier.ts";
import { MovedLedger } from "./move/moved_ledger.ts";
import { MovedLog } from "./move/moved_log.ts";
import { isMovedPosition } from "./move/moved_replay.ts";
import type { NatsOptions } from "./options.ts";
import { NatsPublisher, type NatsPublishOptions } from "./publisher.ts";
import { NatsRetainedEvents } from "./retained_events.ts";
import { ServerConnection } from "./server_connection.ts";
import { NatsLog } from "./stream/log.ts";
import { checkRetention, StreamRetention } from "./stream/retention.ts";
import { findStreamName, type NoStream, toDefaultStreamName } from "./stream/search.ts";
import { type SelectionSource, type StreamSource, StreamSources } from "./stream/sources.ts";
import { requestStreamInfo, Stream } from "./stream/stream.ts";
import { topicToSubject } from "./subject.ts";
import { JobRecords } from "./work/job_records.ts";
import { type GroupSource, NatsGroups } from "./work/nats_groups.ts";
import { startNatsWorker } from "./work/nats_worker.ts";

/** A closing bus gives up after a period of this length without an acknowledgement, in milliseconds. */
const CLOSE_TIMEOUT_MS = 5000;

const STREAM_NOT_NAMED: NoStream = {
  kind: "unnamed",
  explanation: "its options name no stream; name one, or use NatsBus.open, which searches for it",
};

/** The parts of a connected bus. */
type Session = JetStreamSession | CoreSession;

interface JetStreamSession extends GroupSource {
  readonly connection: ServerConnection;
  readonly publisher: NatsPublisher;
  readonly retained: NatsRetainedEvents;
  readonly delayed: NatsDelayedEvents;
  readonly sources: StreamSources;
  readonly movedLedger: MovedLedger | undefined;
}

interface CoreSession {
  readonly connection: ServerConnection;
  readonly publisher: NatsPublisher;
  readonly stream?: undefined;
}

/**
 * A bus on NATS.
 *
 * While NATS is unreachable, published events are queued. An event that was not acknowledged is sent again. A stream
 * recognizes such an event; without a stream, subscribers may receive it twice. Publishing fails after 30 seconds, or
 * after the time for which the stream recognizes events.
 *
 * With a stream, a subscription resumes when NATS is back, and a slow one loses nothing. Without
 * one, a subscription loses the events that are published while NATS is unreachable, and reports a gap. A slow one ends
 * with a `SlowConsumerError`.
 *
 * @example
 * ```ts
 * import { NatsBus } from "./nats_bus.ts";
 *
 * async function printColors(server: string): Promise<void> {
 *   await using bus = new NatsBus(`${server}/app`, { createStream: true });
 *   for await (const { payload } of bus.subscribe("color", { from: "start" })) {
 *     console.log(new TextDecoder().decode(payload));
 *   }
 * }
 * ```
 */
export class NatsBus extends AbstractBus {
  readonly #groups = new NatsGroups(() => this.#connectToStream("use the work groups"));
  readonly #later: DelayedEvents;
  readonly #address: NatsAddress;
  readonly #options: NatsOptions;
  readonly #backlog: Backlog;
  readonly #subscriptions = new LogSubscriptions();
  readonly #live: LiveSubscriptions<Session>;
  /** The running publishes that also write to a side stream. */
  readonly #sideWrites = new Set<Promise<Published>>();
  readonly #workers = new Set<Jobs>();
  /** Connections to each server of a cluster; `undefined` if there is one server, or no selection. */
  #barrier: SubscriptionBarrier | undefined;
  /** The name of the stream, once it is known. */
  #streamName: string | undefined;
  /** Why the bus has no stream; `undefined` if it has one. */
  #noStream: NoStream | undefined;
  #connecting: Promise<Session> | undefined;
  #session: Session | undefined;
  /** The identity, and the name that it was computed from. */
  #identity: { readonly name: string; readonly value: Promise<string> } | undefined;
  #upkeep: StoreUpkeep | undefined;
  #isClosed = false;

  /**
   * Creates the bus, without connecting yet. The bus has a stream only if the options have `stream` or `createStream`.
   *
   * @param address `nats://[USER:PASSWORD@]HOST[:PORT][,HOST…]/PREFIX`, or `tls://` for an encrypted connection
   * @throws {BusError} If the text is not such an address.
   */
  constructor(address: string, options: NatsOptions = {}) {
    super();
    this.#address = parseNatsAddress(address);
    this.#options = options;
    this.#backlog = new Backlog(options.maxQueueBytes);
    this.#live = new LiveSubscriptions(this.#backlog, {
      connect: (purpose) => purpose === "selection" ? this.#connectToCluster() : this.#session ?? this.#connect(),
      openSource: ({ connection }, onEnd) => new SharedSubscription(connection, this.#address.prefix, onEnd),
    });
    this.#streamName = options.stream;
    if (options.stream === undefined && !options.createStream) this.#noStream = STREAM_NOT_NAMED;
    const connectDelayed = async () => (await this.#connectToStream("use the delayed events")).delayed;
    this.#later = {
      list: async (options) => await (await connectDelayed()).list(options),
      read: async (id) => await (await connectDelayed()).read(id),
      cancel: async (id) => await (await connectDelayed()).cancel(id),
      cancelKey: async (topic, key) => await (await connectDelayed()).cancelKey(topic, key),
    };
  }

  /**
   * Opens a bus, as `openBus` does. If the options name no stream, it connects and searches the one that stores the
   * prefix. The bus does not use a stream that is created later.
   *
   * @throws {BusError} If the text is not an address, if the search gets no answer, or if no stream can express the
   * `retention`.
   */
  static async open(address: string, options: NatsOptions & UpkeepOptions = {}): Promise<NatsBus> {
    const bus = new NatsBus(address, options);
    if (bus.#noStream === STREAM_NOT_NAMED) {
      bus.#noStream = undefined;
      await bus.#connect();
    }
    try {
      if (options.retention !== undefined) await bus.#startRetention(options.retention, guardCallbacks(options).log);
    } catch (error) {
      await bus.close();
      throw error;
    }
    return bus;
  }

  /** The upkeep that this process does; `undefined` without `retention`. */
  get upkeep(): Upkeep | undefined {
    return this.#upkeep;
  }

  /** The work groups of the stream; `undefined` without one. */
  get groups(): RawWorkGroups | undefined {
    return this.#hasStream ? this.#groups : undefined;
  }

  /** The delayed events, which the server publishes when they are due; `undefined` without a stream. */
  get later(): DelayedEvents | undefined {
    return this.#hasStream ? this.#later : undefined;
  }

  /**
   * Subscribes to live events by filters that change. With a stream, it returns all events with their first segments.
   */
  override select(options: RawSubscribeOptions = {}): Selection {
    if (!this.#hasStream) return this.#live.select(options);
    let source: SelectionSource | undefined;
    const subscription = this.#subscribeToStream(
      [">"],
      options,
      (sources, { signal }) => source = sources.select(signal),
    );
    return Object.assign(subscription, {
      add: (filter: string) => source?.add(filter),
      delete: (filter: string) => source?.delete(filter),
    });
  }

  /** The optional features, which depend on the stream and on the version of the server. */
  override get capabilities(): Capabilities {
    const hasStream = this.#hasStream;
    const noStream = this.#noStream;
    // In the other cases a stream may store the events, although this bus cannot use it.
    const isMissing = noStream?.kind === "missing" || noStream?.kind === "disabled";
    return {
      ...NO_CAPABILITIES,
      replay: hasStream,
      headers: true,
      publishedBy: true,
      deduplication: hasStream,
      producers: hasStream,
      scheduling: this.#session?.stream === undefined ? hasStream : this.#session.delayed.isSupported,
      expiry: true,
      work: hasStream,
      select: true,
      missingStream: isMissing ? { address: this.#address.redacted, reason: noStream.explanation } : undefined,
    };
  }

  get #hasStream(): boolean {
    return this.#noStream === undefined;
  }

  #explainNoStream(): string {
    return `${this.#address.redacted} keeps no events, since ${this.#noStream?.explanation}`;
  }

  /**
   * Publishes one event. Resolves when the stream has acknowledged it; without a stream, when the server has received
   * it.
   *
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {TypeError} If the payload is neither a string nor a `Uint8Array`.
   * @throws {RefusedEventError} If the payload is longer than 10 MiB, or than the server accepts, or a header cannot be
   * sent.
   * @throws {BusError} If NATS refuses the event, cannot be reached at first, or is unreachable for too long, or if the
   * queue is full.
   */
  override publish(topic: string, payload: Uint8Array | string, options?: RawPublishOptions): Promise<Published> {
    try {
      return this.#submit(topic, payload, options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Publishes one event of a series that must stop at its first error; `undefined` until the server's limits are known.
   */
  get enqueue(): Publisher["enqueue"] {
    return this.#session && ((topic, payload, options) => this.#submit(topic, payload, options, true));
  }

  #submit(topic: string, payload: Uint8Array | string, options: RawPublishOptions = {}, isChained = false) {
    const [bytes, checked] = checkPublish(topic, payload, options);
    const dueOrRecurrence = resolveRecurrence(topic, options) ?? checked.due;
    // A scheduled event is refused below, where the error can name the server's version or the missing stream.
    checkCapabilities(topic, checked, { ...this.capabilities, scheduling: true });
    const overdue = resolveOverdue(checked);
    // The first attempt may have stored a schedule, which the stream of the bus does not know.
    if (overdue || (options.due && !checked.due)) checkRetryAge(topic, checked.producer, 0);
    const append = (session: Session, options: NatsPublishOptions) =>
      (session.stream === undefined ? session.publisher : session.retained)
        .publish(topicToSubject(this.#address.prefix, topic), bytes, { ...options, isChained });
    const publishNew = (session: Session, checked: RawPublishOptions) => {
      if (dueOrRecurrence === undefined) {
        const publishing = append(session, checked);
        return isRetained(checked.headers) ? this.#track(publishing) : publishing;
      }
      if (session.stream === undefined) {
        const message = this.#formatNoStreamError(`publish ${JSON.stringify(topic)} later`);
        throw new RefusedEventError(message, { code: "unsupported" });
      }
      const { delayed } = session;
      // The options may be the caller's own object, and a schedule reads them later.
      const event = { topic, payload: bytes, options: { ...checked } };
      // `add` refuses a server without schedules.
      if (overdue === undefined || !delayed.isSupported) return this.#track(delayed.add(event, dueOrRecurrence));
      return this.#track(delayed.supersede(event, (onRepeat) => append(session, { ...overdue, onRepeat })));
    };
    const publish = (session: Session) =>
      (session.stream && session.movedLedger?.publish(topic, checked, (options) => publishNew(session, options))) ??
        publishNew(session, checked);
    return this.#session === undefined ? this.#connect().then(publish) : publish(this.#session);
  }

  #track(publishing: Promise<Published>): Promise<Published> {
    this.#sideWrites.add(publishing);
    return publishing.finally(() => this.#sideWrites.delete(publishing));
  }

  async #startRetention(retention: PrunePolicy, log: Log): Promise<void> {
    await checkRetention((await this.#connectToStream("limit the events")).stream, listRules(retention), log);
    this.#upkeep = new StoreUpkeep({
      openStore: () => Promise.resolve(),
      // Only retention can find them, since that takes reading all events.
      hasExpiredEvents: () => Promise.resolve(false),
      loadTarget: () => Promise.resolve(this.#createRetentionTarget()),
    }, { retention, log });
  }

  /**
   * Removes the expired events, and the oldest ones beyond some limits, once.
   *
   * @param options rules without `keepLatest` and without limits per topic
   * @throws {BusError} If there is no stream, or it cannot express a rule.
   */
  override async prune(options: PruneOptions): Promise<Pruned> {
    return (await this.#createRetentionTarget().prune(checkPruneOptions(options), options)).removed;
  }

  #createRetentionTarget(): StreamRetention {
    return new StreamRetention(this.#address.redacted, () => this.#connectToStream("prune the events"));
  }

  /**
   * Subscribes, as soon as the bus is connected. A subscription to stored events fails if there is no stream.
   *
   * @throws {BusError} If `from` is not a position in a stream.
   */
  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const needsStream = this.#hasStream || (options.from ?? "now") !== "now";
    return needsStream
      ? this.#subscribeToStream(filters, options, (sources, query) => sources.open(query))
      : this.#live.subscribe(filters, options);
  }

  /**
   * Adds a worker to a work group. A consumer of the stream hands out the jobs. The worker fails if there is no stream.
   *
   * @throws {BusError} If NATS cannot honour an option.
   */
  protected override workOn(group: string, filters: readonly string[] | undefined, options: RawWorkOptions): Jobs {
    const connect = () => this.#connectToStream(`work on the group ${group}`);
    const jobs = startNatsWorker(connect, { group, filters, options }, () => this.#workers.delete(jobs));
    this.#workers.add(jobs);
    return jobs;
  }

  /**
   * Returns the identity. It is computed from the stream and its time of creation, or from the name of the cluster or
   * server, and from the prefix. A server without a name has another identity after each start. A bus that has moved
   * here keeps its own.
   *
   * @throws {BusError} If NATS cannot be reached at first.
   */
  override async identity(): Promise<string> {
    const { connection, stream } = this.#session ?? await this.#connect();
    if (stream?.moveMark !== undefined) return stream.moveMark.identity;
    const scope = stream === undefined ? connection.serverName : JSON.stringify([stream.name, stream.id]);
    const name = `nats ${scope} ${this.#address.prefix}`;
    if (this.#identity?.name !== name) this.#identity = { name, value: deriveIdentity(name) };
    return await this.#identity.value;
  }

  /** Checks that the stream accepts events; without one, pings the server. */
  override async ping(): Promise<void> {
    const { connection, stream } = this.#session ?? await this.#connect();
    const errorPrefix = `cannot use ${this.#address.redacted}`;
    if (!connection.isConnected) {
      throw new BusError("unavailable", `${errorPrefix}: the connection is lost; check the servers of NATS`);
    }
    try {
      await (stream === undefined ? awaitResponse(connection.nats.flush()) : stream.checkWritable());
    } catch (error) {
      if (error instanceof BusError) throw error;
      throw new BusError(classifyNatsError(error), `${errorPrefix}: ${describeNatsError(error)}`, { cause: error });
    }
  }

  /** Ends all subscriptions. Published events are still sent, unless the server stalls. */
  protected override async closeBackend(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#subscriptions.cancelAll();
    this.#live.close();
    const upkeepClosing = this.#upkeep?.close();
    await Promise.all(Array.from(this.#workers, (jobs) => jobs.return()));
    await this.#connecting?.catch(() => {});
    await this.#barrier?.close();
    const session = this.#session;
    this.#session = undefined;
    if (session === undefined) return await upkeepClosing;
    const jetStream = session.stream === undefined ? undefined : session;
    const { pending } = session.publisher;
    const drained = Promise.allSettled([pending.drain(), ...this.#sideWrites]);
    await waitForDrain(CLOSE_TIMEOUT_MS, drained, () => pending.size + this.#sideWrites.size);
    for (const part of [session.publisher, jetStream?.delayed, jetStream?.retained, jetStream?.records]) part?.close();
    await session.connection.close();
    // The closed connection has ended the requests of a run.
    await upkeepClosing;
  }

  /** Connects for a selection, whose filters apply only when all named servers know them. */
  async #connectToCluster(): Promise<Session> {
    const session = await this.#connect();
    const { servers } = this.#address;
    if (servers.length === 1) return session;
    const barrier = this.#barrier ??= new SubscriptionBarrier(servers.map((server) => () => {
      return ServerConnection.open({ ...this.#address, servers: [server] }, this.#options, true);
    }));
    await barrier.ready;
    session.connection.waitForPropagation = () => barrier.waitForPropagation(session.connection);
    return session;
  }

  #subscribeToStream(
    filters: readonly string[],
    options: RawSubscribeOptions,
    openSource: (sources: StreamSources, query: LogQuery) => StreamSource | Promise<StreamSource>,
  ): RawSubscription {
    const { from } = options;
    if (typeof from === "object" && "after" in from && !isMovedPosition(from.after)) parsePosition(from.after);
    return this.#subscriptions.add({
      filters,
      options,
      open: (query) => {
        const open = ({ stream, retained, moved, sources, publisher }: JetStreamSession) => {
          const published = publisher.lastAcknowledged;
          const toLog = (source: StreamSource) => new NatsLog(query, { ...source, stream, retained, moved, published });
          const source = openSource(sources, query);
          return source instanceof Promise ? source.then(toLog) : toLog(source);
        };
        const action = from === "retained" ? "read the retained events" : "replay events";
        return this.#session?.stream === undefined ? this.#connectToStream(action).then(open) : open(this.#session);
      },
    });
  }

  /** Connects for an action that needs a stream. */
  async #connectToStream(action: string): Promise<JetStreamSession> {
    const session = this.#session ?? await this.#connect();
    if (session.stream === undefined) throw new BusError("unsupported", this.#formatNoStreamError(action));
    if (session.stream.mayBeClaimed) await session.stream.checkUnclaimed();
    return session;
  }

  #formatNoStreamError(action: string): string {
    const restartHint = this.#noStream?.kind === "missing" ? ", and restart the programs that run without it" : "";
    return `cannot ${action}: ${this.#explainNoStream()}${restartHint}`;
  }

  #connect(): Promise<Session> {
    if (this.#isClosed) {
      return Promise.reject(new BusError("closed", `the bus at ${this.#address.redacted} was closed`));
    }
    this.#connecting ??= this.#open().catch((error) => {
      // The next call tries again.
      this.#connecting = undefined;
      throw error;
    });
    return this.#connecting;
  }

  async #open(): Promise<Session> {
    const connection = await ServerConnection.open(this.#address, this.#options);
    try {
      const found = this.#noStream ?? await this.#openStream(connection);
      this.#session = found instanceof Stream
        ? this.#createJetStreamSession(found, await MovedLedger.open(found))
        : this.#createCoreSession(connection, found);
      const onLost = () => {
        this.#session = this.#connecting = undefined;
      };
      connection.addListener({ onLost });
      return this.#session;
    } catch (error) {
      await connection.close();
      throw error;
    }
  }

  /** Opens the stream that the options name, or else the one that stores the prefix, or else creates one. */
  async #openStream(connection: ServerConnection): Promise<Stream | NoStream> {
    const { prefix, redacted } = this.#address;
    const { createStream: create = false, replicas } = this.#options;
    let name = this.#streamName ?? await findStreamName(connection, prefix);
    if (typeof name !== "string") {
      if (!create && replicas === undefined) return name;
      if (!create) {
        throw new BusError("invalid", `cannot use ${redacted} with ${replicas} replicas: ${name.explanation}`);
      }
      if (name.kind === "taken") {
        throw new BusError("invalid", `cannot create a stream for ${redacted}: ${name.explanation}`);
      }
      name = toDefaultStreamName(prefix);
    }
    const stream = await Stream.open(connection, prefix, { name, create, replicas });
    connection.monitorHealth((nats) => requestStreamInfo(nats, stream.name));
    this.#streamName = name;
    return stream;
  }

  #createJetStreamSession(stream: Stream, movedLedger: MovedLedger | undefined): JetStreamSession {
    const { connection } = stream;
    const publisher = new NatsPublisher(connection, stream, this.#backlog.maxQueueBytes);
    const retained = new NatsRetainedEvents(stream, publisher);
    const delayed = new NatsDelayedEvents(stream, retained);
    const sources = new StreamSources(stream);
    const moved = stream.moveMark?.end && new MovedLog(stream, stream.moveMark.end);
    const records = new JobRecords(stream);
    return { connection, stream, publisher, retained, delayed, sources, records, moved, movedLedger };
  }

  #createCoreSession(connection: ServerConnection, noStream: NoStream): CoreSession {
    this.#noStream = noStream;
    return { connection, publisher: new NatsPublisher(connection, undefined, this.#backlog.maxQueueBytes) };
  }
}
