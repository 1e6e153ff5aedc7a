/**
 * The connection of a bus to NATS. All parts of the bus share it. If it is lost, it reconnects for as long as that
 * takes, and notifies its listeners.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import { ANSWER_TIMEOUT_MS, NO_ANSWER } from "../../internal/network/answer_timeout.ts";
import type { NatsAddress } from "./address.ts";
import { natsReason } from "./error_reason.ts";
import { type ConnectionOptions, credsAuthenticator, errors, type NatsConnection } from "./library.ts";
import type { NatsOptions } from "./options.ts";
import { connect, DenoTransport } from "./transport.ts";

/** Maximum time for connecting to one server, in milliseconds. It leaves time for another server of the address. */
const CONNECT_MS = ANSWER_TIMEOUT_MS / 2;
/** Time between two attempts to reconnect, in milliseconds, and its maximum random addition. */
const RETRY_MS = 250;
/** Time between two pings, in milliseconds. The connection is lost after two pings without an answer. */
const PING_MS = 10_000;

/**
 * The server's error for a subscription beyond the limit of the server or the account. It does not name the subject.
 */
const TOO_MANY = /maximum subscriptions exceeded/i;

/** Callbacks of a {@linkcode ServerConnection}. */
export interface ConnectionListener {
  /** The connection is lost, and reconnects. */
  down?(): void;
  /** It has reconnected. */
  up?(): void;
  /** It is lost, and does not reconnect. */
  lost(error: BusError): void;
  /** The server has refused a subscription, because the connection has as many as it may have. */
  full?(): void;
}

/** A connection to a server or a cluster. */
export class ServerConnection {
  /** The NATS client's connection. */
  readonly nats: NatsConnection;
  /** The address without the login. */
  readonly address: string;
  /**
   * Resolves when the other servers of a cluster know the subscriptions, too; `undefined` if no part of the bus needs
   * to know that.
   */
  spread: (() => Promise<void>) | undefined;
  readonly #listeners = new Set<ConnectionListener>();
  #isUp = true;
  #upSince = Date.now();
  #isClosed = false;

  private constructor(nats: NatsConnection, address: string) {
    this.nats = nats;
    this.address = address;
    this.#watch();
    nats.closed().then((error) => this.#lost(error));
  }

  /**
   * Connects.
   *
   * @param address the servers, and the login
   * @param security the credentials, and further certificates to trust
   * @param isFixed whether to connect only to the named servers, and not to others of their cluster
   * @throws {BusError} If none of the servers accepts the connection.
   */
  static async open(
    address: NatsAddress,
    { credentials, ca }: Pick<NatsOptions, "credentials" | "ca"> = {},
    isFixed = false,
  ): Promise<ServerConnection> {
    const options: ConnectionOptions = {
      servers: [...address.servers],
      name: "ollie",
      timeout: CONNECT_MS,
      maxReconnectAttempts: -1,
      reconnectTimeWait: RETRY_MS,
      reconnectJitter: RETRY_MS,
      reconnectJitterTLS: RETRY_MS,
      pingInterval: PING_MS,
      ignoreClusterUpdates: isFixed,
      // Recording a stack for each request takes longer than the request.
      noAsyncTraces: true,
      ...address.tls ? { tls: {} } : {},
      ...address.login ?? {},
      ...credentials === undefined ? {} : { authenticator: credsAuthenticator(new TextEncoder().encode(credentials)) },
    };
    try {
      return new ServerConnection(await connect(options, () => new DenoTransport(ca)), address.shown);
    } catch (error) {
      const reason = error instanceof errors.TimeoutError ? NO_ANSWER : natsReason(error);
      throw new BusError(`cannot connect to ${address.shown}: ${reason}`, { cause: error });
    }
  }

  /** Whether it is connected, as far as is known. */
  get isUp(): boolean {
    return this.#isUp;
  }

  /** When it has connected last, in milliseconds since 1970. */
  get upSince(): number {
    return this.#upSince;
  }

  /** Maximum size of a message with its headers, in bytes. */
  get maxPayload(): number {
    return this.nats.info?.max_payload ?? Infinity;
  }

  /** Whether the server itself runs JetStream. */
  get hasJetStream(): boolean {
    return this.nats.info?.jetstream === true;
  }

  /**
   * Sends the first request of a bus to JetStream. NATS 2.9 sometimes drops one if several clients begin at once, so
   * there it gets a second attempt.
   */
  async askJetStream<Answer>(request: () => Promise<Answer>): Promise<Answer> {
    try {
      return await request();
    } catch (error) {
      const mayDrop = this.hasJetStream && this.nats.info?.version.startsWith("2.9.");
      if (mayDrop && error instanceof errors.TimeoutError) return await request();
      throw error;
    }
  }

  /** The name of the cluster, or of a server without one. */
  get serverName(): string {
    const { cluster, server_name, server_id } = this.nats.info ?? {};
    return cluster ?? server_name ?? server_id ?? "";
  }

  /** Adds a listener. */
  add(listener: ConnectionListener): void {
    this.#listeners.add(listener);
  }

  /** Removes a listener. */
  delete(listener: ConnectionListener): void {
    this.#listeners.delete(listener);
  }

  /** Closes the connection, without notifying the listeners. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#listeners.clear();
    await this.nats.close();
  }

  async #watch(): Promise<void> {
    for await (const status of this.nats.status()) {
      const { type } = status;
      if (type === "error" && TOO_MANY.test(status.error.message)) {
        for (const listener of this.#listeners) listener.full?.();
      } else if (type === "disconnect") {
        this.#isUp = false;
        for (const listener of this.#listeners) listener.down?.();
      } else if (type === "reconnect") {
        this.#isUp = true;
        this.#upSince = Date.now();
        for (const listener of this.#listeners) listener.up?.();
      }
    }
  }

  /** The client does not reconnect after it was refused twice, for example because its credentials have expired. */
  #lost(error: Error | void): void {
    if (this.#isClosed) return;
    this.#isUp = false;
    const why = error === undefined ? "" : `: ${natsReason(error)}`;
    const lost = new BusError(`the connection to ${this.address} has closed${why}`, { cause: error });
    for (const listener of this.#listeners) listener.lost(lost);
  }
}
