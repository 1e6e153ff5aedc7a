/**
 * Publishes the messages of a client, and acknowledges each once the bus has it.
 *
 * @module
 */
import type { Access } from "../auth/access.ts";
import { withPublisher } from "../auth/publisher_header.ts";
import type { Published } from "../bus/bus.ts";
import { checkTopic } from "../bus/event/topic.ts";
import { EVENT_BYTES } from "../bus/subscription/subscription.ts";
import type { ConnectedClient } from "./connected_client.ts";
import { headersOf } from "./protocol/message.ts";
import { encodeAcknowledgement, type Message, PacketType, type PublishPacket } from "./protocol/packet.ts";
import { MqttError, Reason, toMqttError } from "./protocol/reason.ts";
import { topicOfName } from "./protocol/topic.ts";

/**
 * Maximum bytes of a client's messages that the bus has not answered. Beyond that, the server does not read from the
 * client.
 */
const MAX_PUBLISHING_BYTES = 256 * 1024;

/** Maximum number of messages with quality of service 2 that a client has not released. */
export const MAX_RECEIVED = 1000;

/**
 * Returns the topic of a message that a client may publish.
 *
 * @param message as the client has sent it
 * @param access what the client may do; everything if it is `undefined`
 * @throws {MqttError} If it may not publish the message.
 * @throws {TopicError} If a bus cannot have the topic.
 */
export function checkedTopic({ topic: name, properties }: Message, access: Access | undefined): string {
  if (properties.topicAlias !== undefined) {
    throw new MqttError(Reason.topicAliasInvalid, "this server has no topic aliases");
  }
  const topic = topicOfName(name);
  checkTopic(topic);
  if (access?.mayPublish(topic) === false) {
    throw new MqttError(Reason.notAuthorized, `the client may not publish ${JSON.stringify(name)}`);
  }
  return topic;
}

/** Publishes for one client. */
export class ClientPublisher {
  readonly #client: ConnectedClient;
  /** Resolves when the messages so far have been answered. */
  #answered = Promise.resolve();
  #publishingBytes = 0;

  /** @param client the client */
  constructor(client: ConnectedClient) {
    this.#client = client;
  }

  /**
   * Publishes a message. Answers the messages in their order. Waits for the bus only if too many bytes are unanswered.
   */
  async receive(packet: PublishPacket): Promise<void> {
    const { session, fail } = this.#client;
    // The client may have sent the message over an earlier connection, and the bus may still refuse it.
    const earlier = packet.qos === 2 ? session.received.get(packet.id) : undefined;
    if (packet.qos === 2 && earlier === undefined && session.received.size >= MAX_RECEIVED) {
      throw new MqttError(Reason.receiveMaximumExceeded, `the client has not released ${MAX_RECEIVED} messages`);
    }
    const publishing = earlier ?? this.publish(packet);
    if (packet.qos === 2) session.received.set(packet.id, publishing);
    // `#answer` handles a failure later. Until then, the unhandled rejection would end the process.
    publishing.catch(() => {});
    const bytes = sizeOf(packet);
    this.#publishingBytes += bytes;
    this.#answered = this.#answered.then(async () => {
      await this.#answer(packet, publishing).catch(fail);
      this.#publishingBytes -= bytes;
    });
    if (this.#publishingBytes > MAX_PUBLISHING_BYTES) await this.#answered;
  }

  /** Handles a PUBREL: the client will not send this message with quality of service 2 again. */
  async release(id: number): Promise<void> {
    const { session, packets } = this.#client;
    const reason = session.received.delete(id) ? Reason.success : Reason.packetIdentifierNotFound;
    await packets.write(encodeAcknowledgement(packets.version, PacketType.pubcomp, id, reason));
  }

  /**
   * Publishes a message.
   *
   * @throws {MqttError} If the client may not publish it.
   * @throws {TopicError} If a bus cannot have the topic.
   * @throws {BusError} If the bus does not take it.
   */
  async publish(message: Message): Promise<Published> {
    const { host, access } = this.#client;
    const headers = withPublisher(headersOf(message.properties), access, host.bus);
    return await host.bus.publish(checkedTopic(message, access), message.payload, { headers });
  }

  async #answer({ id, qos }: PublishPacket, publishing: Promise<Published>): Promise<void> {
    const { session, packets } = this.#client;
    const { version } = packets;
    const type = qos === 1 ? PacketType.puback : PacketType.pubrec;
    try {
      await publishing;
    } catch (error) {
      session.received.delete(id);
      const refusal = toMqttError(error);
      // Throwing closes the connection. Version 3.1.1 cannot report a refusal. If the bus has failed, the client must
      // reconnect and send the message again.
      if (version === 4 || qos === 0 || refusal === undefined || refusal.reason === Reason.serverUnavailable) {
        throw error;
      }
      return await packets.write(encodeAcknowledgement(version, type, id, refusal.reason, refusal.message));
    }
    if (qos > 0) await packets.write(encodeAcknowledgement(version, type, id));
  }
}

/** Returns the approximate memory of a message, in bytes. Each user property takes as much as a small event. */
function sizeOf({ payload, properties: { userProperties = [] } }: Message): number {
  const texts = userProperties.reduce((sum, [name, value]) => sum + name.length + value.length, 0);
  return payload.length + texts + (1 + userProperties.length) * EVENT_BYTES;
}
