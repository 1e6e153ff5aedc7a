/**
 * Connects the library's clients to the server of a bus. That is the named server, or the one to which a cluster or
 * the Sentinels lead.
 *
 * The clients do not reconnect by themselves. A reader must know that its commands went to one server, since a replica
 * that takes over may lack events. So `RedisServer` replaces all clients when one of them has lost its connection.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type ConnectionOptions, createSecureContext } from "node:tls";
import { BusError } from "../../platform/errors/bus_error.ts";
import { isIpAddress } from "../../platform/network/address.ts";
import { RESPONSE_TIMEOUT_MS } from "../../platform/network/response_timeout.ts";
import { ADDRESS_TEMPLATES, type Endpoint, formatEndpoint, type Host, type RedisAddress } from "./address.ts";
import { classifyError, isErrorReply, RedisConnectionError } from "./errors.ts";
import {
  createClient,
  createCluster,
  createSentinel,
  ErrorReply,
  type RedisClientType,
  RESP_TYPES,
} from "./library.ts";
import type { Reply } from "./reply.ts";

/** Time without traffic after which a connection counts as lost, in milliseconds. It leaves time for a failover. */
export const SOCKET_TIMEOUT_MS: number = 0.6 * RESPONSE_TIMEOUT_MS;
/** Time between the pings that keep a healthy connection from timing out, in milliseconds. */
const PING_INTERVAL_MS = 2000;
/** Time between two polls of the Sentinels, in milliseconds. They also report a failover at once. */
const SENTINEL_SCAN_INTERVAL_MS = 10_000;
/** The oldest release that records the newest removed event of a stream. */
const MIN_MAJOR_VERSION = 7;

/** Makes replies as {@linkcode Reply} describes them. A command has no deadline, since a long one may take minutes. */
const COMMAND_OPTIONS = { typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer, [RESP_TYPES.MAP]: Array }, timeout: 0 };

/** The library's clients for the server of a bus. */
export interface Route {
  /** The client for channels. */
  readonly client: RedisClientType;
  /** Whether the server is a primary one. */
  readonly isPrimary: boolean;
  /** Sends a command to the server that has the stream. */
  send(command: (string | Buffer)[]): Promise<Reply>;
}

type LossHandler = (error: unknown) => void;

/** A server that has accepted the login. */
interface ConnectedNode {
  readonly server: Endpoint;
  readonly client: RedisClientType;
  readonly login: RedisAddress["login"];
  /** `standalone`, `cluster` or `sentinel`. */
  readonly mode: string;
  readonly isPrimary: boolean;
}

/** The servers of one bus, as far as they are known. */
export class Topology {
  /** The address of the bus. */
  readonly address: RedisAddress;
  readonly #ca: string | undefined;
  /** The servers to use for discovery, beginning with the last one that responded. */
  #seeds: readonly Endpoint[];

  /** @param ca additional certificates to trust, in PEM format */
  constructor(address: RedisAddress, ca?: string) {
    this.address = address;
    this.#ca = ca;
    this.#seeds = address.servers;
  }

  /**
   * Connects to the server of the bus. Tries one seed after another, and discovers further seeds from each. A
   * single Sentinel may be cut off from the primary server.
   *
   * @param clients takes ownership of the clients, also if this fails
   * @param onLost called when the clients no longer reach the server of the bus
   * @throws {Error} If connecting fails. `classifyError` explains the error.
   */
  async connect(clients: DisposableStack, onLost: LossHandler): Promise<Route> {
    const candidates = indexByName(this.#seeds);
    let connectError: unknown, routeError: unknown;
    for (const server of candidates.values()) {
      let seed;
      try {
        const connectedNode = await this.#connectToSeed(server, clients);
        await this.#checkMode(connectedNode);
        this.#seeds = [
          ...indexByName([server, ...this.address.servers, ...await this.#listPeers(connectedNode)]).values(),
        ];
        for (const [name, peer] of indexByName(this.#seeds)) candidates.set(name, peer);
        return await this.#openRoute(seed = connectedNode, clients, onLost);
      } catch (error) {
        if (seed === undefined) connectError ??= classifyError(error, this.address);
        else routeError ??= error;
      }
    }
    throw routeError ?? connectError;
  }

  async #openRoute(seed: ConnectedNode, clients: DisposableStack, onLost: LossHandler): Promise<Route> {
    if (seed.mode === "sentinel") {
      const primary = await this.#connectToNode(await this.#watchPrimary(seed, clients, onLost), clients);
      if (!primary.isPrimary) throw new RedisConnectionError("the Sentinels name a server that is a replica");
      return createDirectRoute(primary, onLost);
    }
    // Each server of a cluster has all channels.
    const { key } = this.address;
    return seed.mode === "cluster" && key !== undefined
      ? this.#openClusterRoute(seed, key, clients, onLost)
      : createDirectRoute(seed, onLost);
  }

  async #connectToSeed(server: Endpoint, clients: DisposableStack): Promise<ConnectedNode> {
    try {
      return await this.#connectToNode(server, clients);
    } catch (error) {
      if (this.address.primary === undefined || !isErrorReply(classifyError(error, this.address), /^WRONGPASS/)) {
        throw error;
      }
      // Sentinels often have no users of their own.
      return await this.#connectToNode(server, clients, { login: undefined }).catch(() => Promise.reject(error));
    }
  }

  async #connectToNode(
    server: Endpoint,
    clients: DisposableStack,
    { login }: Pick<RedisAddress, "login"> = this.address,
  ): Promise<ConnectedNode> {
    const client: RedisClientType = createClient(this.#createClientOptions(server, login));
    clients.defer(() => client.destroy());
    // The library also reports each error where it matters: to the command, or as the event `terminated`.
    await client.on("error", () => {}).connect();
    const { version, mode, role } = await client.hello();
    if (parseInt(`${version}`) < MIN_MAJOR_VERSION && `${mode}` !== "sentinel") {
      throw new BusError(
        "unsupported",
        `cannot use ${this.address.redacted}: it is Redis ${version}; use Redis 7 or later, or Valkey`,
      );
    }
    // A Sentinel has no databases.
    if (this.address.database !== 0 && `${mode}` !== "sentinel") await client.select(this.address.database);
    return { server, client, login, mode: `${mode}`, isPrimary: `${role}` === "master" };
  }

  /** Refuses a server of another kind than the address specifies. */
  async #checkMode({ server, client, mode }: ConnectedNode): Promise<void> {
    const { redacted, primary, servers, tls, database, key } = this.address;
    const createError = (reason: string) =>
      new BusError("conflict", `cannot use ${redacted}: ${formatEndpoint(server)} ${reason}`);
    if (mode !== "sentinel") {
      if (primary !== undefined) {
        throw createError(`is not a Sentinel; name a Sentinel, or write ${ADDRESS_TEMPLATES.server}`);
      }
      if (mode !== "cluster" && servers.length > 1) throw createError("is not in a cluster; name only one server");
      return;
    }
    const names = (await client.sendCommand<{ name: string }[]>(["SENTINEL", "MASTERS"])).map(({ name }) => name);
    if (primary !== undefined && names.includes(primary)) return;
    const addressPrefix = `${tls ? "rediss" : "redis"}+sentinel://${servers.map(formatEndpoint).join(",")}`;
    const addresses = names.map((name) => [addressPrefix, name, database, key].filter(Boolean).join("/"));
    const remedy = names.length > 0 ? `write ${addresses.join(" or ")}` : "add a server with SENTINEL MONITOR";
    throw createError(
      `${primary === undefined ? "is a Sentinel" : `knows no primary server named ${primary}`}; ${remedy}`,
    );
  }

  /** Returns the other Sentinels, or the servers of the cluster. */
  async #listPeers(seed: ConnectedNode): Promise<readonly Host[]> {
    if (seed.mode === "sentinel") {
      const command = ["SENTINEL", "SENTINELS", this.address.primary ?? ""];
      const sentinels = await seed.client.sendCommand<{ ip: string; port: string }[]>(command);
      return sentinels.map(({ ip, port }) => ({ host: ip, port: Number(port) }));
    }
    if (seed.mode !== "cluster") return [];
    // A user of channels needs no right to this command.
    const slots = await seed.client.clusterSlots().catch(() => []);
    return slots.flatMap(({ master, replicas }) => [master, ...replicas]).map((node) => resolveNodeHost(seed, node));
  }

  /** Returns the primary server, and calls `onLost` when the Sentinels choose another one. */
  async #watchPrimary(seed: ConnectedNode, clients: DisposableStack, onLost: LossHandler): Promise<Host> {
    seed.client.destroy();
    const sentinel = createSentinel({
      name: this.address.primary ?? "",
      sentinelRootNodes: this.#seeds.filter((server) => "host" in server),
      sentinelClientOptions: this.#createClientOptions(seed.server, seed.login),
      // The library only watches. Its own clients would repeat a command on the next primary server, unnoticed.
      masterPoolSize: 0,
      maxCommandRediscovers: 0,
      scanInterval: SENTINEL_SCAN_INTERVAL_MS,
    });
    clients.defer(() => void sentinel.destroy());
    const firstPrimary = Promise.withResolvers<Host>();
    sentinel.on("topology-change", async ({ type, node }: { readonly type: string; readonly node: Host }) => {
      if (type !== "MASTER_CHANGE") return;
      firstPrimary.resolve(node);
      if (formatEndpoint(node) === formatEndpoint(await firstPrimary.promise)) return;
      onLost(new RedisConnectionError("the Sentinels have chosen another primary server"));
    });
    await connectOrExplain(sentinel);
    return await firstPrimary.promise;
  }

  async #openClusterRoute(
    seed: ConnectedNode,
    key: string,
    clients: DisposableStack,
    onLost: LossHandler,
  ): Promise<Route> {
    seed.client.destroy();
    const { socket, ...defaults } = this.#createClientOptions(seed.server, seed.login);
    const cluster = createCluster({
      rootNodes: [{ socket }],
      defaults: { ...defaults, socket, database: this.address.database },
      minimizeConnections: true,
      nodeAddressMap(address) {
        const [, host, port] = /^(.*):(\d+)$/.exec(address) ?? [];
        return withServerName(resolveNodeHost(seed, { host, port: Number(port) }));
      },
    });
    clients.defer(() => cluster.destroy());
    // An error in reply to a ping does not end the connection.
    await connectOrExplain(cluster.on("node-error", (error) => error instanceof ErrorReply || onLost(error)));
    const send = (command: (string | Buffer)[]) => cluster.sendCommand<Reply>(key, false, command, COMMAND_OPTIONS);
    return { client: seed.client, isPrimary: true, send };
  }

  #createClientOptions(server: Endpoint, login: RedisAddress["login"]) {
    const security = this.address.tls
      ? { ...createTrustOptions(this.#ca), tls: true } as const
      : { tls: false } as const;
    const endpoint = "host" in server ? withServerName(server) : server;
    return {
      ...login,
      name: "ollie",
      socket: { ...endpoint, ...security, reconnectStrategy: false, socketTimeout: SOCKET_TIMEOUT_MS },
      pingInterval: PING_INTERVAL_MS,
      disableClientInfo: true,
      // With these notifications, the library reads the environment, which takes a permission.
      maintNotifications: "disabled",
    } as const;
  }
}

function indexByName(servers: readonly Endpoint[]): Map<string, Endpoint> {
  return new Map(servers.map((server) => [formatEndpoint(server), server]));
}

function createDirectRoute({ client, isPrimary }: ConnectedNode, onLost: LossHandler): Route {
  client.on("terminated", onLost);
  return { client, isPrimary, send: (command) => client.sendCommand<Reply>(command, COMMAND_OPTIONS) };
}

/**
 * Returns the address of a cluster's server. If the cluster hides the host, it is that of the server that was asked.
 */
function resolveNodeHost(
  { server }: ConnectedNode,
  { host, port }: { readonly host: unknown; readonly port: unknown },
): Host {
  const isHidden = ["", "null", "?"].includes(`${host}`);
  return { host: isHidden && "host" in server ? server.host : `${host}`, port: Number(port) };
}

/** Returns the options of `node:tls` that add certificates to the trusted ones. */
function createTrustOptions(ca: string | undefined): Pick<ConnectionOptions, "secureContext"> {
  if (ca === undefined) return {};
  // The option `ca` replaces the trusted certificates, and to list these takes a permission.
  const secureContext = createSecureContext();
  secureContext.context.addCACert(ca);
  return { secureContext };
}

/** Adds the name for TLS, which `node:tls` does not send by itself. */
function withServerName(server: Host): Host & { readonly servername: string | undefined } {
  return { ...server, servername: isIpAddress(server.host) ? undefined : server.host };
}

/** Connects to a cluster or to Sentinels. If no server answers, the library has the reason only in an event. */
async function connectOrExplain(
  client: { connect(): Promise<unknown>; on(event: "error", listener: (error: unknown) => void): unknown },
): Promise<void> {
  let reason: unknown;
  client.on("error", (error) => reason = error);
  await client.connect().catch((error) => Promise.reject(/available/.test(error.message) ? reason ?? error : error));
}
