/**
 * Publishes the messages of a client, and acknowledges each once the bus has it.
 *
 * @module
 */
import type { Published } from "../../core/bus/bus.ts";
import { type BatchEvent, MAX_BATCH_SIZE, type PublishResult, unwrapResult } from "../../core/bus/publish/batch.ts";
import type { SessionName } from "../../core/bus/session_store.ts";
import { EVENT_OVERHEAD_BYTES } from "../../core/bus/subscription/subscription.ts";
import { checkTopic, TopicError } from "../../core/event/topic.ts";
import { LARGE_MESSAGE_BYTES } from "../../platform/async/fair_share.ts";
import { fitToWindow } from "../../platform/async/semaphore.ts";
import { SingleFlight } from "../../platform/async/single_flight.ts";
import { toPrintable } from "../../platform/encoding/printable.ts";
import { RefusedEventError } from "../../platform/errors/bus_error.ts";
import { toError } from "../../platform/runtime/errors.ts";
import { type Mqtt, unpackUserProperties } from "../../protocols/mqtt/codec.ts";
import { flagsToHeaders, type Message, propertiesToHeaders } from "../../protocols/mqtt/message.ts";
import { MqttError, Reason, toMqttError } from "../../protocols/mqtt/reason.ts";
import { checkLength, toBusTopic } from "../../protocols/mqtt/topic.ts";
import { LimitError } from "../auth/usage.ts";
import type { Capabilities } from "./capabilities.ts";
import type { ClientHost, ConnectedClient } from "./connected_client.ts";
import type { IncomingPublish } from "./packet_stream.ts";

/**
 * Maximum bytes of a client's messages that the bus has not answered. Beyond that, the server does not read from the
 * client.
 */
const MAX_PUBLISHING_BYTES = 256 * 1024;

/**
 * Maximum number of messages with quality of service 2 that a client of version 5 has not released. In each version,
 * no more wait for the bus, so that they fit into the window of a producer.
 */
export const RECEIVE_MAXIMUM = 1000;

/** Maximum topic alias of a client. */
export const TOPIC_ALIAS_MAXIMUM = 16;

/**
 * Returns the event of a message.
 *
 * @param origin the session of the client, if the event must name it
 * @throws {TopicError} If a bus cannot have the topic.
 */
export function toEvent(message: Message, { hasHeaders }: Capabilities, origin?: SessionName): BatchEvent {
  const topic = toBusTopic(message.topic);
  checkTopic(topic);
  const headers = { ...propertiesToHeaders(message), ...hasHeaders ? flagsToHeaders(message, origin) : {} };
  return { topic, payload: detachFromPacket(message.payload), options: { headers } };
}

/** Copies a payload, since it would keep its whole packet in memory. A long one is nearly all of its packet. */
function detachFromPacket(payload: Message["payload"]): Uint8Array | string {
  if (typeof payload === "string") return payload;
  const { buffer, byteOffset, length } = payload;
  return length > 0.99 * buffer.byteLength ? new Uint8Array(buffer, byteOffset, length) : new Uint8Array(payload);
}

/** Converts an error to the one that the client receives, as {@linkcode toMqttError} does. */
export function toRefusal(error: unknown, { log }: ClientHost): MqttError | undefined {
  return error instanceof LimitError ? new MqttError(Reason.quotaExceeded, error.message) : toMqttError(error, log);
}

/** Publishes for one client. */
export class MqttPublisher {
  /** Resolves when the bus has been given the flushed messages. Until then, they wait for their name's window. */
  submitted: Promise<void> = Promise.resolve();
  readonly #client: ConnectedClient;
  readonly #sendsReasonStrings: boolean;
  /** The topic names by their aliases. */
  readonly #aliases = new Map<number, string>();
  /** Keeps the answers in the order of the messages. */
  readonly #answers = new SingleFlight();
  #publishingBytes = 0;
  /** The messages of the current read, which go to the bus together. */
  readonly #batch: BatchEvent[] = [];
  #results = Promise.withResolvers<PublishResult[]>();

  /** @param sendsReasonStrings whether the answer to a refused message may have a text */
  constructor(client: ConnectedClient, sendsReasonStrings = true) {
    this.#client = client;
    this.#sendsReasonStrings = sendsReasonStrings;
  }

  /**
   * Publishes a message. Answers the messages in their order. Waits for the bus only if too many bytes are unanswered.
   */
  async receive(packet: IncomingPublish): Promise<void> {
    const { session, packets, throttle, fail, host: { inbound } } = this.#client;
    const { messageId: id = 0, qos } = packet;
    const topic = this.#resolveTopicAlias(packet);
    // The client may have sent the message over an earlier connection, and the bus may still refuse it.
    const earlier = qos === 2 ? session.awaitingPubrel.get(id) : undefined;
    const isLimited = packets.dialect.protocolVersion === 5;
    if (isLimited && qos === 2 && earlier === undefined && session.awaitingPubrel.size >= RECEIVE_MAXIMUM) {
      throw new MqttError(Reason.receiveMaximumExceeded, `${RECEIVE_MAXIMUM} QoS 2 messages still await a PUBREL`);
    }
    const bytes = estimateMessageBytes(packet);
    if (bytes > LARGE_MESSAGE_BYTES && inbound.bytes + bytes > inbound.maxBytes) {
      inbound.onFull();
      throw new MqttError(Reason.quotaExceeded, "too many large messages are queued for the bus; retry later");
    }
    let publishing = earlier;
    if (publishing === undefined) {
      const event = packet.refusal ?? this.#readEvent({ ...packet, topic });
      if (!(event instanceof Error) && !await throttle(event)) return;
      publishing = event instanceof Error ? Promise.reject(event) : this.#addToBatch(event, qos === 2 ? id : undefined);
      if (packets.dialect.protocolVersion !== 5) {
        publishing = publishing.catch((error) => {
          if (error !== event && !isLastingRefusal(error)) throw error;
          this.#dropMessage(topic, error);
        });
      }
    }
    if (qos === 2) session.awaitingPubrel.add(id, publishing);
    inbound.bytes += bytes;
    const release = () => inbound.bytes -= bytes;
    // `#acknowledge` handles a failure later. Until then, the unhandled rejection would end the process.
    publishing.then(release, release);
    this.#publishingBytes += bytes;
    const acknowledged = this.#answers.runExclusive(async () => {
      await this.#acknowledge(id, qos, publishing).catch(fail);
      this.#publishingBytes -= bytes;
    });
    // Backpressure begins early, so that one more message of each client fits before any is refused.
    const isFull = this.#publishingBytes > MAX_PUBLISHING_BYTES || inbound.bytes > inbound.maxBytes / 8 ||
      session.awaitingPubrel.publishing.size >= RECEIVE_MAXIMUM;
    if (isFull || this.#batch.length >= fitToWindow(MAX_BATCH_SIZE) || !packets.hasNextPublish) this.flush();
    // An `await` would keep the message in memory, uncounted, for as long as the client does not read its answer.
    if (isFull) return acknowledged;
  }

  /** Returns the event of a message, or the error that refuses it. */
  #readEvent(message: Message): BatchEvent | Error {
    const { host, visitor, name, session } = this.#client;
    try {
      const event = toEvent(message, host.capabilities, session.hasUsedNoLocal ? name : undefined);
      visitor.checkPublish(event);
      return event;
    } catch (error) {
      return toError(error);
    }
  }

  /**
   * Drops a message of version 3.1.1 that no repeat could store, so that it is acknowledged, as in mosquitto. That
   * version cannot report a refusal, and after a disconnect the client would send the same message first, for ever.
   */
  #dropMessage(topic: string, error: Error): void {
    const { host, visitor, id } = this.#client;
    visitor.record.recordDropped();
    const client = `the client ${JSON.stringify(id)}${visitor.name === undefined ? "" : ` of ${visitor.name}`}`;
    const line = `dropped a message on ${JSON.stringify(topic.slice(0, 200))} from ${client}: ${error.message}`;
    host.logDroppedMessage(`${client} ${toRefusal(error, host)?.reason}`, toPrintable(line));
  }

  /** @param packetId the identifier of a message with quality of service 2 */
  async #addToBatch(event: BatchEvent, packetId: number | undefined): Promise<Published> {
    const { storage } = this.#client.session;
    const producer = packetId === undefined ? undefined : storage?.producer.numberMessage(packetId);
    const index = this.#batch.push(producer ? { ...event, options: { ...event.options, producer } } : event) - 1;
    const published = unwrapResult((await this.#results.promise)[index]);
    if (packetId !== undefined) {
      storage?.producer.settle(packetId);
      storage?.markChanged();
    }
    return published;
  }

  /** Publishes the messages that wait for the next one. Call it before the connection pauses or closes. */
  flush(): void {
    if (this.#batch.length === 0) return;
    const batch = this.#batch.splice(0);
    const results = this.#results;
    this.#results = Promise.withResolvers();
    const saved = batch.some(({ options }) => options?.producer) ? this.#client.session.storage?.save() : undefined;
    const earlier = this.submitted;
    const ready = saved === undefined ? earlier : saved.finally(() => earlier);
    this.submitted = ready.then(() => this.#submit(batch, results.resolve), results.reject);
  }

  /** Resolves once the bus has been given a batch, or all of it is refused. */
  #submit(batch: readonly BatchEvent[], onResults: (results: Promise<PublishResult[]>) => void): Promise<void> {
    const { visitor, host: { bus } } = this.#client;
    return new Promise((onSubmitted) => {
      const send = (events: readonly BatchEvent[]) => {
        onSubmitted();
        return bus.publishBatch(events);
      };
      onResults(visitor.publish(batch, { send, isCharged: true }).finally(onSubmitted));
    });
  }

  /** Handles a PUBREL: the client will not send this message with quality of service 2 again. */
  async release(messageId: number): Promise<void> {
    const { session, packets } = this.#client;
    const reasonCode = session.awaitingPubrel.delete(messageId) ? Reason.success : Reason.packetIdentifierNotFound;
    session.storage?.producer.settle(messageId);
    // After the PUBCOMP, the client may use the identifier for a new message.
    this.#client.saveSession();
    await packets.answer({ cmd: "pubcomp", messageId, reasonCode });
  }

  /** Returns the topic name of a message. A message with a name and an alias defines the alias. */
  #resolveTopicAlias({ topic, properties }: Mqtt.IPublishPacket): string {
    const alias = properties?.topicAlias;
    if (alias === undefined) return topic;
    if (alias === 0 || alias > TOPIC_ALIAS_MAXIMUM) {
      throw new MqttError(
        Reason.topicAliasInvalid,
        `the topic alias ${alias} is not between 1 and ${TOPIC_ALIAS_MAXIMUM}`,
      );
    }
    checkLength(topic, Reason.topicNameInvalid);
    if (topic !== "") this.#aliases.set(alias, topic);
    const name = this.#aliases.get(alias);
    if (name === undefined) throw new MqttError(Reason.protocolError, `the topic alias ${alias} has no topic`);
    return name;
  }

  async #acknowledge(messageId: number, qos: Mqtt.QoS, publishing: Promise<unknown>): Promise<void> {
    const { session, packets } = this.#client;
    const cmd = qos === 1 ? "puback" : "pubrec";
    try {
      await publishing;
    } catch (error) {
      session.awaitingPubrel.delete(messageId);
      const refusal = toRefusal(error, this.#client.host);
      // Throwing closes the connection. After a fault that may pass, the client must reconnect and send the message
      // again. Only version 5 can report some of these faults instead.
      const canReportError = packets.dialect.protocolVersion === 5 && qos > 0;
      if (!canReportError || refusal === undefined || refusal.reason === Reason.serverUnavailable) throw error;
      const properties = this.#sendsReasonStrings ? { reasonString: refusal.message } : undefined;
      // An acknowledgement cannot have the reason "packet too large".
      const reasonCode = refusal.reason === Reason.packetTooLarge ? Reason.implementationSpecificError : refusal.reason;
      return await packets.send({ cmd, messageId, reasonCode, properties });
    }
    if (qos > 0) await packets.send({ cmd, messageId, reasonCode: Reason.success });
  }
}

/**
 * Whether the bus has refused an event for its content. A late `forbidden` may pass: the client's token has expired
 * meanwhile, or the server's own token for its bus lacks a permission.
 */
function isLastingRefusal(error: unknown): boolean {
  return error instanceof TopicError ||
    (error instanceof RefusedEventError && ["refused", "invalid"].includes(error.code));
}

/** Returns the approximate memory of a message, in bytes. Each user property takes as much as a small event. */
export function estimateMessageBytes({ payload, properties }: Message): number {
  const texts = unpackUserProperties(properties?.userProperties).flat();
  return texts.reduce(
    (sum, text) => sum + text.length + EVENT_OVERHEAD_BYTES / 2,
    payload.length + EVENT_OVERHEAD_BYTES,
  );
}
