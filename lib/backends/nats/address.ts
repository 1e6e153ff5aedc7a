/**
 * Parses the address of a NATS bus: the servers, the login and the prefix.
 *
 * @module
 */
import { quoteAddress } from "../../core/bus/address.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { decodePercentEscapes } from "../../platform/network/address.ts";

/** The parts of a NATS bus's address. */
export interface NatsAddress {
  /** The servers as `HOST:PORT`. The client connects to any of them. */
  readonly servers: readonly string[];
  /** Whether to connect only with TLS. */
  readonly tls: boolean;
  /** The prefix of the bus's subjects. */
  readonly prefix: string;
  /** The login, if the address has one. */
  readonly login: Login | undefined;
  /** The address without the login, for messages. */
  readonly redacted: string;
}

/** A user with a password, or a token. */
export type Login = { readonly user: string; readonly pass: string } | { readonly token: string };

/** The pattern of an address. The login ends at the last `@`, since it may contain one that is not written as `%40`. */
const ADDRESS_PATTERN = /^(nats|tls):\/\/(?:(.*)@)?([^/@]*)(?:\/(.*))?$/is;

const DEFAULT_PORT = 4222;

/** Maximum length of a prefix in bytes. With a topic after it, it must fit in a subject. */
const MAX_PREFIX_BYTES = 200;

/**
 * Parses the address of a NATS bus.
 *
 * @param address `nats://[USER:PASSWORD@]HOST[:PORT][,HOST…]/PREFIX`, or `tls://`; a token may replace the login.
 * Each host may repeat the scheme and the login, as in the lists of other NATS clients
 * @throws {BusError} If the text is not such an address. The message does not contain the login.
 *
 * @example
 * ```ts
 * import { parseNatsAddress } from "./address.ts";
 * import assert from "node:assert/strict";
 *
 * const { servers, prefix, redacted } = parseNatsAddress("nats://ollie:secret@a,b:4223/events");
 * assert.deepEqual(servers, ["a:4222", "b:4223"]);
 * assert.equal(prefix, "events");
 * assert.equal(redacted, "nats://a:4222,b:4223/events");
 * ```
 */
export function parseNatsAddress(address: string): NatsAddress {
  const [, scheme, login, hosts, prefix = ""] = ADDRESS_PATTERN.exec(mergeUrls(address)) ?? [];
  if (scheme === undefined) throw createAddressError(address, "it does not begin with nats:// or tls:// and a host");
  // No reason below may show a part of a query, which could be a secret.
  if (/[?#]/.test(hosts + prefix) || /[?&]\w+=.*@/s.test(address)) {
    throw createAddressError(address, "it takes no query; its login must stand after //, as USER:PASSWORD@");
  }
  const servers = hosts.split(",").map((host) => parseServer(host) ?? "");
  if (servers.includes("")) throw createAddressError(address, `${JSON.stringify(hosts)} is not a list of hosts`);
  if (prefix === "") throw createAddressError(address, "it has no prefix for its subjects");
  if (!isPrefix(prefix)) {
    throw createAddressError(
      address,
      `${JSON.stringify(prefix)} is not a prefix: a prefix is made of words joined by dots, without white space, ` +
        `/, * and >, is at most ${MAX_PREFIX_BYTES} bytes long, and begins with neither $ nor _`,
    );
  }
  return {
    servers,
    tls: scheme.toLowerCase() === "tls",
    prefix,
    login: login === undefined ? undefined : parseLogin(login),
    redacted: `${scheme.toLowerCase()}://${servers.join(",")}/${prefix}`,
  };
}

/** Rewrites a list of URLs as one URL with a list of hosts. */
function mergeUrls(address: string): string {
  const urls = address.split(/,(?=(?:nats|tls):\/\/)/i).map((url) => ADDRESS_PATTERN.exec(url) ?? []);
  const [[, scheme, login], ...others] = urls;
  if (scheme === undefined || others.length === 0) return address;
  const prefixes = new Set(urls.flatMap(([, , , , prefix]) => prefix ? [prefix] : []));
  const isUniform = others.every(([, otherScheme, otherLogin = login]) =>
    otherScheme === scheme && otherLogin === login
  );
  if (!isUniform || prefixes.size > 1) {
    throw createAddressError(address, "its URLs differ in their scheme, login or prefix");
  }
  const hosts = urls.map(([, , , hosts]) => hosts).join(",");
  const [prefix = ""] = prefixes;
  return `${scheme}://${login === undefined ? "" : `${login}@`}${hosts}/${prefix}`;
}

/** Returns `HOST:PORT`; `undefined` if the text is not a host with or without a port. */
function parseServer(host: string): string | undefined {
  const [, name, digits = String(DEFAULT_PORT)] = /^([\w.-]+|\[[0-9a-f:.]+\])(?::(\d+))?$/i.exec(host) ?? [];
  const port = Number(digits);
  return name === undefined || port < 1 || port > 65_535 ? undefined : `${name}:${port}`;
}

function isPrefix(text: string): boolean {
  const tokens = text.split(".");
  // deno-lint-ignore no-control-regex
  if (/[\s\0-\x1f\x7f-\x9f/]/.test(text) || /^[$_]/.test(text) || !text.isWellFormed()) return false;
  return tokens.every((token) => token !== "" && !/[*>]/.test(token)) &&
    new TextEncoder().encode(text).length <= MAX_PREFIX_BYTES;
}

function parseLogin(text: string): Login {
  const [, user, pass] = /^([^:]*)(?::(.*))?$/s.exec(text) ?? [];
  return pass === undefined
    ? { token: decodePercentEscapes(user) }
    : { user: decodePercentEscapes(user), pass: decodePercentEscapes(pass) };
}

function createAddressError(address: string, reason: string): BusError {
  return new BusError(
    "invalid",
    `${quoteAddress(address)} is not the address of a NATS bus: ${reason}; write nats://HOST:PORT/PREFIX`,
  );
}
