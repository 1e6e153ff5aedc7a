/**
 * Parses the address of a Redis bus: the servers, the login, the database and the key of the stream.
 *
 * | address | leads to |
 * | --- | --- |
 * | `redis://HOST:PORT/DATABASE/KEY` | a server, or a cluster |
 * | `redis+sentinel://HOST:PORT/NAME/DATABASE/KEY` | the primary server that Sentinels know as NAME |
 * | `redis+unix:///PATH?db=DATABASE&key=KEY` | a server at a Unix socket |
 *
 * The port, the database and the key are optional. `USER:PASSWORD@` may follow `//`, and `rediss` connects with TLS. A
 * cluster and Sentinels may have several hosts, with commas between them.
 *
 * @module
 */
import { quoteAddress } from "../../core/bus/address.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { decodePercentEscapes, joinHostPort } from "../../platform/network/address.ts";

/** A server on the network. An IPv6 address has no brackets. */
export interface Host {
  readonly host: string;
  readonly port: number;
}

/** Where a server listens: on the network, or at a Unix socket. */
export type Endpoint = Host | { readonly path: string };

/** The parts of a Redis bus's address. */
export interface RedisAddress {
  /** The servers to try first; at least one. */
  readonly servers: readonly Endpoint[];
  /** Name of the primary server, if the servers are Sentinels. */
  readonly primary: string | undefined;
  /** Whether to connect with TLS. */
  readonly tls: boolean;
  /** Number of the database. */
  readonly database: number;
  /** Key of the stream; `undefined` for a bus on channels, which keeps no events. */
  readonly key: string | undefined;
  /** The login, if the address has one. Without a user, it is that of the user `default`. */
  readonly login: { readonly username: string; readonly password: string } | undefined;
  /** The address without the login, for messages. */
  readonly redacted: string;
}

/** The forms of an address, as errors show them. */
export const ADDRESS_TEMPLATES = {
  server: "redis://HOST:PORT/KEY",
  sentinel: "redis+sentinel://HOST:PORT/NAME/KEY",
  unix: "redis+unix:///PATH?key=KEY",
};

/** Returns the form in which an address with the same kind of server names a stream. */
export function findAddressTemplate({ servers, primary }: RedisAddress): string {
  return primary !== undefined
    ? ADDRESS_TEMPLATES.sentinel
    : "path" in servers[0]
    ? ADDRESS_TEMPLATES.unix
    : ADDRESS_TEMPLATES.server;
}

/** The pattern of an address. The login ends at the last `@`, since it may contain one that is not written as `%40`. */
const ADDRESS_PATTERN = /^(rediss?(?:\+sentinel)?|redis\+unix):\/\/(?:(.*)@)?([^/]*)(.*)$/is;
const HOST_PATTERN = /^(?:([\w.-]+)|\[([0-9a-f:.]+)\])(?::(\d+))?$/i;
const DATABASE_AND_KEY_PATTERN = /^\/?(?:(\d+)(?:\/|$))?(.*)$/s;

const DEFAULT_PORT = 6379;
const SENTINEL_PORT = 26_379;

/**
 * Keys that need no quotes in a shell or in `redis-cli`. Braces would choose the server of a cluster by a part of the
 * key.
 */
const KEY_PATTERN = /^[\w.:-]{1,200}$/;

/** The parts that each form writes in its own way. The database and the key are empty if they are missing. */
interface ServerLocation extends Pick<RedisAddress, "servers" | "primary"> {
  readonly database: string;
  readonly key: string;
  /** The address after the login. */
  readonly redacted: string;
}

/**
 * Parses the address of a Redis bus.
 *
 * @param address an address in one of the forms that the module comment lists
 * @throws {BusError} If the text is not such an address. The message does not contain the login.
 *
 * @example
 * ```ts
 * import { parseRedisAddress } from "./address.ts";
 * import assert from "node:assert/strict";
 *
 * const { database, key, redacted } = parseRedisAddress("redis://:secret@localhost/2/events");
 * assert.deepEqual([database, key, redacted], [2, "events", "redis://localhost:6379/2/events"]);
 * ```
 */
export function parseRedisAddress(address: string): RedisAddress {
  const [, rawScheme = "", login, hosts, path] = ADDRESS_PATTERN.exec(address) ?? [];
  const scheme = rawScheme.toLowerCase();
  const form = /^[^:]*sentinel/i.test(address) ? "sentinel" : /^[^:]*(unix|socket)/i.test(address) ? "unix" : "server";
  const throwInvalid = (reason: string): never => {
    throw new BusError(
      "invalid",
      `${quoteAddress(address)} is not the address of a Redis bus: ${reason}; write ${ADDRESS_TEMPLATES[form]}`,
    );
  };
  if (scheme === "") throwInvalid("it does not begin with a scheme of Redis and //");
  // Other clients take a password after the question mark. No reason below may show a part of it.
  if (/[?&]pass\w*=/i.test(address) || (form !== "unix" && /[?#]/.test(hosts + path))) {
    throwInvalid("its part after ? or # is not supported; its login must stand after //, as USER:PASSWORD@");
  }
  const location = form === "unix"
    ? parseSocketLocation(hosts, path, throwInvalid)
    : parseHostLocation(form, hosts, path, throwInvalid);
  const { servers, primary, database, key, redacted } = location;
  if (key !== "" && !KEY_PATTERN.test(key)) {
    throwInvalid(
      `${JSON.stringify(key)} is not the key of a stream: ` +
        "a key has up to 200 letters, digits, and characters of _ . : -",
    );
  }
  return {
    servers,
    primary,
    tls: scheme.startsWith("rediss"),
    database: Number(database),
    key: key === "" ? undefined : key,
    login: login === undefined ? undefined : parseLogin(login),
    redacted: `${scheme}://${redacted}`,
  };
}

/** Returns `HOST:PORT`, or the path of a socket. */
export function formatEndpoint(server: Endpoint): string {
  return "path" in server ? server.path : joinHostPort(server.host, server.port);
}

function parseHostLocation(
  form: keyof typeof ADDRESS_TEMPLATES,
  hosts: string,
  path: string,
  throwInvalid: (reason: string) => never,
): ServerLocation {
  const isSentinel = form === "sentinel";
  const servers = hosts.split(",").map((text) => {
    const [, name, ipv6, digits] = HOST_PATTERN.exec(text) ?? throwInvalid("it has no valid host");
    const port = Number(digits ?? (isSentinel ? SENTINEL_PORT : DEFAULT_PORT));
    return port >= 1 && port <= 65_535 ? { host: name ?? ipv6, port } : throwInvalid(`${digits} is not a port`);
  });
  const [, primary, rest] = isSentinel
    ? /^\/([^/]+)(.*)$/s.exec(path) ?? throwInvalid("it lacks the name that the Sentinels have for the primary server")
    : [path, undefined, path];
  const [, database = "", key = ""] = DATABASE_AND_KEY_PATTERN.exec(rest) ?? [];
  const redacted = [servers.map(formatEndpoint).join(","), primary, database, key].filter(Boolean).join("/");
  return { servers, primary, database, key, redacted };
}

function parseSocketLocation(hosts: string, rest: string, throwInvalid: (reason: string) => never): ServerLocation {
  const [path, query] = rest.split(/\?(.*)/s);
  if (hosts !== "" || path.length < 2) throwInvalid("it has no absolute path of a socket");
  const { db: database = "", key = "", ...unknownParameters } = Object.fromEntries(new URLSearchParams(query));
  if (Object.keys(unknownParameters).length > 0) throwInvalid("it may have only the parameters db and key");
  if (!/^\d*$/.test(database)) throwInvalid(`${JSON.stringify(database)} is not the number of a database`);
  return { servers: [{ path: decodePercentEscapes(path) }], primary: undefined, database, key, redacted: rest };
}

/** Reads `USER:PASSWORD`, or a password alone. */
function parseLogin(text: string): RedisAddress["login"] {
  const [, user, password] = /^(?:([^:]*):)?(.*)$/s.exec(text) ?? [];
  return { username: decodePercentEscapes(user ?? "") || "default", password: decodePercentEscapes(password) };
}
