/**
 * The server of a Redis bus. The bus reconnects when the connection is lost, and retries until the server is back. In a
 * cluster, the named server may refer to another one.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import { RETRY_MS, retryDelay, waitAtMost } from "../../internal/async/timers.ts";
import { type RedisAddress, withServer } from "./address.ts";
import { ConnectionLostError, MovedError, RedisConnection } from "./connection.ts";
import { RedisError } from "./resp.ts";

/**
 * Maximum wait before the next attempt to connect, in milliseconds. After an outage, events are late for as long, and
 * channels lose them.
 */
const MAX_RETRY_MS = 1000;

/** Time after which a request fails if the server is away, in milliseconds. */
const REQUEST_MS = 5000;

/** A server, and at most one connection to it. */
export class RedisServer {
  /** The address of the bus. */
  readonly address: RedisAddress;
  /** The address for the next connection: of the named server, or of the server to which it has referred. */
  #target: RedisAddress;
  #connecting: Promise<RedisConnection> | undefined;
  #connection: RedisConnection | undefined;
  /** Number of connections that have failed since a command has succeeded. */
  #failures = 0;
  #trouble: ConnectionLostError | undefined;
  #openedAt = 0;
  /**
   * Whether it has been a primary server. If it becomes a replica, another server replaces it, and soon has its
   * address.
   */
  #wasPrimary = false;
  readonly #closed = Promise.withResolvers<void>();
  #isClosed = false;

  /** @param address where the server is */
  constructor(address: RedisAddress) {
    this.address = this.#target = address;
  }

  /** Why the last command has failed; `undefined` if it has succeeded. */
  get trouble(): Error | undefined {
    return this.#trouble;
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
      throw this.#failure(error);
    }
  }

  /**
   * Runs commands, and runs them again on another connection if this one is lost.
   *
   * @param work runs the commands on a connection; it also gets the number of attempts before this one. Commands that
   * change something must recognize that they have been run. A server closes the connection if an answer is too long
   * for its `client-output-buffer-limit`, so a reader then has to ask for less
   * @param isWanted whether to try again
   * @throws {BusError} If the server refuses a command, or another attempt is not wanted.
   */
  async run<Result>(
    work: (connection: RedisConnection, attempts: number) => Promise<Result>,
    isWanted: () => boolean = () => true,
  ): Promise<Result> {
    for (let attempts = 0;;) {
      let connection;
      try {
        connection = await (this.#connecting ??= this.#open());
        const result = await work(connection, attempts++);
        this.#failures = 0;
        this.#trouble = undefined;
        return result;
      } catch (error) {
        const isLost = error instanceof ConnectionLostError || (this.#wasPrimary && isFromReplica(error));
        if (error instanceof ConnectionLostError) this.#trouble = error;
        if (isLost && connection !== undefined) this.#drop(connection);
        if (error instanceof MovedError) this.#follow(error);
        if (this.#isClosed || !isLost || !isWanted()) throw this.#failure(error);
      }
    }
  }

  /**
   * Runs commands whose result a user waits for. Unlike {@linkcode run}, it gives up if the server is away for some
   * seconds.
   *
   * @param work as {@linkcode run} takes it
   * @throws {BusError} If the server refuses a command, or is away.
   */
  async request<Result>(work: (connection: RedisConnection) => Promise<Result>): Promise<Result> {
    const until = performance.now() + REQUEST_MS;
    return await this.run(work, () => performance.now() < until);
  }

  /** Closes the connection. */
  close(): void {
    this.#isClosed = true;
    this.#closed.resolve();
    this.#connecting?.then((connection) => connection.close(), () => {});
  }

  async #open(): Promise<RedisConnection> {
    try {
      if (this.#failures > 0) {
        await waitAtMost(retryDelay(this.#failures - 1, RETRY_MS, MAX_RETRY_MS), this.#closed.promise);
      }
      if (this.#isClosed) throw new ConnectionLostError("the bus was closed");
      this.#connection = await RedisConnection.open(this.#target);
      this.#openedAt = Date.now();
      this.#wasPrimary ||= this.#connection.isPrimary;
      return this.#connection;
    } catch (error) {
      this.#connecting = undefined;
      this.#failures++;
      // The cluster may have replaced that server.
      this.#target = this.address;
      throw error;
    }
  }

  /** Forgets a connection that is lost. Several callers may report it. */
  #drop(connection: RedisConnection): void {
    connection.close();
    if (connection !== this.#connection) return;
    this.#connection = this.#connecting = undefined;
    this.#failures = Date.now() - this.#openedAt > MAX_RETRY_MS ? 1 : this.#failures + 1;
  }

  #follow({ server }: MovedError): void {
    // While a key moves, two servers may refer to each other. So only the first reference is followed without a pause.
    if (this.#target === this.address) this.#failures = 0;
    this.#target = withServer(this.#target, server);
  }

  #failure(error: unknown): unknown {
    const { shown } = this.address;
    if (this.#isClosed) return new BusError(`the bus at ${shown} was closed`, { cause: error });
    if (!(error instanceof ConnectionLostError)) return error;
    return new BusError(`cannot connect to ${shown}: ${error.message}`, { cause: error });
  }
}

/**
 * Returns how many entries to ask for in an attempt of {@linkcode RedisServer.run}.
 *
 * @param count number of entries in the first attempt
 * @param attempts number of attempts before this one
 */
export function countInAttempt(count: number, attempts: number): number {
  return Math.ceil(count / 4 ** attempts);
}

/** Whether a replica has refused a change. */
function isFromReplica(error: unknown): boolean {
  return error instanceof BusError && error.cause instanceof RedisError && error.cause.code === "READONLY";
}
