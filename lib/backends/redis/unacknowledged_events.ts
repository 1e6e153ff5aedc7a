/**
 * The published events that a Redis server has yet to acknowledge. Total size and waiting time are limited: while the
 * server is unreachable, a program that goes on publishing must neither fill its memory nor wait for ever.
 *
 * @module
 */
import type { Published } from "../../core/bus/bus.ts";
import { EVENT_OVERHEAD_BYTES } from "../../core/bus/subscription/subscription.ts";
import { BusError, toUnacknowledgedError } from "../../platform/errors/bus_error.ts";
import { PUBLISH_TIMEOUT_MS } from "../../platform/network/response_timeout.ts";
import type { Timer } from "../../platform/time/clock.ts";
import { ConnectionLostError } from "./errors.ts";
import type { RedisConnection, RedisServer } from "./redis_server.ts";

/** A published event that awaits its acknowledgement. */
export interface UnacknowledgedEvent {
  readonly bytes: number;
  /** When it times out, on the clock of `performance.now()`. */
  readonly deadline: number;
  /** The result for the caller that has published it. */
  readonly result: PromiseWithResolvers<Published>;
}

/** The unacknowledged events of one publisher. */
export class UnacknowledgedEvents {
  readonly #server: RedisServer;
  readonly #maxBytes: number;
  readonly #ackTimeoutMs: number;
  /** In the order in which they were published, which is that of their deadlines. */
  readonly #events = new Set<UnacknowledgedEvent>();
  /** The events added with `isChained`. Rejecting one rejects them all. */
  readonly #chained = new Set<UnacknowledgedEvent>();
  #bytes = 0;
  #timer: Timer | undefined;
  #idle = Promise.withResolvers<void>();

  /**
   * @param maxBytes maximum bytes; each event counts as its payload and 256 bytes
   * @param ackTimeoutMs maximum time until an event is acknowledged, in milliseconds
   */
  constructor(server: RedisServer, maxBytes: number, ackTimeoutMs = PUBLISH_TIMEOUT_MS) {
    this.#server = server;
    this.#maxBytes = maxBytes;
    this.#ackTimeoutMs = ackTimeoutMs;
  }

  /**
   * Adds an event.
   *
   * @param isChained whether it fails together with the other events that have this flag
   * @throws {BusError} If the queue is full.
   */
  add({ length }: Uint8Array, isChained = false): UnacknowledgedEvent {
    const bytes = length + EVENT_OVERHEAD_BYTES;
    if (this.#events.size > 0 && this.#bytes + bytes > this.#maxBytes) {
      throw new BusError(
        "overloaded",
        `cannot publish to ${this.#server.address.redacted}: the queue is full (${this.#events.size} events, ` +
          `${this.#bytes} bytes unacknowledged); publish more slowly or raise maxQueueBytes`,
      );
    }
    const event = {
      bytes,
      deadline: performance.now() + this.#ackTimeoutMs,
      result: Promise.withResolvers<Published>(),
    };
    this.#events.add(event);
    if (isChained) this.#chained.add(event);
    this.#bytes += bytes;
    this.#timer ??= setTimeout(this.#rejectExpired, this.#ackTimeoutMs);
    return event;
  }

  /** Whether the caller still waits for an event. */
  has(event: UnacknowledgedEvent): boolean {
    return this.#events.has(event);
  }

  /**
   * Sends a command, and retries while the server is unreachable and the caller waits for an event.
   *
   * @throws {BusError} With the code `unknown-outcome`, whatever the last failure is, if an attempt has lost its reply.
   */
  async send<Reply>(
    event: UnacknowledgedEvent,
    attempt: (connection: RedisConnection) => Promise<Reply>,
  ): Promise<Reply> {
    let hasLostReply = false;
    const recordLoss = (error: unknown) => {
      hasLostReply ||= error instanceof ConnectionLostError;
      throw error;
    };
    try {
      return await this.#server.runWithRetry(
        (connection) => attempt(connection).catch(recordLoss),
        () => this.has(event),
      );
    } catch (error) {
      if (!(error instanceof BusError)) throw error;
      if (error.cause instanceof ConnectionLostError) throw this.#createUnacknowledgedError(error.cause);
      throw hasLostReply ? toUnacknowledgedError(error) : error;
    }
  }

  /** The server has acknowledged an event. */
  resolve(event: UnacknowledgedEvent, published: Published): void {
    if (this.#delete(event)) event.result.resolve(published);
  }

  /** An event could not be published. */
  reject(event: UnacknowledgedEvent, error: unknown): void {
    for (const failed of this.#chained.has(event) ? this.#chained : [event]) {
      if (this.#delete(failed)) failed.result.reject(error);
    }
  }

  /** Number of events. */
  get size(): number {
    return this.#events.size;
  }

  /** Resolves when the queue is empty. */
  async waitUntilIdle(): Promise<void> {
    if (this.#events.size > 0) await this.#idle.promise;
  }

  #delete(event: UnacknowledgedEvent): boolean {
    if (!this.#events.delete(event)) return false;
    this.#chained.delete(event);
    this.#bytes -= event.bytes;
    if (this.#events.size > 0) return true;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#idle.resolve();
    this.#idle = Promise.withResolvers();
    return true;
  }

  /** Rejects the events that have waited for too long. */
  readonly #rejectExpired = (): void => {
    this.#timer = undefined;
    for (const event of this.#events) {
      const remainingMs = event.deadline - performance.now();
      if (remainingMs > 0) {
        this.#timer = setTimeout(this.#rejectExpired, remainingMs);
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
