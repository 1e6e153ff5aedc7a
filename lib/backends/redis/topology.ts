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
import { BusError } from "../../errors/bus_error.ts";
import { isIpAddress } from "../../network/address.ts";
import { ANSWER_TIMEOUT_MS } from "../../network/answer_timeout.ts";
import { type Endpoint, FORMS, type Host, nameOfServer, type RedisAddress } from "./address.ts";
import { ConnectionLostError, failureOf, isRefusal } from "./errors.ts";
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
export const SILENCE_MS: number = 0.6 * ANSWER_TIMEOUT_MS;
/** Time between the pings that keep a healthy connection from timing out, in milliseconds. */
const PING_MS = 2000;
/** Time between two polls of the Sentinels, in milliseconds. They also report a failover at once. */
const SCAN_MS = 10_000;
/** The oldest release that records the newest removed event of a stream. */
const OLDEST_VERSION = 7;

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

type Lose = (error: unknown) => void;

/** A server that has accepted the login. */
interface Greeted {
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
  #guides: readonly Endpoint[];

  /**
   * @param address the address of the bus
   * @param ca further certificates to trust, PEM
   */
  constructor(address: RedisAddress, ca?: string) {
    this.address = address;
    this.#ca = ca;
    this.#guides = address.servers;
  }

  /**
   * Connects to the server of the bus. Tries one seed after another, and discovers further seeds from each. A
   * single Sentinel may be cut off from the primary server.
   *
   * @param clients takes ownership of the clients, also if this fails
   * @param lose is called when they no longer lead to the server of the bus
   * @throws {Error} If it fails. `failureOf` explains the error.
   */
  async connect(clients: DisposableStack, lose: Lose): Promise<Route> {
    const toAsk = byName(this.#guides);
    let unreachable: unknown, failure: unknown;
    for (const server of toAsk.values()) {
      let guide;
      try {
        const greeted = await this.#greetGuide(server, clients);
        await this.#checkMode(greeted);
        this.#guides = [...byName([server, ...this.address.servers, ...await this.#peersOf(greeted)]).values()];
        for (const [name, peer] of byName(this.#guides)) toAsk.set(name, peer);
        return await this.#route(guide = greeted, clients, lose);
      } catch (error) {
        if (guide === undefined) unreachable ??= failureOf(error, this.address);
        else failure ??= error;
      }
    }
    throw failure ?? unreachable;
  }

  async #route(guide: Greeted, clients: DisposableStack, lose: Lose): Promise<Route> {
    if (guide.mode === "sentinel") {
      const primary = await this.#greet(await this.#watchPrimary(guide, clients, lose), clients);
      if (!primary.isPrimary) throw new ConnectionLostError("the Sentinels name a server that is a replica");
      return routeTo(primary, lose);
    }
    // Each server of a cluster has all channels.
    const { key } = this.address;
    return guide.mode === "cluster" && key !== undefined
      ? this.#routeInCluster(guide, key, clients, lose)
      : routeTo(guide, lose);
  }

  async #greetGuide(server: Endpoint, clients: DisposableStack): Promise<Greeted> {
    try {
      return await this.#greet(server, clients);
    } catch (error) {
      if (this.address.primary === undefined || !isRefusal(failureOf(error, this.address), /^WRONGPASS/)) throw error;
      // Sentinels often have no users of their own.
      return await this.#greet(server, clients, { login: undefined }).catch(() => Promise.reject(error));
    }
  }

  async #greet(
    server: Endpoint,
    clients: DisposableStack,
    { login }: Pick<RedisAddress, "login"> = this.address,
  ): Promise<Greeted> {
    const client: RedisClientType = createClient(this.#options(server, login));
    clients.defer(() => client.destroy());
    // The library also reports each error where it matters: to the command, or as the event `terminated`.
    await client.on("error", () => {}).connect();
    const { version, mode, role } = await client.hello();
    if (parseInt(`${version}`) < OLDEST_VERSION && `${mode}` !== "sentinel") {
      throw new BusError(
        "unsupported",
        `cannot use ${this.address.shown}: it is Redis ${version}; use Redis 7 or later, or Valkey`,
      );
    }
    // A Sentinel has no databases.
    if (this.address.database !== 0 && `${mode}` !== "sentinel") await client.select(this.address.database);
    return { server, client, login, mode: `${mode}`, isPrimary: `${role}` === "master" };
  }

  /** Refuses a server of another kind than the address specifies. */
  async #checkMode({ server, client, mode }: Greeted): Promise<void> {
    const { shown, primary, servers, tls, database, key } = this.address;
    const refuse = (reason: string) =>
      new BusError("conflict", `cannot use ${shown}: ${nameOfServer(server)} ${reason}`);
    if (mode !== "sentinel") {
      if (primary !== undefined) throw refuse(`is not a Sentinel; name a Sentinel, or write ${FORMS.server}`);
      if (mode !== "cluster" && servers.length > 1) throw refuse("is not in a cluster; name only one server");
      return;
    }
    const names = (await client.sendCommand<{ name: string }[]>(["SENTINEL", "MASTERS"])).map(({ name }) => name);
    if (primary !== undefined && names.includes(primary)) return;
    const start = `${tls ? "rediss" : "redis"}+sentinel://${servers.map(nameOfServer).join(",")}`;
    const addresses = names.map((name) => [start, name, database, key].filter(Boolean).join("/"));
    const remedy = names.length > 0 ? `write ${addresses.join(" or ")}` : "add a server with SENTINEL MONITOR";
    throw refuse(`${primary === undefined ? "is a Sentinel" : `knows no primary server named ${primary}`}; ${remedy}`);
  }

  /** Returns the other Sentinels, or the servers of the cluster. */
  async #peersOf(guide: Greeted): Promise<readonly Host[]> {
    if (guide.mode === "sentinel") {
      const command = ["SENTINEL", "SENTINELS", this.address.primary ?? ""];
      const sentinels = await guide.client.sendCommand<{ ip: string; port: string }[]>(command);
      return sentinels.map(({ ip, port }) => ({ host: ip, port: Number(port) }));
    }
    if (guide.mode !== "cluster") return [];
    // A user of channels needs no right to this command.
    const slots = await guide.client.clusterSlots().catch(() => []);
    return slots.flatMap(({ master, replicas }) => [master, ...replicas]).map((node) => nodeBeside(guide, node));
  }

  /** Returns the primary server, and calls `lose` when the Sentinels choose another one. */
  async #watchPrimary(guide: Greeted, clients: DisposableStack, lose: Lose): Promise<Host> {
    guide.client.destroy();
    const sentinel = createSentinel({
      name: this.address.primary ?? "",
      sentinelRootNodes: this.#guides.filter((server) => "host" in server),
      sentinelClientOptions: this.#options(guide.server, guide.login),
      // The library only watches. Its own clients would repeat a command on the next primary server, unnoticed.
      masterPoolSize: 0,
      maxCommandRediscovers: 0,
      scanInterval: SCAN_MS,
    });
    clients.defer(() => void sentinel.destroy());
    const first = Promise.withResolvers<Host>();
    sentinel.on("topology-change", async ({ type, node }: { readonly type: string; readonly node: Host }) => {
      if (type !== "MASTER_CHANGE") return;
      first.resolve(node);
      if (nameOfServer(node) === nameOfServer(await first.promise)) return;
      lose(new ConnectionLostError("the Sentinels have chosen another primary server"));
    });
    await connectOrExplain(sentinel);
    return await first.promise;
  }

  async #routeInCluster(guide: Greeted, key: string, clients: DisposableStack, lose: Lose): Promise<Route> {
    guide.client.destroy();
    const { socket, ...defaults } = this.#options(guide.server, guide.login);
    const cluster = createCluster({
      rootNodes: [{ socket }],
      defaults: { ...defaults, socket, database: this.address.database },
      minimizeConnections: true,
      nodeAddressMap(address) {
        const [, host, port] = /^(.*):(\d+)$/.exec(address) ?? [];
        return withServerName(nodeBeside(guide, { host, port: Number(port) }));
      },
    });
    clients.defer(() => cluster.destroy());
    // An error in reply to a ping does not end the connection.
    await connectOrExplain(cluster.on("node-error", (error) => error instanceof ErrorReply || lose(error)));
    const send = (command: (string | Buffer)[]) => cluster.sendCommand<Reply>(key, false, command, COMMAND_OPTIONS);
    return { client: guide.client, isPrimary: true, send };
  }

  #options(server: Endpoint, login: RedisAddress["login"]) {
    const security = this.address.tls ? { ...trusting(this.#ca), tls: true } as const : { tls: false } as const;
    const place = "host" in server ? withServerName(server) : server;
    return {
      ...login,
      name: "ollie",
      socket: { ...place, ...security, reconnectStrategy: false, socketTimeout: SILENCE_MS },
      pingInterval: PING_MS,
      disableClientInfo: true,
      // With these notifications, the library reads the environment, which takes a permission.
      maintNotifications: "disabled",
    } as const;
  }
}

function byName(servers: readonly Endpoint[]): Map<string, Endpoint> {
  return new Map(servers.map((server) => [nameOfServer(server), server]));
}

function routeTo({ client, isPrimary }: Greeted, lose: Lose): Route {
  client.on("terminated", lose);
  return { client, isPrimary, send: (command) => client.sendCommand<Reply>(command, COMMAND_OPTIONS) };
}

/** Returns the address of a cluster's server. If the cluster hides the host, it is that of the server that was asked. */
function nodeBeside({ server }: Greeted, { host, port }: { readonly host: unknown; readonly port: unknown }): Host {
  const isHidden = ["", "null", "?"].includes(`${host}`);
  return { host: isHidden && "host" in server ? server.host : `${host}`, port: Number(port) };
}

/** Returns the options of `node:tls` that add certificates to the trusted ones. */
function trusting(ca: string | undefined): Pick<ConnectionOptions, "secureContext"> {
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
