/**
 * The channels of Redis as a bus that keeps no events. Each topic has a channel, and a payload is JSON, as in
 * GraphQL Yoga's event target.
 *
 * @module
 */
import { Interest, type Wanted } from "../../../bus/subscription/interest.ts";
import { LiveSource } from "../../../bus/subscription/live_source.ts";
import { strictTextOf } from "../../../encoding/bytes.ts";
import { BusError } from "../../../errors/bus_error.ts";
import { UnreadableEventError } from "../../../event/errors.ts";
import { BusEvent, unmarkedId } from "../../../event/event.ts";
import { checkTopic, RESERVED_PREFIX, TopicError } from "../../../event/topic.ts";
import { isLiteral } from "../../../filter/filter.ts";
import { formatTime, increasing, systemClock } from "../../../time/clock.ts";
import { ConnectionLostError, FORBIDDEN, isRefusal } from "../errors.ts";
import type { RedisConnection, RedisServer } from "../redis_server.ts";
import { plainBytes, textOf } from "../reply.ts";
import { channelOf, patternOf, topicOfChannel } from "./name.ts";
import { payloadOfMessage } from "./text.ts";

/** Number of bytes of a channel's name that are read. No topic has so many, and another program may send 512 MB. */
const NAME_BYTES = 1000;

const clock = increasing(systemClock);

/** Receives the messages of the channels that match some subscriptions, on a connection of its own. */
export class ChannelReader extends LiveSource {
  readonly #server: RedisServer;
  readonly #interest: ChannelInterest;
  /** The channel of the last message. */
  #channel: string | undefined;
  /** The channel and pattern subscriptions that have delivered the last event. */
  readonly #sources = new Set<string>();
  /** The connection, unless a gap has yet to be reported. */
  #connection: RedisConnection | undefined;

  /**
   * @param server the server, for this reader alone
   * @param onEnd is called once when it has ended
   * @param unusedMs how long to receive a channel after its last subscription has ended, in milliseconds
   */
  constructor(server: RedisServer, onEnd: () => void, unusedMs?: number) {
    super(server.address.shown, onEnd);
    this.#server = server;
    this.#interest = new ChannelInterest(server.address.shown, this.#receive, unusedMs);
    this.#run().catch((error) => {
      this.#interest.fail(error);
      this.fail(error);
    });
  }

  override checkAccess(): Promise<unknown> {
    return this.#interest.connected;
  }

  override want(filter: string): Promise<void> | undefined {
    return this.#interest.want(nameOf(filter));
  }

  override unwant(filter: string): void {
    this.#interest.unwant(nameOf(filter));
  }

  protected override release(): void {
    this.#interest.end();
    this.#server.close();
  }

  /** Subscribes, and subscribes again whenever the connection was lost. */
  async #run(): Promise<void> {
    let isFirst = true;
    await this.#server.run(async (connection) => {
      // The last connection may have ended between two copies of an event.
      this.#channel = undefined;
      if (isFirst) {
        isFirst = false;
        this.#interest.begin(connection);
      } else {
        // Ignore the events that come before the gap is reported. The gap includes them.
        this.#connection = undefined;
        await this.#interest.renew(connection);
        this.reportGap();
      }
      this.#connection = connection;
      await connection.lost();
    });
  }

  readonly #receive: Receiver = (source, channel, message) => {
    if (this.#connection === undefined || this.#isRepeated(this.#connection, textOf(channel), source)) return;
    this.#take(channel, message);
  };

  #take(name: Uint8Array, message: Uint8Array): void {
    const channel = textOf(name.subarray(0, NAME_BYTES));
    // Redis and Sentinel send their own messages on such channels.
    if (channel.startsWith(RESERVED_PREFIX)) return;
    const topic = topicOfChannel(channel);
    const time = formatTime(clock());
    const event = { id: unmarkedId(time), time, topic };
    const fault = faultOf(name, topic);
    if (fault === undefined) {
      return this.deliver(new BusEvent({ ...event, payload: payloadOfMessage(plainBytes(message)) }));
    }
    const reason =
      `cannot read a message of the channel ${JSON.stringify(channel)} at ${this.#server.address.shown}: ` +
      `${fault}; publish it on another channel`;
    this.reportUnreadable(topic, new UnreadableEventError(reason, { event }));
  }

  /**
   * Whether a message is a copy of the last event. Redis sends an event once for its channel, if that is subscribed, and
   * once for each matching pattern. These copies come in a row. So a second copy from the same pattern is the next
   * event of the channel. So is any message after the end of a subscription that has brought a copy.
   */
  #isRepeated(connection: RedisConnection, channel: string, source: string): boolean {
    const isRepeated = channel === this.#channel && !this.#sources.has(source) &&
      this.#sources.values().every((name) => isSubscribed(connection, name));
    if (!isRepeated) this.#sources.clear();
    this.#channel = channel;
    this.#sources.add(source);
    return isRepeated;
  }
}

/** Returns why no event can have the topic of a channel; `undefined` if it can. */
function faultOf(name: Uint8Array, topic: string): string | undefined {
  try {
    checkTopic(topic);
  } catch (error) {
    if (error instanceof TopicError) return error.message;
    throw error;
  }
  const channel = strictTextOf(name);
  if (channel === undefined) return "its name is not UTF-8";
  return channelOf(topic) === channel ? undefined : "no topic has this channel";
}

/** The first character of a name shows its kind: `key:*` is a pattern, but also the channel of the id `*`. */
const CHANNEL = "c";
const PATTERN = "p";

/** The pattern that includes all channels. */
const ALL = `${PATTERN}*`;

/**
 * Maximum numbers of channels and patterns. For further ones, the server sends all events. Each channel takes 0.2 KB of
 * the server's memory. The server compares each event with the patterns of all clients. With 20 patterns, that takes as
 * long as sending the event.
 */
const MAX = { channels: 100_000, patterns: 20 };

/** Receives a message, with the name of the channel or pattern that has brought it. */
type Receiver = (source: string, channel: Uint8Array, message: Uint8Array) => void;

/** The state of a channel or pattern that has readers, or recently had some. */
interface WantedChannel extends Wanted {
  /** The subscription at the server: the channel or pattern itself, or {@linkcode ALL} if there were too many. */
  readonly source: string;
}

/**
 * The channels and patterns that a bus subscribes to. The server sends no other events.
 */
class ChannelInterest extends Interest<WantedChannel> {
  readonly #address: string;
  readonly #receive: Receiver;
  readonly #first = Promise.withResolvers<RedisConnection>();
  #connection = this.#first.promise;
  /** The numbers of channels and patterns that the server knows. */
  readonly #known = { channels: 0, patterns: 0 };
  /** The names whose subscriptions the server has yet to confirm. */
  readonly #asking = new Set<string>();

  /**
   * @param address the address of the bus, for messages
   * @param receive receives the messages
   * @param unusedMs how long to keep a channel without readers, in milliseconds
   */
  constructor(address: string, receive: Receiver, unusedMs?: number) {
    super(unusedMs);
    this.#address = address;
    this.#receive = receive;
    this.#connection.catch(() => {});
  }

  /** Resolves when there is a first connection. Rejects if there will be none. */
  get connected(): Promise<unknown> {
    return this.#first.promise;
  }

  /** Sends the subscriptions that were queued before the first connection. */
  begin(connection: RedisConnection): void {
    this.#first.resolve(connection);
  }

  /** Rejects the subscriptions that wait for the first connection. */
  fail(error: unknown): void {
    this.#first.reject(error);
  }

  /**
   * Subscribes again, on another connection.
   *
   * @throws {ConnectionLostError} If it is lost, too.
   * @throws {BusError} If the server refuses a subscription that it has accepted before.
   */
  async renew(connection: RedisConnection): Promise<void> {
    this.#connection = Promise.resolve(connection);
    const known = [...this.wanted].filter(([name, { source, refusal }]) => source === name && refusal === undefined);
    await Promise.all(known.map(([name]) => this.#ask(connection, name)));
  }

  protected override add(name: string): WantedChannel {
    const kind = kindOf(name);
    if (name !== ALL && this.#known[kind] >= MAX[kind]) {
      return { readers: 0, started: this.want(ALL), refusal: undefined, source: ALL };
    }
    this.#known[kind]++;
    return { readers: 0, started: this.#subscribe(name), refusal: undefined, source: name };
  }

  protected override dropUnused(name: string): void {
    // If the library unsubscribed before the server has confirmed the subscription, it could skip the next one.
    if (this.#asking.has(name)) return this.keep(name);
    const wanted = this.forget(name);
    if (wanted?.source === name) this.#unsubscribe(name);
    else if (wanted !== undefined) this.unwant(wanted.source);
  }

  async #subscribe(name: string): Promise<void> {
    const connection = await this.#connection;
    try {
      await this.#ask(connection, name);
    } catch (error) {
      if (!(error instanceof ConnectionLostError)) throw error;
      // The next connection subscribes to it, and a gap is reported. If the server was only busy, this connection is
      // still open.
      connection.close();
    }
  }

  async #unsubscribe(name: string): Promise<void> {
    this.#known[kindOf(name)]--;
    try {
      const connection = await this.#connection;
      const method = name.startsWith(CHANNEL) ? "unsubscribe" : "pUnsubscribe";
      await connection.call(({ client }) => client[method](name.slice(1)));
    } catch {
      // The next connection does not subscribe to it.
    }
  }

  /** Subscribes. An error about missing rights names them. */
  async #ask(connection: RedisConnection, name: string): Promise<void> {
    const method = name.startsWith(CHANNEL) ? "subscribe" : "pSubscribe";
    const listener = (message: Uint8Array, channel: Uint8Array) => this.#receive(name, channel, message);
    this.#asking.add(name);
    try {
      await connection.call(({ client }) => client[method](name.slice(1), listener, true));
    } catch (error) {
      if (!isRefusal(error, FORBIDDEN)) throw error;
      const [shown, right] = [name.slice(1), `&${name.slice(1)}`].map((text) => JSON.stringify(text));
      throw new BusError(
        "forbidden",
        `cannot subscribe to ${shown} at ${this.#address}: the ACL of this user does not allow it; ` +
          `add the rights +@pubsub and ${right}`,
        { cause: error },
      );
    } finally {
      this.#asking.delete(name);
    }
  }
}

/** Returns the name of the channel or pattern for a filter. */
function nameOf(filter: string): string {
  return isLiteral(filter) ? `${CHANNEL}${channelOf(filter)}` : `${PATTERN}${patternOf(filter)}`;
}

function kindOf(name: string): keyof typeof MAX {
  return name.startsWith(CHANNEL) ? "channels" : "patterns";
}

/** Whether the server sends a channel or pattern, at this point of its replies. */
function isSubscribed({ route: { client } }: RedisConnection, name: string): boolean {
  return client.getPubSubListeners(name.startsWith(CHANNEL) ? "CHANNELS" : "PATTERNS").has(name.slice(1));
}
