/**
 * The connection of a bus to NATS. All parts of the bus share it. If it is lost, it reconnects for as long as that
 * takes, and notifies its listeners. In a cluster, it also leaves a node that is paused or cut off from its peers.
 *
 * @module
 */
import { sleep, waitAtMost } from "../../platform/async/timers.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { NO_RESPONSE_REASON, RESPONSE_TIMEOUT_MS } from "../../platform/network/response_timeout.ts";
import { realTime } from "../../platform/time/clock.ts";
import type { NatsAddress } from "./address.ts";
import { isUnavailable } from "./cluster.ts";
import { classifyNatsError, describeNatsError } from "./error_reason.ts";
import { type ConnectionOptions, credsAuthenticator, errors, type NatsConnection, type Server } from "./library.ts";
import type { NatsOptions } from "./options.ts";
import { connect, TcpTransport } from "./transport.ts";

/** Maximum time for connecting to one server, in milliseconds. It leaves time for another server of the address. */
const CONNECT_TIMEOUT_MS = RESPONSE_TIMEOUT_MS / 2;
/** Time between two attempts to reconnect, in milliseconds, and its maximum random addition. */
const RETRY_DELAY_MS = 250;
/** Time between two pings, in milliseconds. The connection is lost after two pings without an answer. */
const PING_INTERVAL_MS = 10_000;
/** Time between two health checks of a cluster's node, and the timeout of one, in milliseconds. */
const HEALTH_CHECK_INTERVAL_MS = 2000;

/**
 * The server's error for a subscription beyond the limit of the server or the account. It does not name the subject.
 */
const SUBSCRIPTION_LIMIT_PATTERN = /maximum subscriptions exceeded/i;

/** An idempotent request to JetStream, which can be sent on the connection to any node. */
type JetStreamRequest<Result = unknown> = (nats: NatsConnection) => Promise<Result>;

/** Callbacks of a {@linkcode ServerConnection}. */
export interface ConnectionListener {
  /** Called when the connection is lost, and begins to reconnect. */
  onDisconnect?(): void;
  /** Called when the connection has reconnected. */
  onReconnect?(): void;
  /** Called when the connection is lost for good. */
  onLost(error: BusError): void;
  /** Called when the server has refused a subscription, because the connection is at its limit. */
  onSubscriptionLimit?(): void;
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
  waitForPropagation: (() => Promise<void>) | undefined;
  readonly #listeners = new Set<ConnectionListener>();
  #isConnected = true;
  #connectedAt = Date.now();
  readonly #closed = new AbortController();
  readonly #seedServers: readonly string[];
  readonly #connectTo: (node: string) => Promise<NatsConnection>;
  /** The nodes that the cluster announced when one last joined. A node that is cut off withdraws its peers. */
  #announcedNodes: readonly string[];
  #failover: Promise<void> | undefined;
  /** The node for the next attempt to reconnect. Otherwise, the client tries them round-robin. */
  #nextNode: string | undefined;

  private constructor(
    nats: NatsConnection,
    address: NatsAddress,
    connectTo: (node: string) => Promise<NatsConnection>,
  ) {
    this.nats = nats;
    this.address = address.redacted;
    this.#seedServers = address.servers;
    this.#connectTo = connectTo;
    this.#announcedNodes = nats.info?.connect_urls ?? [];
    this.#watchStatus();
    nats.closed().then((error) => this.#handleClosed(error));
  }

  /**
   * Connects to the servers of an address.
   *
   * @param security the credentials, and additional certificates to trust
   * @param usesOnlySeeds whether to connect only to the named servers, and not to others of their cluster
   * @throws {BusError} If none of the servers accepts the connection.
   */
  static async open(
    address: NatsAddress,
    { credentials, ca }: Pick<NatsOptions, "credentials" | "ca"> = {},
    usesOnlySeeds = false,
  ): Promise<ServerConnection> {
    const options: ConnectionOptions = {
      servers: [...address.servers],
      name: "ollie",
      timeout: CONNECT_TIMEOUT_MS,
      maxReconnectAttempts: -1,
      reconnectTimeWait: RETRY_DELAY_MS,
      reconnectJitter: RETRY_DELAY_MS,
      reconnectJitterTLS: RETRY_DELAY_MS,
      pingInterval: PING_INTERVAL_MS,
      ignoreClusterUpdates: usesOnlySeeds,
      // Recording a stack for each request takes longer than the request.
      noAsyncTraces: true,
      ...address.tls ? { tls: {} } : {},
      ...address.login ?? {},
      ...credentials === undefined ? {} : { authenticator: credsAuthenticator(new TextEncoder().encode(credentials)) },
    };
    const createTransport = () => new TcpTransport(ca);
    const connectTo = (node: string) =>
      connect(
        {
          ...options,
          servers: [node],
          timeout: HEALTH_CHECK_INTERVAL_MS,
          reconnect: false,
          ignoreClusterUpdates: true,
        },
        createTransport,
      );
    let connection: ServerConnection | undefined;
    const reconnectToServer = (pool: readonly Server[]) =>
      connection === undefined ? null : connection.#takeNextNode(pool);
    try {
      const nats = await connect({ ...options, reconnectToServer }, createTransport);
      return connection = new ServerConnection(nats, address, connectTo);
    } catch (error) {
      const reason = error instanceof errors.TimeoutError ? NO_RESPONSE_REASON : describeNatsError(error);
      throw new BusError(classifyNatsError(error), `cannot connect to ${address.redacted}: ${reason}`, {
        cause: error,
      });
    }
  }

  /** Whether the client is connected, as far as is known. */
  get isConnected(): boolean {
    return this.#isConnected;
  }

  /** When the client last connected, in milliseconds since 1970. */
  get connectedAt(): number {
    return this.#connectedAt;
  }

  /** Maximum size of a message with its headers, in bytes. */
  get maxPayload(): number {
    return this.nats.info?.max_payload ?? Infinity;
  }

  /** Whether the server itself runs JetStream. */
  get hasJetStream(): boolean {
    return this.nats.info?.jetstream === true;
  }

  /** Whether the server is a node of a cluster. */
  get isClustered(): boolean {
    return this.nats.info?.cluster !== undefined;
  }

  /** Whether the server is NATS 2.9, the oldest supported release, which needs some workarounds. */
  get isVersion29(): boolean {
    return this.nats.info?.version.startsWith("2.9.") ?? false;
  }

  /**
   * Sends a request that opens a stream. In a cluster, it waits for an election and tries other nodes. NATS 2.9
   * sometimes drops a request if several clients begin at once, so it is retried there, too.
   */
  async requestJetStream<Result>(request: JetStreamRequest<Result>): Promise<Result> {
    const mayRecover = this.hasJetStream && (this.isClustered || this.isVersion29);
    // The last refusal must reach a command before its own timeout hides the reason.
    const deadline = realTime.now() + RESPONSE_TIMEOUT_MS - HEALTH_CHECK_INTERVAL_MS;
    for (;;) {
      try {
        return await request(this.nats);
      } catch (error) {
        if (!mayRecover || !isUnavailable(error) || realTime.now() > deadline) throw error;
      }
      if (this.isClustered) await this.#failOver(request);
      await sleep(RETRY_DELAY_MS);
    }
  }

  /** Checks the node of a cluster with a request until the connection closes, and fails over when it gets no answer. */
  async monitorHealth(request: JetStreamRequest): Promise<void> {
    if (!this.isClustered) return;
    const { signal } = this.#closed;
    for (let failures = 0;;) {
      await sleep(failures === 0 ? HEALTH_CHECK_INTERVAL_MS : RETRY_DELAY_MS, signal);
      if (signal.aborted) return;
      failures = await respondsInTime(request(this.nats)) ? 0 : failures + 1;
      if (failures > 1) await this.#failOver(request);
    }
  }

  /**
   * Moves to a node that answers a request. During an election none does, and an unchecked reconnect could pick the
   * failed node.
   */
  #failOver(request: JetStreamRequest): Promise<void> {
    const nodes = [...new Set([...this.#seedServers, ...this.#announcedNodes])];
    return this.#failover ??= this.#findHealthyNode(nodes, request).then(async (node) => {
      if (node === undefined || this.nats.isClosed()) return;
      this.nats.setServers(nodes);
      this.#nextNode = node;
      await this.nats.reconnect();
    }).finally(() => this.#failover = undefined);
  }

  #takeNextNode(pool: readonly Server[]): Server | null {
    const next = pool.find(({ listen }) => listen === this.#nextNode);
    this.#nextNode = undefined;
    return next ?? null;
  }

  /** Returns the first node to answer a request; `undefined` if that is the current one, or if none answers. */
  #findHealthyNode(nodes: readonly string[], request: JetStreamRequest): Promise<string | undefined> {
    const { promise, resolve } = Promise.withResolvers<string | undefined>();
    const probeCurrent = async () => {
      if (await respondsInTime(request(this.nats))) resolve(undefined);
    };
    const probe = async (node: string) => {
      const nats = await this.#connectTo(node);
      const isCurrent = nats.info?.server_id === this.nats.info?.server_id;
      if (await respondsInTime(request(nats))) resolve(isCurrent ? undefined : node);
      await nats.close();
    };
    Promise.allSettled([probeCurrent(), ...nodes.map(probe)]).then(() => resolve(undefined));
    return promise;
  }

  /** The name of the cluster, or of a server without one. */
  get serverName(): string {
    const { cluster, server_name, server_id } = this.nats.info ?? {};
    return cluster ?? server_name ?? server_id ?? "";
  }

  /** Adds a listener. */
  addListener(listener: ConnectionListener): void {
    this.#listeners.add(listener);
  }

  /** Removes a listener. */
  removeListener(listener: ConnectionListener): void {
    this.#listeners.delete(listener);
  }

  /** Closes the connection, without notifying the listeners. */
  async close(): Promise<void> {
    this.#closed.abort();
    this.#listeners.clear();
    await this.nats.close();
  }

  async #watchStatus(): Promise<void> {
    for await (const status of this.nats.status()) {
      const { type } = status;
      if (type === "error" && SUBSCRIPTION_LIMIT_PATTERN.test(status.error.message)) {
        for (const listener of this.#listeners) listener.onSubscriptionLimit?.();
      } else if (type === "update" && status.added?.length) {
        this.#announcedNodes = this.nats.info?.connect_urls ?? this.#announcedNodes;
      } else if (type === "disconnect") {
        this.#isConnected = false;
        for (const listener of this.#listeners) listener.onDisconnect?.();
      } else if (type === "reconnect") {
        this.#isConnected = true;
        this.#connectedAt = Date.now();
        for (const listener of this.#listeners) listener.onReconnect?.();
      }
    }
  }

  /**
   * Handles the end of the connection. The client does not reconnect after it was refused twice, for example because
   * its credentials have expired.
   */
  #handleClosed(error: Error | void): void {
    if (this.#closed.signal.aborted) return;
    this.#closed.abort();
    this.#isConnected = false;
    const reasonSuffix = error === undefined ? "" : `: ${describeNatsError(error)}`;
    const closeError = new BusError(
      classifyNatsError(error),
      `the connection to ${this.address} has closed${reasonSuffix}`,
      {
        cause: error,
      },
    );
    for (const listener of this.#listeners) listener.onLost(closeError);
  }
}

/** Whether a cluster answers in time. A refusal is an answer, too. */
async function respondsInTime(request: Promise<unknown>): Promise<boolean> {
  let isAvailable = false;
  await waitAtMost(
    HEALTH_CHECK_INTERVAL_MS,
    request.then(() => isAvailable = true, (error) => isAvailable = !isUnavailable(error)),
  );
  return isAvailable;
}
