/**
 * Redis as a bus. The events are entries of a stream. Without a stream, they go through channels, which keep none.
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
import { type Capabilities, formatMissingStream, NO_CAPABILITIES } from "../../core/bus/capabilities.ts";
import { deriveIdentity, generateIdentity } from "../../core/bus/identity.ts";
import { checkCapabilities, checkPublish } from "../../core/bus/publish/options.ts";
import { LogSubscriptions } from "../../core/bus/subscription/log_subscription.ts";
import { LiveBudget } from "../../core/bus/subscription/queued.ts";
import { Tails } from "../../core/bus/subscription/tail.ts";
import { waitForDrain } from "../../platform/async/timers.ts";
import { BusError, locateText } from "../../platform/errors/bus_error.ts";
import { findAddressTemplate, parseRedisAddress, type RedisAddress } from "./address.ts";
import { LiveSubscriptions } from "./channels/live_source.ts";
import { ChannelPublisher } from "./channels/publisher.ts";
import { ChannelReader } from "./channels/reader.ts";
import type { RedisOptions } from "./options.ts";
import { RedisServer } from "./redis_server.ts";
import { replyToText } from "./reply.ts";
import { checkFormat, checkUsable, sendIfPermitted } from "./stream/checks.ts";
import { BEFORE_FIRST, checkEventId } from "./stream/id.ts";
import { StreamKeys } from "./stream/keys.ts";
import { followStream, RedisLog } from "./stream/log.ts";
import { RedisPublisher } from "./stream/publisher.ts";
import { Retention } from "./stream/retention.ts";
import { Topology } from "./topology.ts";

const STREAM_CAPABILITIES: Capabilities = {
  ...NO_CAPABILITIES,
  replay: true,
  headers: true,
  publishedBy: true,
  deduplication: true,
  lastingKeys: true,
  producers: true,
};

/** A closing bus gives up after a period of this length without an acknowledgement, in milliseconds. */
const CLOSE_TIMEOUT_MS = 5000;

/** The parts of a bus with a stream. */
interface StreamParts {
  readonly keys: StreamKeys;
  readonly publisher: RedisPublisher;
  readonly tails: Tails<string>;
}

/**
 * A bus on Redis or Valkey. It has no work groups and no delayed events.
 *
 * While the server is unreachable, published events are queued for up to 30 seconds. An event whose acknowledgement was
 * lost is sent again, and the server recognizes it. Subscriptions resume when the server is back, and report a gap if
 * it has lost events.
 *
 * Without a stream, subscriptions lose the events that are published while their connection is lost, and report a gap.
 * Subscribers may receive an event twice if its acknowledgement was lost.
 *
 * @example
 * ```ts
 * import { RedisBus } from "./redis_bus.ts";
 *
 * async function printColors(server: string): Promise<void> {
 *   await using bus = new RedisBus(`${server}/app`, { retention: { keep: 100_000 } });
 *   for await (const { payload } of bus.subscribe("color", { from: "start" })) {
 *     console.log(new TextDecoder().decode(payload));
 *   }
 * }
 * ```
 */
export class RedisBus extends AbstractBus {
  readonly #capabilities: Capabilities;
  readonly #address: RedisAddress;
  readonly #server: RedisServer;
  readonly #stream: StreamParts | undefined;
  readonly #publisher: RedisPublisher | ChannelPublisher;
  readonly #subscriptions = new LogSubscriptions();
  readonly #channels: LiveSubscriptions;
  readonly #stopRetention: (() => void) | undefined;
  #hasConnected = false;
  #connected: Promise<void> | undefined;
  #isClosed = false;

  /**
   * Creates the bus, without connecting yet.
   *
   * @param address `redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE]/KEY`, `redis+sentinel://HOST[:PORT]/NAME/KEY` or
   * `redis+unix:///PATH?key=KEY`; `rediss` connects with TLS
   * @throws {BusError} If the text is not such an address, or an option is not valid.
   */
  constructor(address: string, options: RedisOptions = {}) {
    super();
    this.#address = parseRedisAddress(address);
    this.#server = new RedisServer(new Topology(this.#address, options.ca));
    const budget = new LiveBudget(options.maxQueueBytes);
    this.#channels = new LiveSubscriptions(budget, {
      connect: () => this.#connect(),
      openSource: (onEnd) => new ChannelReader(this.#server.duplicate(), onEnd),
    });
    const { key, redacted } = this.#address;
    const { retention: policy, channels = false } = options;
    if (key === undefined) {
      if (policy !== undefined || channels) {
        throw new BusError(
          "invalid",
          `--retention and --channels need a stream, and ${redacted} names none; add /KEY`,
        );
      }
      const reason = `it has only channels; name a stream, as in ${findAddressTemplate(this.#address)}`;
      this.#capabilities = { ...NO_CAPABILITIES, select: true, missingStream: { address: redacted, reason } };
      this.#publisher = new ChannelPublisher(this.#server, budget.maxQueueBytes);
      return;
    }
    this.#capabilities = STREAM_CAPABILITIES;
    const keys = new StreamKeys(key);
    const retention = policy && new Retention(keys, policy);
    this.#stopRetention = retention?.startTimer(this.#server);
    const publisher = this.#publisher = new RedisPublisher(this.#server, keys, {
      maxBytes: budget.maxQueueBytes,
      channels,
      retention,
    });
    const tails = new Tails<string>((listener, signal) =>
      followStream(this.#server.duplicate(), keys, listener, signal)
    );
    this.#stream = { keys, publisher, tails };
  }

  /** The optional features, which depend on whether the address names a stream. */
  override get capabilities(): Capabilities {
    return this.#capabilities;
  }

  /** Subscribes to channels by filters that change. A bus with a stream refuses it. */
  override select(options?: RawSubscribeOptions): Selection {
    return this.#capabilities.select ? this.#channels.select(options) : super.select(options);
  }

  /**
   * Publishes one event. Resolves when the stream has it; without a stream, when the server has received it.
   *
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {TypeError} If the payload is neither a string nor a `Uint8Array`.
   * @throws {RefusedEventError} If the event is delayed or longer than 10 MiB, or a channel cannot carry it.
   * @throws {BusError} If Redis refuses the event, cannot be reached at first, or is unreachable for too long, or if
   * the queue is full.
   */
  override async publish(topic: string, payload: Uint8Array | string, options?: RawPublishOptions): Promise<Published> {
    return await this.#submit(topic, payload, options);
  }

  /**
   * Publishes one event of a series that must stop at its first error. It is `undefined` before the first event,
   * and with channels, each of which the server may refuse.
   */
  get enqueue(): Publisher["enqueue"] {
    if (!this.#hasConnected || this.#stream?.publisher.usesChannels !== false) return undefined;
    return (topic, payload, options) => this.#submit(topic, payload, options, true);
  }

  #submit(topic: string, payload: Uint8Array | string, options: RawPublishOptions = {}, isChained = false) {
    const [bytes, checked] = checkPublish(topic, payload, options);
    checkCapabilities(topic, checked, this.#capabilities);
    const publish = () => this.#publisher.publish(topic, bytes, { ...checked, isChained });
    if (this.#hasConnected && !this.#isClosed) return publish();
    return this.#connect().then(() => {
      this.#hasConnected = true;
      return publish();
    });
  }

  /**
   * Subscribes, as soon as the bus is connected.
   *
   * @throws {BusError} If `from` is not a position in the stream, or asks for stored events without a stream.
   */
  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    if (this.#stream === undefined && (options.from ?? "now") !== "now") {
      const format = (bus: string) => `cannot replay events: ${formatMissingStream(this.#capabilities, bus)}`;
      throw new BusError("unsupported", locateText(this.#address.redacted, format));
    }
    return this.#stream === undefined
      ? this.#channels.subscribe(filters, options)
      : this.#subscribeToStream(this.#stream, filters, options);
  }

  /**
   * Returns the identity, which the server keeps beside the stream. Channels have another identity after each start of
   * the server.
   *
   * @throws {BusError} If Redis cannot be reached.
   */
  override async identity(): Promise<string> {
    await this.#connect();
    // The identity is not cached, since the server may lose it together with the events.
    return await this.#server.request(async (connection) => {
      if (this.#stream === undefined) {
        const [, runId] = /run_id:(\S+)/.exec(replyToText(await connection.send(["INFO", "server"]))) ?? [];
        return await deriveIdentity(`redis ${runId}`);
      }
      const { identity } = this.#stream.keys;
      const [, storedIdentity] = await Promise.all([
        connection.send(["SET", identity, generateIdentity(), "NX"]),
        connection.send(["GET", identity]),
      ]);
      return replyToText(storedIdentity);
    });
  }

  /** Checks what a publish needs, on the connection that publishes. It stores nothing. */
  override async ping(): Promise<void> {
    await this.#connect();
    if (this.#stream === undefined) await sendIfPermitted(this.#server, ["PING"]);
    else await checkUsable(this.#server, this.#stream.keys);
  }

  /** Checks that the server has memory for an event of the stream. */
  async checkWritable(): Promise<void> {
    // The key is missing, so the command writes nothing. A full server refuses it anyway.
    if (this.#stream !== undefined) await sendIfPermitted(this.#server, ["SET", this.#stream.keys.probe, "", "XX"]);
  }

  /** Ends all subscriptions. Published events are still sent, unless the server stalls. */
  protected override async closeBackend(): Promise<void> {
    if (this.#isClosed) return;
    this.#stopRetention?.();
    let closing: Promise<unknown> | undefined;
    if (this.#connected !== undefined) {
      // Events that were published before this call are in the queue from here on.
      await this.#connected.catch(() => {});
      const { pending } = this.#publisher.unacknowledged;
      closing = Promise.allSettled([pending.drain(), this.#stream?.publisher.close()]);
      await waitForDrain(CLOSE_TIMEOUT_MS, closing, () => pending.size);
    }
    this.#isClosed = true;
    this.#subscriptions.cancelAll();
    this.#channels.close();
    this.#server.close();
    // Events that still wait for the server fail now.
    await closing;
  }

  #subscribeToStream(
    { keys, publisher, tails }: StreamParts,
    filters: readonly string[],
    options: RawSubscribeOptions,
  ): RawSubscription {
    const { from } = options;
    if (typeof from === "object" && "after" in from) checkEventId(from.after);
    return this.#subscriptions.add({
      filters,
      options,
      open: async (query) => {
        await this.#connect();
        return new RedisLog(query, { server: this.#server, keys, tails, published: publisher.lastId ?? BEFORE_FIRST });
      },
    });
  }

  #connect(): Promise<void> {
    if (this.#isClosed) {
      return Promise.reject(new BusError("closed", `the bus at ${this.#address.redacted} was closed`));
    }
    return this.#connected ??= this.#open().catch((error) => {
      // The next call tries again.
      this.#connected = undefined;
      throw error;
    });
  }

  async #open(): Promise<void> {
    await this.#server.connect();
    if (this.#stream !== undefined) await checkFormat(this.#server, this.#stream.keys);
  }
}
