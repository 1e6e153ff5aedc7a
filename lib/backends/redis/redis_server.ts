/**
 * The server of a Redis bus. The library rejects the commands of a lost connection, since only the caller knows
 * whether they may run twice. This module runs them again, until the server is back.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { RETRY_MS, retryDelay, sleep } from "../../async/timers.ts";
import { BusError } from "../../errors/bus_error.ts";
import type { RedisAddress } from "./address.ts";
import { ConnectionLostError, failureOf, isRefusal, suggestRemedy } from "./errors.ts";
import type { Reply } from "./reply.ts";
import { type Route, SILENCE_MS, type Topology } from "./topology.ts";

/**
 * Maximum wait before the next attempt to connect, in milliseconds. After an outage, events are late for as long, and
 * channels lose them.
 */
const MAX_RETRY_MS = 1000;

/** Time after which a request fails if the server is unreachable, in milliseconds. */
const REQUEST_MS = 5000;

/** An argument of a command. Text is sent as UTF-8. */
export type Argument = string | number | Uint8Array;

/** A server, and at most one connection to it. */
export class RedisServer {
  /** The address of the bus. */
  readonly address: RedisAddress;
  readonly #topology: Topology;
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
  readonly #closed = new AbortController();

  /** @param topology finds the server */
  constructor(topology: Topology) {
    this.#topology = topology;
    this.address = topology.address;
  }

  /** Returns the same server with a connection of its own, for blocking commands. */
  another(): RedisServer {
    return new RedisServer(this.#topology);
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
   * @throws {BusError} If the server refuses a command, or the caller stops the retries.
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
        const isLost = error instanceof ConnectionLostError || (this.#wasPrimary && isRefusal(error, /^READONLY/));
        if (error instanceof ConnectionLostError) this.#trouble = error;
        if (isLost && connection !== undefined) this.#drop(connection);
        if (this.#closed.signal.aborted || !isLost || !isWanted()) throw this.#failure(error);
      }
    }
  }

  /**
   * Runs commands whose result a user waits for. Unlike {@linkcode run}, it gives up if the server is unreachable for some
   * seconds.
   *
   * @param work as {@linkcode run} takes it
   * @throws {BusError} If the server refuses a command, or is unreachable.
   */
  async request<Result>(work: (connection: RedisConnection) => Promise<Result>): Promise<Result> {
    const until = performance.now() + REQUEST_MS;
    return await this.run(work, () => performance.now() < until);
  }

  /** Closes the connection. */
  close(): void {
    this.#closed.abort();
    this.#connecting?.then((connection) => connection.close(), () => {});
  }

  async #open(): Promise<RedisConnection> {
    try {
      if (this.#failures > 0) {
        await sleep(retryDelay(this.#failures - 1, RETRY_MS, MAX_RETRY_MS), this.#closed.signal);
      }
      if (this.#closed.signal.aborted) throw new ConnectionLostError("the bus was closed");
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
    this.#failures = Date.now() - this.#openedAt > MAX_RETRY_MS ? 1 : this.#failures + 1;
  }

  #failure(error: unknown): unknown {
    const { shown } = this.address;
    if (this.#closed.signal.aborted) return new BusError("closed", `the bus at ${shown} was closed`, { cause: error });
    if (!(error instanceof ConnectionLostError)) return error;
    return new BusError(
      "unavailable",
      `cannot connect to ${shown}: ${error.message}${suggestRemedy(error, this.address)}`,
      {
        cause: error,
      },
    );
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

/** One connection of the library, until it is lost. Its errors are those of `failureOf`. */
export class RedisConnection {
  /** The library's clients. Use them through {@linkcode call}, which converts their errors. */
  readonly route: Route;
  readonly #address: RedisAddress;
  /** Is aborted, with the reason, when the connection is lost. */
  readonly #life: AbortController;
  #unanswered = 0;
  /** Since when commands have waited without any reply, on the clock of `performance.now()`. */
  #waitingSince = 0;
  readonly #held: (() => void)[] = [];

  private constructor(address: RedisAddress, route: Route, life: AbortController) {
    this.#address = address;
    this.route = route;
    this.#life = life;
  }

  /**
   * Connects and logs in.
   *
   * @throws {ConnectionLostError} If the server cannot be reached, or is not ready.
   * @throws {BusError} If it refuses the login, or is not the kind of server that the address needs.
   */
  static async open(topology: Topology): Promise<RedisConnection> {
    const { address } = topology;
    const clients = new DisposableStack();
    const life = new AbortController();
    life.signal.onabort = () => clients.dispose();
    const lose = (error: unknown) => life.abort(failureOf(error, address));
    try {
      return new RedisConnection(address, await topology.connect(clients, lose), life);
    } catch (error) {
      lose(error);
      throw life.signal.reason;
    }
  }

  /** Rejects with a {@linkcode ConnectionLostError} when the connection is lost. */
  async lost(): Promise<never> {
    if (!this.#life.signal.aborted) await once(this.#life.signal, "abort");
    throw this.#life.signal.reason;
  }

  /** Sends a command, without waiting for the replies to earlier ones. */
  send(command: readonly Argument[]): Promise<Reply> {
    return this.call(({ send }) => send(command.map(libraryArgument)));
  }

  /**
   * Sends a command by a method of the library.
   *
   * @throws {ConnectionLostError} If the connection is lost before the reply has come, or the server is not ready.
   * @throws {BusError} If the server refuses the command.
   */
  async call<Result>(request: (route: Route) => Promise<Result>): Promise<Result> {
    // The library would keep a subscription waiting for ever.
    this.#life.signal.throwIfAborted();
    // Each write resets the socket's idle timeout, and the kernel accepts writes to a dead server. So
    // further commands wait for a reply, which lets the timeout fire.
    if (this.#unanswered > 0 && performance.now() - this.#waitingSince > SILENCE_MS / 2) {
      return new Promise((resolve) => this.#held.push(() => resolve(this.call(request))));
    }
    if (this.#unanswered++ === 0) this.#waitingSince = performance.now();
    try {
      return await request(this.route);
    } catch (error) {
      throw this.#life.signal.reason ?? failureOf(error, this.#address);
    } finally {
      this.#unanswered--;
      this.#waitingSince = performance.now();
      for (const send of this.#held.splice(0)) send();
    }
  }

  /** Closes the connection. Commands without a reply fail. */
  close(): void {
    this.#life.abort(new ConnectionLostError("the connection was closed"));
  }
}

function libraryArgument(value: Argument): string | Buffer {
  return value instanceof Uint8Array ? Buffer.from(value.buffer, value.byteOffset, value.length) : `${value}`;
}
