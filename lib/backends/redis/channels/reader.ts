/**
 * The channels of Redis as a bus that keeps no events. Each topic has a channel, and a payload is JSON, as in
 * GraphQL Yoga's event target.
 *
 * @module
 */
import { UnreadableEventError } from "../../../core/event/errors.ts";
import { createFallbackId, RawEvent } from "../../../core/event/event.ts";
import { checkTopic, RESERVED_PREFIX, TopicError } from "../../../core/event/topic.ts";
import { isLiteral } from "../../../core/filter/filter.ts";
import { tryDecodeUtf8 } from "../../../platform/encoding/bytes.ts";
import { BusError, locateText } from "../../../platform/errors/bus_error.ts";
import { createIncreasingClock, formatTime, systemClock } from "../../../platform/time/clock.ts";
import { FORBIDDEN_REPLY, isErrorReply, RedisConnectionError } from "../errors.ts";
import type { RedisConnection, RedisServer } from "../redis_server.ts";
import { replyToText, toUint8Array } from "../reply.ts";
import { Interest, type InterestEntry } from "./interest.ts";
import { LiveSource } from "./live_source.ts";
import { decodeChannelMessage } from "./message.ts";
import { channelToTopic, filterToPattern, topicToChannel } from "./name.ts";

/** Number of bytes of a channel's name that are read. No topic has so many, and another program may send 512 MB. */
const MAX_CHANNEL_NAME_BYTES = 1000;

const clock = createIncreasingClock(systemClock);

/** Receives the messages of the channels that match some subscriptions, on a connection of its own. */
export class ChannelReader extends LiveSource {
  readonly #server: RedisServer;
  readonly #interest: ChannelInterest;
  /** The channel of the last message. */
  #lastChannel: string | undefined;
  /** The channel and pattern subscriptions that have delivered the last event. */
  readonly #lastSources = new Set<string>();
  /** The connection, unless a gap has yet to be reported. */
  #connection: RedisConnection | undefined;

  /**
   * @param server the server, for this reader alone
   * @param onEnd called once when the reader has ended
   * @param unusedMs how long to receive a channel after its last subscription has ended, in milliseconds
   */
  constructor(server: RedisServer, onEnd: () => void, unusedMs?: number) {
    super(server.address.redacted, onEnd);
    this.#server = server;
    this.#interest = new ChannelInterest(server.address.redacted, this.#receive, unusedMs);
    this.#run().catch((error) => {
      this.#interest.fail(error);
      this.fail(error);
    });
  }

  override checkAccess(): Promise<unknown> {
    return this.#interest.connected;
  }

  override addInterest(filter: string): Promise<void> | undefined {
    return this.#interest.acquire(toTaggedName(filter));
  }

  override removeInterest(filter: string): void {
    this.#interest.release(toTaggedName(filter));
  }

  protected override release(): void {
    this.#interest.end();
    this.#server.close();
  }

  /** Subscribes, and subscribes again whenever the connection was lost. */
  async #run(): Promise<void> {
    let isFirst = true;
    await this.#server.runWithRetry(async (connection) => {
      // The last connection may have ended between two copies of an event.
      this.#lastChannel = undefined;
      if (isFirst) {
        isFirst = false;
        this.#interest.setFirstConnection(connection);
      } else {
        // Ignore the events that come before the gap is reported. The gap includes them.
        this.#connection = undefined;
        await this.#interest.resubscribe(connection);
        this.reportGap();
      }
      this.#connection = connection;
      await connection.rejectWhenLost();
    });
  }

  readonly #receive: Receiver = (source, channel, message) => {
    if (this.#connection === undefined || this.#isDuplicate(this.#connection, replyToText(channel), source)) return;
    this.#handleMessage(channel, message);
  };

  #handleMessage(name: Uint8Array, message: Uint8Array): void {
    const channel = replyToText(name.subarray(0, MAX_CHANNEL_NAME_BYTES));
    // Redis and Sentinel send their own messages on such channels.
    if (channel.startsWith(RESERVED_PREFIX)) return;
    const topic = channelToTopic(channel);
    const time = formatTime(clock());
    const event = { id: createFallbackId(time), time, topic };
    const problem = findChannelProblem(name, topic);
    if (problem === undefined) {
      return this.deliver(new RawEvent({ ...event, payload: decodeChannelMessage(toUint8Array(message)) }));
    }
    const reason =
      `cannot read a message of the channel ${JSON.stringify(channel)} at ${this.#server.address.redacted}: ` +
      `${problem}; publish it on another channel`;
    this.reportUnreadable(topic, new UnreadableEventError(reason, { event }));
  }

  /**
   * Whether a message is a copy of the last event. Redis sends an event once for its channel, if that is subscribed,
   * and once for each matching pattern. These copies come in a row. So a second copy from the same pattern is the next
   * event of the channel. So is any message after the end of a subscription that has brought a copy.
   */
  #isDuplicate(connection: RedisConnection, channel: string, source: string): boolean {
    const isDuplicate = channel === this.#lastChannel && !this.#lastSources.has(source) &&
      this.#lastSources.values().every((name) => isSubscribed(connection, name));
    if (!isDuplicate) this.#lastSources.clear();
    this.#lastChannel = channel;
    this.#lastSources.add(source);
    return isDuplicate;
  }
}

/** Returns why no event can have the topic of a channel; `undefined` if it can. */
function findChannelProblem(name: Uint8Array, topic: string): string | undefined {
  try {
    checkTopic(topic);
  } catch (error) {
    if (error instanceof TopicError) return error.message;
    throw error;
  }
  const channel = tryDecodeUtf8(name);
  if (channel === undefined) return "its name is not UTF-8";
  return topicToChannel(topic) === channel ? undefined : "no topic maps to this channel name";
}

/** The tags that begin a name and show its kind, since `key:*` is a pattern, but also the channel of the id `*`. */
const CHANNEL_TAG = "c";
const PATTERN_TAG = "p";

/** The pattern that includes all channels. */
const CATCH_ALL = `${PATTERN_TAG}*`;

/**
 * Maximum numbers of channels and patterns. For further ones, the server sends all events. Each channel takes 0.2 KB of
 * the server's memory. The server compares each event with the patterns of all clients. With 20 patterns, that takes as
 * long as sending the event.
 */
const SUBSCRIPTION_LIMITS = { channels: 100_000, patterns: 20 };

/** Receives a message, with the name of the channel or pattern that has brought it. */
type Receiver = (source: string, channel: Uint8Array, message: Uint8Array) => void;

/** The state of a channel or pattern that has readers, or recently had some. */
interface ChannelEntry extends InterestEntry {
  /** The subscription at the server: the channel or pattern itself, or {@linkcode CATCH_ALL} if there were too many. */
  readonly source: string;
}

/**
 * The channels and patterns that a bus subscribes to. The server sends no other events.
 */
class ChannelInterest extends Interest<ChannelEntry> {
  readonly #address: string;
  readonly #receive: Receiver;
  readonly #firstConnection = Promise.withResolvers<RedisConnection>();
  #connection = this.#firstConnection.promise;
  /** The numbers of channels and patterns that the server knows. */
  readonly #subscriptionCounts = { channels: 0, patterns: 0 };
  /** The names whose subscriptions the server has yet to confirm. */
  readonly #unconfirmed = new Set<string>();

  /** @param unusedMs how long to keep a channel without readers, in milliseconds */
  constructor(address: string, receive: Receiver, unusedMs?: number) {
    super(unusedMs);
    this.#address = address;
    this.#receive = receive;
    this.#connection.catch(() => {});
  }

  /** Resolves when there is a first connection. Rejects if there will be none. */
  get connected(): Promise<unknown> {
    return this.#firstConnection.promise;
  }

  /** Sends the subscriptions that were queued before the first connection. */
  setFirstConnection(connection: RedisConnection): void {
    this.#firstConnection.resolve(connection);
  }

  /** Rejects the subscriptions that wait for the first connection. */
  fail(error: unknown): void {
    this.#firstConnection.reject(error);
  }

  /**
   * Subscribes again, on another connection.
   *
   * @throws {RedisConnectionError} If it is lost, too.
   * @throws {BusError} If the server refuses a subscription that it has accepted before.
   */
  async resubscribe(connection: RedisConnection): Promise<void> {
    this.#connection = Promise.resolve(connection);
    const subscribed = [...this.entries].filter(([name, { source, refusal }]) =>
      source === name && refusal === undefined
    );
    await Promise.all(subscribed.map(([name]) => this.#sendSubscribe(connection, name)));
  }

  protected override add(name: string): ChannelEntry {
    const kind = parseKind(name);
    if (name !== CATCH_ALL && this.#subscriptionCounts[kind] >= SUBSCRIPTION_LIMITS[kind]) {
      return { refCount: 0, pendingStart: this.acquire(CATCH_ALL), refusal: undefined, source: CATCH_ALL };
    }
    this.#subscriptionCounts[kind]++;
    return { refCount: 0, pendingStart: this.#subscribe(name), refusal: undefined, source: name };
  }

  protected override dropUnused(name: string): void {
    // If the library unsubscribed before the server has confirmed the subscription, it could skip the next one.
    if (this.#unconfirmed.has(name)) return this.scheduleDrop(name);
    const entry = this.deleteEntry(name);
    if (entry?.source === name) this.#unsubscribe(name);
    else if (entry !== undefined) this.release(entry.source);
  }

  async #subscribe(name: string): Promise<void> {
    const connection = await this.#connection;
    try {
      await this.#sendSubscribe(connection, name);
    } catch (error) {
      if (!(error instanceof RedisConnectionError)) throw error;
      // The next connection subscribes to it, and a gap is reported. If the server was only busy, this connection is
      // still open.
      connection.close();
    }
  }

  async #unsubscribe(name: string): Promise<void> {
    this.#subscriptionCounts[parseKind(name)]--;
    try {
      const connection = await this.#connection;
      const method = name.startsWith(CHANNEL_TAG) ? "unsubscribe" : "pUnsubscribe";
      await connection.call(({ client }) => client[method](name.slice(1)));
    } catch {
      // The next connection does not subscribe to it.
    }
  }

  /** Subscribes to a channel or a pattern. An error about missing rights names them. */
  async #sendSubscribe(connection: RedisConnection, name: string): Promise<void> {
    const method = name.startsWith(CHANNEL_TAG) ? "subscribe" : "pSubscribe";
    const listener = (message: Uint8Array, channel: Uint8Array) => this.#receive(name, channel, message);
    this.#unconfirmed.add(name);
    try {
      await connection.call(({ client }) => client[method](name.slice(1), listener, true));
    } catch (error) {
      if (!isErrorReply(error, FORBIDDEN_REPLY)) throw error;
      const [quotedName, aclRule] = [name.slice(1), `&${name.slice(1)}`].map((text) => JSON.stringify(text));
      throw new BusError(
        "forbidden",
        locateText(
          this.#address,
          (bus) =>
            `cannot subscribe to ${quotedName} at ${bus}: the ACL of this user does not allow it; ` +
            `add the rights +@pubsub and ${aclRule}`,
        ),
        { cause: error },
      );
    } finally {
      this.#unconfirmed.delete(name);
    }
  }
}

/** Returns the name of the channel or pattern for a filter. */
function toTaggedName(filter: string): string {
  return isLiteral(filter) ? `${CHANNEL_TAG}${topicToChannel(filter)}` : `${PATTERN_TAG}${filterToPattern(filter)}`;
}

function parseKind(name: string): keyof typeof SUBSCRIPTION_LIMITS {
  return name.startsWith(CHANNEL_TAG) ? "channels" : "patterns";
}

/** Whether the server sends a channel or pattern, at this point of its replies. */
function isSubscribed({ route: { client } }: RedisConnection, name: string): boolean {
  return client.getPubSubListeners(name.startsWith(CHANNEL_TAG) ? "CHANNELS" : "PATTERNS").has(name.slice(1));
}
