/**
 * A bus at a 9P server. It uses these files of an {@linkcode EventTree}: `id`, `event.json` and `pub.json`. The
 * files in JSON keep each byte of a payload.
 *
 * @module
 */
import { AbstractBus } from "../../core/bus/abstract_bus.ts";
import { checkDenoRuntime } from "../../core/bus/address.ts";
import type {
  ProducerSequence,
  Published,
  RawPublishOptions,
  RawSubscribeOptions,
  RawSubscription,
} from "../../core/bus/bus.ts";
import { type Capabilities, FILE_CAPABILITIES, intersectCapabilities } from "../../core/bus/capabilities.ts";
import { generateIdentity, isIdentity } from "../../core/bus/identity.ts";
import { toEventFields } from "../../core/bus/publish/fields.ts";
import { checkCapabilities, encodeProducer, normalizePublishOptions } from "../../core/bus/publish/options.ts";
import { resolveRecurrence } from "../../core/bus/publish/recurrence.ts";
import { correctCharset } from "../../core/event/charset.ts";
import { ORIGIN_HEADER } from "../../core/event/headers.ts";
import { validatePayload } from "../../core/event/payload.ts";
import { checkTopic } from "../../core/event/topic.ts";
import { SingleFlight } from "../../platform/async/single_flight.ts";
import { BusError, createPublicError, toUnacknowledgedError, wrapError } from "../../platform/errors/bus_error.ts";
import { parseNinepAddress } from "../../protocols/ninep/address.ts";
import { toBusError } from "../../protocols/ninep/bus_error.ts";
import { NinepError, ServerEndingError } from "../../protocols/ninep/error.ts";
import { isOption } from "../../protocols/ninep/request.ts";
import type { NinepClient } from "./client.ts";
import { ConnectionManager, type NinepConnection } from "./connections.ts";
import { parseRecord } from "./record.ts";
import { NinepSubscription } from "./subscription.ts";

/** The features that the protocol carries. */
const PROTOCOL_CAPABILITIES: Capabilities = {
  ...FILE_CAPABILITIES,
  sync: false,
  work: false,
};

/**
 * Number of reads of a subscription that wait at the server, so that it can send the next events at once. A connection
 * has at most 65,535 unanswered requests. So where there are many subscriptions, each has fewer reads.
 */
const READS_IN_FLIGHT = 16;
const REDUCED_READS_IN_FLIGHT = 2;
const REDUCED_READS_THRESHOLD = 1000;
/** Maximum bytes of events that wait to be published while the server is unreachable. */
const MAX_QUEUE_BYTES = 16 * 1024 * 1024;

const utf8 = new TextEncoder();

/**
 * A bus at a 9P server, over one connection. It connects at the first use.
 *
 * A subscription can do all that the bus of the server can. If that is a directory, the subscription can begin with
 * stored events, and a slow subscriber loses none. After the server has restarted, the subscription resumes, and each
 * event is delivered once. If the bus keeps no events (`mem:`), the subscription cannot resume, and fails with a
 * {@linkcode BusError}.
 *
 * While the bus reconnects, published events are queued. If the connection closes before the server has answered, the
 * event is published again. A bus that stores events stores it once, or `publish` fails with `unknown-outcome`.
 *
 * @example
 * ```ts
 * import { serveNinep } from "@ollie/ollie/ninep";
 * import { MemoryBus, NinepBus } from "@ollie/ollie/unstable/backend";
 * import assert from "node:assert/strict";
 *
 * // What `ollie serve9p` does.
 * await using memory = new MemoryBus();
 * await using served = await serveNinep(memory, { listen: "tcp:127.0.0.1:0" });
 *
 * await using bus = new NinepBus(served.addresses[0]);
 * await using colors = bus.subscribe("color");
 * await colors.ready;
 * const { id } = await bus.publish("color", "red");
 * const { value } = await colors.next();
 * assert.equal(value?.id, id);
 * ```
 */
export class NinepBus extends AbstractBus {
  readonly #address: string;
  readonly #subscriptions = new Set<NinepSubscription>();
  readonly #closed = new AbortController();
  readonly #connections: ConnectionManager;
  /** Sends an event once the server has answered for all earlier ones. */
  readonly #publishing = new SingleFlight();
  /** Bytes of the queued and in-flight events. */
  #queuedBytes = 0;
  readonly #producerId = generateIdentity();
  #nextSequence = 0;
  #capabilities = PROTOCOL_CAPABILITIES;

  /**
   * Creates the bus, without connecting yet.
   *
   * @param address `unix:PATH` or `tcp:HOST:PORT`
   * @throws {BusError} If the text is another address, or outside Deno.
   */
  constructor(address: string) {
    super();
    checkDenoRuntime(address);
    parseNinepAddress(address);
    this.#address = address;
    this.#connections = new ConnectionManager(address, this.#closed.signal);
  }

  /** The features of the server's bus that the protocol carries, as of the last `ping` or `identity`. */
  override get capabilities(): Capabilities {
    return this.#capabilities;
  }

  /**
   * Publishes one event. Resolves when the server has answered. If the server was reached before and is unreachable,
   * waits for it.
   *
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {TypeError} If the payload is neither a string nor a `Uint8Array`.
   * @throws {RefusedEventError} If the payload is longer than 10 MiB, or than the server accepts.
   * @throws {BusError} If the server refuses the event, if it was never reached and cannot be, or if too many bytes
   * wait for it.
   */
  async publish(topic: string, payload: Uint8Array | string, options: RawPublishOptions = {}): Promise<Published> {
    checkTopic(topic);
    // The server refuses the options that its own bus cannot honour, but it ignores a producer.
    checkCapabilities(topic, options, PROTOCOL_CAPABILITIES);
    if (options.producer) checkCapabilities(topic, { producer: options.producer }, this.#capabilities);
    const payload_base64 = validatePayload(topic, payload).toBase64();
    const { headers: declared, time, due, via, ttlMs } = normalizePublishOptions(topic, options);
    const headers = correctCharset(payload, declared);
    const fields = toEventFields({ ...options, ...resolveRecurrence(topic, options), via, time, due });
    const ttl = ttlMs === undefined ? undefined : `${Math.ceil(ttlMs)}ms`;
    // Only a line with an id is a copy.
    const id = headers?.[ORIGIN_HEADER];
    const line = JSON.stringify({ id, topic, payload_base64, headers, ...fields, ttl });
    const sequence = this.#nextSequence++;
    const { producer = { id: this.#producerId, sequence, oldest: sequence } } = options;
    if (
      this.#connections.isDisconnected && this.#queuedBytes > 0 && this.#queuedBytes + line.length > MAX_QUEUE_BYTES
    ) {
      throw new BusError(
        "overloaded",
        `cannot publish to ${this.#address}: the server is unreachable, and ${this.#queuedBytes} bytes are ` +
          "already queued for it; publish later",
      );
    }
    this.#queuedBytes += line.length;
    // A line may take several writes, and other lines must not come between them.
    const publishing = this.#publishing.runExclusive(() => this.#publishLine(line, producer));
    return await publishing.finally(() => this.#queuedBytes -= line.length);
  }

  /**
   * Subscribes, by reading the server's `event.json`.
   *
   * @throws {BusError} If the server would take one of the filters for something else.
   */
  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const unsupportedFilter = filters.find((filter) => /\s/.test(filter) || isOption(filter));
    if (unsupportedFilter !== undefined) {
      throw createPublicError(
        "invalid",
        `the filter ${JSON.stringify(unsupportedFilter)} cannot be sent to a 9P server: ` +
          "white space separates filters there, and words such as after= and since= begin options",
      );
    }
    const subscription = new NinepSubscription({
      filters,
      options,
      readsInFlight: this.#subscriptions.size < REDUCED_READS_THRESHOLD ? READS_IN_FLIGHT : REDUCED_READS_IN_FLIGHT,
      address: this.#address,
      connections: this.#connections,
      release: () => this.#subscriptions.delete(subscription),
    });
    this.#subscriptions.add(subscription);
    if (options.signal?.aborted) subscription.end();
    else subscription.follow();
    return subscription;
  }

  /** Refuses a worker. Over 9P, a program takes jobs from the files in `work/`. */
  protected override workOn(group: string): never {
    throw createPublicError(
      "unsupported",
      `cannot work on the group ${group}: a 9P server offers jobs only as files; use the directory or a hub on it, ` +
        `or read the file work/${group}`,
    );
  }

  /**
   * Returns the identity of the bus that the server serves. If the server was reached before and is unreachable, waits
   * for it.
   *
   * @throws {BusError} If the server was never reached and cannot be, or does not report the identity.
   */
  override async identity(): Promise<string> {
    return await this.#runWithReconnect(async (connection) => {
      connection.identity ??= this.#readIdentity(connection.client).catch((error) => {
        connection.identity = undefined;
        throw error;
      });
      return await connection.identity;
    });
  }

  /** Reads the file `id` again, for which the server pings its own bus. Retries while the server is unreachable. */
  override async ping(): Promise<void> {
    await this.#runWithReconnect(({ client }) => this.#readIdentity(client));
  }

  /** Cancels all subscriptions, and closes the connection. */
  protected override async closeBackend(): Promise<void> {
    this.#closed.abort(new BusError("closed", `the bus at ${this.#address} was closed`));
    for (const subscription of this.#subscriptions) subscription.end();
    await this.#connections.close();
  }

  /** Runs a repeatable operation, and retries it after each lost connection. */
  async #runWithReconnect<Result>(operation: (connection: NinepConnection) => Promise<Result>): Promise<Result> {
    for (;;) {
      let connection: NinepConnection | undefined;
      try {
        connection = await this.#connections.get();
        const result = await operation(connection);
        this.#connections.resetBackoff();
        return result;
      } catch (error) {
        if (!this.#connections.shouldReconnect(error, connection)) throw toBusError(error, this.#address);
      }
    }
  }

  /** Reads the identity, and updates the capabilities. */
  async #readIdentity(client: NinepClient): Promise<string> {
    const noIdentityMessage = `${this.#address} does not report the identity of its bus`;
    try {
      const identity = await readLine(client, "id");
      if (isIdentity(identity)) {
        const names = (await readLine(client, "capabilities")).split(" ");
        this.#capabilities = intersectCapabilities(PROTOCOL_CAPABILITIES, names);
        return identity;
      }
    } catch (error) {
      if (!(error instanceof NinepError) || error instanceof ServerEndingError) throw error;
      throw wrapError(error, `${noIdentityMessage}: ${error.message}`);
    }
    throw new BusError("failed", noIdentityMessage);
  }

  #publishLine(line: string, producer: ProducerSequence): Promise<Published> {
    // `firstSentAt` is set while the bus may have the event.
    let { firstSentAt } = producer;
    return this.#runWithReconnect<Published>(async (connection) => {
      const readController = new AbortController();
      try {
        connection.pub ??= connection.client.open("pub.json", "readwrite").catch((error) => {
          connection.pub = undefined;
          throw error;
        });
        const pub = await connection.pub;
        // Send both requests at once, so that they take one round trip. A refused line has no answer to read.
        const published = pub.read({ signal: readController.signal });
        published.catch(() => {});
        const attempt = { ...producer, firstSentAt };
        const bytes = utf8.encode(`${line.slice(0, -1)},"producer":${JSON.stringify(encodeProducer(attempt))}}\n`);
        firstSentAt ??= Date.now();
        await pub.write(bytes).catch((error) => {
          // A server that stops answers each open request with its error, also one that the bus is storing.
          if (error instanceof NinepError && !(error instanceof ServerEndingError)) firstSentAt = attempt.firstSentAt;
          throw error;
        });
        const { id, time, duplicate } = parseRecord(await published, ["id", "time"], this.#address);
        return duplicate === true ? { id, time, duplicate } : { id, time };
      } catch (error) {
        readController.abort();
        throw error;
      }
    }).catch((error) => {
      throw firstSentAt === undefined ? error : toUnacknowledgedError(error);
    });
  }
}

/** Reads a file of one line. */
async function readLine(client: NinepClient, name: string): Promise<string> {
  const file = await client.open(name, "read");
  try {
    return new TextDecoder().decode(await file.read()).trim();
  } finally {
    await file[Symbol.asyncDispose]();
  }
}
