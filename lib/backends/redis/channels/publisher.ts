/**
 * Publishes events on the channels of Redis. While the server is unreachable, events are queued, and sent again if
 * their acknowledgement was lost.
 *
 * @module
 */
import type { Published } from "../../../core/bus/bus.ts";
import { createFallbackId } from "../../../core/event/event.ts";
import { locateText, RefusedEventError } from "../../../platform/errors/bus_error.ts";
import { createIncreasingClock, formatTime, systemClock } from "../../../platform/time/clock.ts";
import { findAddressTemplate } from "../address.ts";
import type { RedisServer } from "../redis_server.ts";
import { type UnacknowledgedEvent, UnacknowledgedEvents } from "../unacknowledged_events.ts";
import { encodeChannelMessage } from "./message.ts";
import { topicToChannel } from "./name.ts";

const clock = createIncreasingClock(systemClock);

/** Publishes on the channels of one server. */
export class ChannelPublisher {
  readonly #server: RedisServer;
  readonly unacknowledged: UnacknowledgedEvents;

  /**
   * @param maxBytes maximum bytes in the queue; each event counts as its payload and 256 bytes
   * @param ackTimeoutMs maximum time until an event is acknowledged, in milliseconds `@default {30_000}`
   */
  constructor(server: RedisServer, maxBytes: number, ackTimeoutMs?: number) {
    this.#server = server;
    this.unacknowledged = new UnacknowledgedEvents(server, maxBytes, ackTimeoutMs);
  }

  /**
   * Publishes one event on the channel of its topic.
   *
   * @param topic a valid topic
   * @throws {RefusedEventError} If the payload is binary.
   * @throws {BusError} If the queue is full, the event is refused, or it is not acknowledged in time.
   */
  publish(topic: string, payload: Uint8Array): Promise<Published> {
    const { address } = this.#server;
    const message = encodeChannelMessage(payload);
    if (message === undefined) {
      throw new RefusedEventError(
        locateText(address.redacted, (bus) =>
          `cannot publish ${JSON.stringify(topic)} to ${bus}: ` +
          `a channel carries no binary payload; use a stream, as in ${findAddressTemplate(address)}`),
      );
    }
    const event = this.unacknowledged.add(payload);
    this.#send(event, topicToChannel(topic), message);
    return event.result.promise;
  }

  /** Sends an event, and retries while the server is unreachable. */
  async #send(event: UnacknowledgedEvent, channel: string, message: string): Promise<void> {
    try {
      await this.unacknowledged.send(event, (connection) => connection.send(["PUBLISH", channel, message]));
      const time = formatTime(clock());
      this.unacknowledged.resolve(event, { id: createFallbackId(time), time });
    } catch (error) {
      this.unacknowledged.reject(event, error);
    }
  }
}
