/**
 * Parses the address of a Redis bus: the server, the login, the database and the key of the stream.
 *
 * @module
 */
import { decodeLogin, quoteAddress } from "../../bus/address.ts";
import { BusError } from "../../bus/errors.ts";
import { hostAndPort } from "../../internal/network/address.ts";

/** The parts of a Redis bus's address. */
export interface RedisAddress {
  /** Name or IP address of the server, without the brackets of IPv6. */
  readonly hostname: string;
  readonly port: number;
  /** Whether to connect with TLS. */
  readonly tls: boolean;
  /** Number of the database. */
  readonly database: number;
  /** Key of the stream; `undefined` for a bus on channels, which keeps no events. */
  readonly key: string | undefined;
  /** The login, if the address has one. Without a user, it is that of the user `default`. */
  readonly login: { readonly user: string; readonly password: string } | undefined;
  /** The address without the login, for messages. */
  readonly shown: string;
}

/** The pattern of an address. The login ends at the last `@`, since it may contain one that is not written as `%40`. */
const ADDRESS = /^(rediss?):\/\/(?:(.*)@)?([\w.-]+|\[[0-9a-f:.]+\])(?::(\d+))?(?:\/(?:(\d+)(?:\/|$))?(.*))?$/is;

const DEFAULT_PORT = 6379;

/**
 * Keys that need no quotes in a shell or in `redis-cli`. Braces would choose the server of a cluster by a part of the
 * key.
 */
const KEY = /^[\w.:-]{1,200}$/;

/**
 * Parses the address of a Redis bus.
 *
 * @param address `redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE]/KEY`, or `rediss://` for TLS
 * @throws {BusError} If the text is not such an address. The message does not contain the login.
 *
 * @example
 * ```ts
 * import { parseRedisAddress } from "./address.ts";
 * import assert from "node:assert/strict";
 *
 * const { port, database, key, shown } = parseRedisAddress("redis://:secret@localhost/2/events");
 * assert.deepEqual([port, database, key], [6379, 2, "events"]);
 * assert.equal(shown, "redis://localhost:6379/2/events");
 * ```
 */
export function parseRedisAddress(address: string): RedisAddress {
  const [, scheme, login, host, digits, database, key = ""] = ADDRESS.exec(address) ?? [];
  if (scheme === undefined) throw notAnAddress(address, "it does not begin with redis:// or rediss:// and a host");
  const port = digits === undefined ? DEFAULT_PORT : Number(digits);
  if (port < 1 || port > 65_535) throw notAnAddress(address, `${digits} is not a port`);
  if (key !== "" && !KEY.test(key)) {
    throw notAnAddress(
      address,
      `${JSON.stringify(key)} is not the key of a stream: ` +
        "a key has up to 200 letters, digits, and characters of _ . : -",
    );
  }
  const path = [database, key].filter((part) => part !== undefined && part !== "").map((part) => `/${part}`).join("");
  return {
    hostname: host.replace(/^\[|\]$/g, ""),
    port,
    tls: scheme.toLowerCase() === "rediss",
    database: Number(database ?? 0),
    key: key === "" ? undefined : key,
    login: login === undefined ? undefined : loginOf(login),
    shown: `${scheme.toLowerCase()}://${host}:${port}${path}`,
  };
}

/**
 * Returns the address of the same bus at another server.
 *
 * @param address the address
 * @param server `HOST:PORT`, in the form of a cluster: without brackets, and without a host if the host is the same
 */
export function withServer(address: RedisAddress, server: string): RedisAddress {
  const at = server.lastIndexOf(":");
  const [hostname, port] = [server.slice(0, at) || address.hostname, Number(server.slice(at + 1))];
  const shown = address.shown.replace(/(?<=:\/\/)[^/]*/, hostAndPort(hostname, port));
  return { ...address, hostname, port, shown };
}

/** Reads `USER:PASSWORD`, or a password alone. */
function loginOf(text: string): { user: string; password: string } {
  const [, user, password] = /^(?:([^:]*):)?(.*)$/s.exec(text) ?? [];
  return { user: decodeLogin(user ?? "") || "default", password: decodeLogin(password) };
}

function notAnAddress(address: string, reason: string): BusError {
  return new BusError(
    `${quoteAddress(address)} is not the address of a Redis bus: ${reason}; write redis://HOST:PORT/KEY`,
  );
}
