/**
 * The connection of a bus to its 9P server. It connects at the first use, and reconnects when the connection is lost.
 *
 * @module
 */
import { computeBackoffMs, sleep } from "../../platform/async/timers.ts";
import { realTime } from "../../platform/time/clock.ts";
import { ConnectionLostError } from "../../protocols/ninep/address.ts";
import { ServerEndingError } from "../../protocols/ninep/error.ts";
import { NinepClient, type RemoteFile } from "./client.ts";

/** A connection, with the open `pub.json` and the identity of the bus, once they are requested. */
export interface NinepConnection {
  readonly client: NinepClient;
  pub: Promise<RemoteFile> | undefined;
  identity: Promise<string> | undefined;
}

/** One connection at a time. */
export class ConnectionManager {
  readonly #address: string;
  readonly #signal: AbortSignal;
  #connecting: Promise<NinepConnection> | undefined;
  #connected: NinepConnection | undefined;
  /** Whether there has been a connection. Then the bus retries while the server is unreachable. */
  #hasConnected = false;
  #reconnectAttempts = 0;
  /** When the last connection was lost or could not be made, on the clock of `realTime.now()`. */
  #failedAt = -Infinity;

  /** @param signal closes the connection, and ends the wait for one */
  constructor(address: string, signal: AbortSignal) {
    this.#address = address;
    this.#signal = signal;
  }

  /** Whether a server that was reached before is unreachable, as far as this process knows. */
  get isDisconnected(): boolean {
    return this.#hasConnected && (this.#connected === undefined || this.#connected.client.isClosed);
  }

  /**
   * Returns the connection, or connects. If the server was reached before, retries until it is back.
   *
   * @throws {BusError} If the server was never reached and cannot be, if it is not a 9P server, or if the bus is
   * closed.
   */
  async get(): Promise<NinepConnection> {
    this.#signal.throwIfAborted();
    if (this.#connected?.client.isClosed) this.#discardConnection(this.#connected);
    const connecting = this.#connecting ??= this.#connect();
    try {
      return await connecting;
    } catch (error) {
      if (this.#connecting === connecting) this.#connecting = undefined;
      throw error;
    }
  }

  /** Resets the reconnect backoff after a successful request. */
  resetBackoff(): void {
    this.#reconnectAttempts = 0;
  }

  /**
   * Whether to retry a failed request on another connection.
   *
   * @param connection the connection that the request failed on; `undefined` if there was none
   */
  shouldReconnect(error: unknown, connection: NinepConnection | undefined): boolean {
    const isShuttingDown = error instanceof ServerEndingError;
    if (!isShuttingDown && !(error instanceof ConnectionLostError)) return false;
    if (connection !== undefined) this.#discardConnection(connection);
    return this.#hasConnected && !this.#signal.aborted;
  }

  /** Closes the connection. The caller has aborted the signal before. */
  async close(): Promise<void> {
    const connection = await this.#connecting?.catch(() => undefined);
    await connection?.client[Symbol.asyncDispose]();
  }

  /** Sends no more requests on a connection. A server that is stopping closes it after its last answers. */
  #discardConnection(connection: NinepConnection): void {
    if (this.#connected !== connection) return;
    this.#connected = this.#connecting = undefined;
    this.#failedAt = realTime.now();
  }

  async #connect(): Promise<NinepConnection> {
    for (;;) {
      const delay = this.#hasConnected
        ? this.#failedAt + computeBackoffMs(this.#reconnectAttempts++) - realTime.now()
        : 0;
      if (delay > 0) await sleep(delay, this.#signal);
      this.#signal.throwIfAborted();
      try {
        const client = await NinepClient.connect(this.#address, this.#signal);
        client.startHeartbeat();
        this.#hasConnected = true;
        return this.#connected = { client, pub: undefined, identity: undefined };
      } catch (error) {
        this.#failedAt = realTime.now();
        if (this.shouldReconnect(error, undefined)) continue;
        this.#hasConnected = false;
        throw error;
      }
    }
  }
}
