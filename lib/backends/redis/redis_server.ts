/**
 * The server of a Redis bus. The library rejects the commands of a lost connection, since only the caller knows
 * whether they may run twice. This module runs them again, until the server is back.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { LargeReads } from "../../platform/async/semaphore.ts";
import { computeBackoffMs, INITIAL_RETRY_DELAY_MS, sleep } from "../../platform/async/timers.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { realTime } from "../../platform/time/clock.ts";
import type { RedisAddress } from "./address.ts";
import { classifyError, isErrorReply, RedisConnectionError, suggestRemedy } from "./errors.ts";
import type { Reply } from "./reply.ts";
import { type Route, SOCKET_TIMEOUT_MS, type Topology } from "./topology.ts";

/**
 * Maximum wait before the next attempt to connect, in milliseconds. After an outage, events are late for as long, and
 * channels lose them.
 */
const MAX_RECONNECT_DELAY_MS = 1000;

/** Time after which a request fails if the server is unreachable, in milliseconds. */
const REQUEST_TIMEOUT_MS = 5000;

/** An argument of a command. Text is sent as UTF-8. */
export type Argument = string | number | Uint8Array;

/** A server, and at most one connection to it. */
export class RedisServer {
  /** The address of the bus. */
  readonly address: RedisAddress;
  /** Paces the reads of replays, whose bytes Redis cannot limit. */
  readonly largeReads: LargeReads = new LargeReads();
  readonly #topology: Topology;
  #connecting: Promise<RedisConnection> | undefined;
  #connection: RedisConnection | undefined;
  /** Number of connections that have failed since a command has succeeded. */
  #failures = 0;
  #lastError: RedisConnectionError | undefined;
  #openedAt = 0;
  /**
   * Whether the server has been a primary server. If it becomes a replica, another server replaces it, and soon has its
   * address.
   */
  #wasPrimary = false;
  readonly #closed = new AbortController();

  constructor(topology: Topology) {
    this.#topology = topology;
    this.address = topology.address;
  }

  /** Returns the same server with a connection of its own, for blocking commands. */
  duplicate(): RedisServer {
    return new RedisServer(this.#topology);
  }

  /** The last connection that was opened, which may be lost; `undefined` if there is none. */
  get connection(): RedisConnection | undefined {
    return this.#connection;
  }

  /** Why the last command has failed; `undefined` if it has succeeded. */
  get lastError(): Error | undefined {
    return this.#lastError;
  }

  /**
   * Connects, without another attempt.
   *
   * @throws {BusError} If the server cannot be reached, or refuses the connection.
   */
  async connect(): Promise<void> {
    try {
      await (this.#connecting ??= this.#open());
    } catch (error) {
      throw this.#toBusError(error);
    }
  }

  /**
   * Runs commands, and runs them again on another connection if this one is lost.
   *
   * @param operation runs the commands on a connection; it also gets the number of attempts before this one. Commands
   * that change something must recognize that they have been run. A server closes the connection if an answer is too
   * long for its `client-output-buffer-limit`, so a reader then has to ask for less
   * @throws {BusError} If the server refuses a command, or the caller stops the retries.
   */
  async runWithRetry<Result>(
    operation: (connection: RedisConnection, attempts: number) => Promise<Result>,
    shouldRetry: () => boolean = () => true,
  ): Promise<Result> {
    for (let attempts = 0;;) {
      let connection;
      try {
        connection = await (this.#connecting ??= this.#open());
        const result = await operation(connection, attempts++);
        this.#failures = 0;
        this.#lastError = undefined;
        return result;
      } catch (error) {
        const isLost = error instanceof RedisConnectionError || (this.#wasPrimary && isErrorReply(error, /^READONLY/));
        if (error instanceof RedisConnectionError) this.#lastError = error;
        if (isLost && connection !== undefined) this.#drop(connection);
        if (this.#closed.signal.aborted || !isLost || !shouldRetry()) throw this.#toBusError(error);
      }
    }
  }

  /**
   * Runs commands whose result a user waits for. Unlike {@linkcode runWithRetry}, it gives up if the server is
   * unreachable for some seconds.
   *
   * @throws {BusError} If the server refuses a command, or is unreachable.
   */
  async request<Result>(operation: (connection: RedisConnection) => Promise<Result>): Promise<Result> {
    const deadline = realTime.now() + REQUEST_TIMEOUT_MS;
    return await this.runWithRetry(operation, () => realTime.now() < deadline);
  }

  /** Closes the connection. */
  close(): void {
    this.#closed.abort();
    this.#connecting?.then((connection) => connection.close(), () => {});
  }

  async #open(): Promise<RedisConnection> {
    try {
      if (this.#failures > 0) {
        await sleep(
          computeBackoffMs(this.#failures - 1, INITIAL_RETRY_DELAY_MS, MAX_RECONNECT_DELAY_MS),
          this.#closed.signal,
        );
      }
      if (this.#closed.signal.aborted) throw new RedisConnectionError("the bus was closed");
      this.#connection = await RedisConnection.open(this.#topology);
      this.#openedAt = Date.now();
      this.#wasPrimary ||= this.#connection.route.isPrimary;
      return this.#connection;
    } catch (error) {
      this.#connecting = undefined;
      this.#failures++;
      throw error;
    }
  }

  /** Forgets a connection that is lost. Several callers may report it. */
  #drop(connection: RedisConnection): void {
    connection.close();
    if (connection !== this.#connection) return;
    this.#connection = this.#connecting = undefined;
    this.#failures = Date.now() - this.#openedAt > MAX_RECONNECT_DELAY_MS ? 1 : this.#failures + 1;
  }

  #toBusError(error: unknown): unknown {
    const { redacted } = this.address;
    if (this.#closed.signal.aborted) {
      return new BusError("closed", `the bus at ${redacted} was closed`, { cause: error });
    }
    if (!(error instanceof RedisConnectionError)) return error;
    return new BusError(
      "unavailable",
      `cannot connect to ${redacted}: ${error.message}${suggestRemedy(error, this.address)}`,
      {
        cause: error,
      },
    );
  }
}

/**
 * Returns how many entries to ask for in an attempt of {@linkcode RedisServer.runWithRetry}.
 *
 * @param count number of entries in the first attempt
 * @param attempts number of attempts before this one
 */
export function reduceCountOnRetry(count: number, attempts: number): number {
  return Math.ceil(count / 4 ** attempts);
}

/** One connection of the library, until it is lost. Its errors are those of `classifyError`. */
export class RedisConnection {
  /** The library's clients. Use them through {@linkcode call}, which converts their errors. */
  readonly route: Route;
  readonly #address: RedisAddress;
  /** Aborted, with the reason, when the connection is lost. */
  readonly #lossController: AbortController;
  #inFlightCount = 0;
  /** Since when commands have waited without any reply, on the clock of `realTime.now()`. */
  #waitingSince = 0;
  readonly #deferredCalls: (() => void)[] = [];

  private constructor(address: RedisAddress, route: Route, lossController: AbortController) {
    this.#address = address;
    this.route = route;
    this.#lossController = lossController;
  }

  /**
   * Connects and logs in.
   *
   * @throws {RedisConnectionError} If the server cannot be reached, or is not ready.
   * @throws {BusError} If it refuses the login, or is not the kind of server that the address needs.
   */
  static async open(topology: Topology): Promise<RedisConnection> {
    const { address } = topology;
    const clients = new DisposableStack();
    const lossController = new AbortController();
    lossController.signal.onabort = () => clients.dispose();
    const onLost = (error: unknown) => lossController.abort(classifyError(error, address));
    try {
      return new RedisConnection(address, await topology.connect(clients, onLost), lossController);
    } catch (error) {
      onLost(error);
      throw lossController.signal.reason;
    }
  }

  /** Rejects with a {@linkcode RedisConnectionError} when the connection is lost. */
  async rejectWhenLost(): Promise<never> {
    if (!this.#lossController.signal.aborted) await once(this.#lossController.signal, "abort");
    throw this.#lossController.signal.reason;
  }

  /** Sends a command, without waiting for the replies to earlier ones. */
  send(command: readonly Argument[]): Promise<Reply> {
    return this.call(({ send }) => send(command.map(toClientArgument)));
  }

  /**
   * Sends a command by a method of the library.
   *
   * @throws {RedisConnectionError} If the connection is lost before the reply has come, or the server is not ready.
   * @throws {BusError} If the server refuses the command.
   */
  async call<Result>(request: (route: Route) => Promise<Result>): Promise<Result> {
    // The library would keep a subscription waiting for ever.
    this.#lossController.signal.throwIfAborted();
    // Each write resets the socket's idle timeout, and the kernel accepts writes to a dead server. So
    // further commands wait for a reply, which lets the timeout fire.
    if (this.#inFlightCount > 0 && realTime.now() - this.#waitingSince > SOCKET_TIMEOUT_MS / 2) {
      return new Promise((resolve) => this.#deferredCalls.push(() => resolve(this.call(request))));
    }
    if (this.#inFlightCount++ === 0) this.#waitingSince = realTime.now();
    try {
      return await request(this.route);
    } catch (error) {
      throw this.#lossController.signal.reason ?? classifyError(error, this.#address);
    } finally {
      this.#inFlightCount--;
      this.#waitingSince = realTime.now();
      for (const send of this.#deferredCalls.splice(0)) send();
    }
  }

  /** Closes the connection. Commands without a reply fail. */
  close(): void {
    this.#lossController.abort(new RedisConnectionError("the connection was closed"));
  }
}

function toClientArgument(value: Argument): string | Buffer {
  return value instanceof Uint8Array ? Buffer.from(value.buffer, value.byteOffset, value.length) : `${value}`;
}
