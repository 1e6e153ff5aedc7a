/**
 * Publishes events on the channels of Redis. While the server is unreachable, events are queued, and sent again if their
 * acknowledgement was lost.
 *
 * @module
 */
import type { Published } from "../../../bus/bus.ts";
import { RefusedEventError } from "../../../errors/bus_error.ts";
import { unmarkedId } from "../../../event/event.ts";
import { formatTime, increasing, systemClock } from "../../../time/clock.ts";
import { formOf } from "../address.ts";
import type { RedisServer } from "../redis_server.ts";
import { type UnacknowledgedEvent, UnacknowledgedEvents } from "../unacknowledged_events.ts";
import { channelOf } from "./name.ts";
import { channelText } from "./text.ts";

const clock = increasing(systemClock);

/** Publishes on the channels of one server. */
export class ChannelPublisher {
  readonly #server: RedisServer;
  readonly #events: UnacknowledgedEvents;

  /**
   * @param server the server
   * @param maxBytes maximum bytes in the queue; each event counts as its payload and 256 bytes
   * @param patienceMs maximum time until an event is acknowledged, in milliseconds `@default {30_000}`
   */
  constructor(server: RedisServer, maxBytes: number, patienceMs?: number) {
    this.#server = server;
    this.#events = new UnacknowledgedEvents(server, maxBytes, patienceMs);
  }

  /**
   * Publishes one event on the channel of its topic.
   *
   * @param topic a valid topic
   * @param payload the payload
   * @throws {RefusedEventError} If the payload is binary or deeply nested.
   * @throws {BusError} If the queue is full, the event is refused, or it is not acknowledged in time.
   */
  publish(topic: string, payload: Uint8Array): Promise<Published> {
    const { address } = this.#server;
    const message = channelText(payload);
    if (message === undefined) {
      throw new RefusedEventError(
        `cannot publish ${JSON.stringify(topic)} to ${address.shown}: ` +
          `a channel carries no binary or deeply nested payload; use a stream, as in ${formOf(address)}`,
      );
    }
    const event = this.#events.add(payload);
    this.#send(event, channelOf(topic), message);
    return event.result.promise;
  }

  /** Resolves when the queue is empty. */
  settled(): Promise<void> {
    return this.#events.settled();
  }

  /** Sends an event, and retries while the server is unreachable. */
  async #send(event: UnacknowledgedEvent, channel: string, message: string): Promise<void> {
    try {
      await this.#server.run(
        (connection) => connection.send(["PUBLISH", channel, message]),
        () => this.#events.has(event),
      );
      const time = formatTime(clock());
      this.#events.resolve(event, { id: unmarkedId(time), time });
    } catch (error) {
      this.#events.reject(event, error);
    }
  }
}
