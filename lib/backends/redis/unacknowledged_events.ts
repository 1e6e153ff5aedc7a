/**
 * The published events that a Redis server has yet to acknowledge. Their waiting time is limited.
 *
 * @module
 */
import type { Published } from "../../core/bus/bus.ts";
import { PendingEvents } from "../../core/bus/publish/pending_events.ts";
import { EVENT_OVERHEAD_BYTES } from "../../core/bus/subscription/subscription.ts";
import { BusError, toUnacknowledgedError } from "../../platform/errors/bus_error.ts";
import { PUBLISH_TIMEOUT_MS } from "../../platform/network/response_timeout.ts";
import { realTime, type Timer } from "../../platform/time/clock.ts";
import { RedisConnectionError } from "./errors.ts";
import type { RedisConnection, RedisServer } from "./redis_server.ts";

/** A published event that awaits its acknowledgement. */
export interface UnacknowledgedEvent {
  readonly token: number;
  readonly bytes: number;
  /** When the event times out, on the clock of `realTime.now()`. */
  readonly deadline: number;
  /** The result for the caller that has published the event. */
  readonly result: PromiseWithResolvers<Published>;
}

/** The unacknowledged events of one publisher. */
export class UnacknowledgedEvents {
  readonly #server: RedisServer;
  readonly #ackTimeoutMs: number;
  /** The events in the order of their publication, which is that of their deadlines. */
  readonly pending: PendingEvents<UnacknowledgedEvent>;
  /** The events added with `isChained`. Rejecting one rejects them all. */
  readonly #chained = new Set<UnacknowledgedEvent>();
  #nextToken = 0;
  #timer: Timer | undefined;

  /**
   * @param maxBytes maximum bytes; each event counts as its payload and 256 bytes
   * @param ackTimeoutMs maximum time until an event is acknowledged, in milliseconds
   */
  constructor(server: RedisServer, maxBytes: number, ackTimeoutMs = PUBLISH_TIMEOUT_MS) {
    this.#server = server;
    this.pending = new PendingEvents(maxBytes);
    this.#ackTimeoutMs = ackTimeoutMs;
  }

  /**
   * Adds an event.
   *
   * @param isChained whether it fails together with the other events that have this flag
   * @throws {BusError} If the queue is full.
   */
  add({ length }: Uint8Array, isChained = false): UnacknowledgedEvent {
    const deadline = realTime.now() + this.#ackTimeoutMs;
    const result = Promise.withResolvers<Published>();
    const event = { token: this.#nextToken++, bytes: length + EVENT_OVERHEAD_BYTES, deadline, result };
    this.pending.add(event, () => `to ${this.#server.address.redacted}`);
    if (isChained) this.#chained.add(event);
    this.#timer ??= realTime.setTimeout(this.#rejectExpired, this.#ackTimeoutMs);
    return event;
  }

  /** Whether the caller still waits for an event. */
  has(event: UnacknowledgedEvent): boolean {
    return this.pending.get(event.token) !== undefined;
  }

  /**
   * Sends a command, and retries while the server is unreachable and the caller waits for an event.
   *
   * @throws {BusError} With the code `unknown-outcome`, whatever the last failure is, if an attempt has lost its reply.
   */
  async send<Reply>(event: UnacknowledgedEvent, command: (redis: RedisConnection) => Promise<Reply>): Promise<Reply> {
    let hasLostReply = false;
    const attempt = (connection: RedisConnection) =>
      command(connection).catch((error) => {
        hasLostReply ||= error instanceof RedisConnectionError;
        throw error;
      });
    return await this.#server.runWithRetry(attempt, () => this.has(event)).catch((error) => {
      if (error.cause instanceof RedisConnectionError) throw this.#createUnacknowledgedError(error.cause);
      throw hasLostReply ? toUnacknowledgedError(error) : error;
    });
  }

  /** Resolves an event that the server has acknowledged. */
  resolve(event: UnacknowledgedEvent, published: Published): void {
    if (this.#delete(event)) event.result.resolve(published);
  }

  /** Rejects an event for a reason that does not concern the other events of the chain. */
  rejectAlone(event: UnacknowledgedEvent, error: unknown): void {
    if (this.#delete(event)) event.result.reject(error);
  }

  /** Rejects an event that could not be published. */
  reject(event: UnacknowledgedEvent, error: unknown): void {
    for (const failed of this.#chained.has(event) ? this.#chained : [event]) this.rejectAlone(failed, error);
  }

  #delete(event: UnacknowledgedEvent): boolean {
    if (!this.pending.delete(event)) return false;
    this.#chained.delete(event);
    if (this.pending.size > 0) return true;
    realTime.clearTimeout(this.#timer);
    this.#timer = undefined;
    return true;
  }

  /** Rejects the events that have waited for too long. */
  readonly #rejectExpired = (): void => {
    this.#timer = undefined;
    for (const event of this.pending.values()) {
      const remainingMs = event.deadline - realTime.now();
      if (remainingMs > 0) {
        this.#timer = realTime.setTimeout(this.#rejectExpired, remainingMs);
        return;
      }
      this.reject(event, this.#createUnacknowledgedError(this.#server.lastError));
    }
  };

  #createUnacknowledgedError(cause: Error | undefined): BusError {
    return new BusError(
      "unknown-outcome",
      `${this.#server.address.redacted} has not acknowledged the event: ${cause?.message ?? "it does not answer"}; ` +
        "the server may or may not have received it",
      { cause },
    );
  }
}
