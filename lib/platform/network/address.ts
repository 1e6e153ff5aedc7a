/**
 * Network addresses: a host with its port, the parts of a URL, the loopback names, and ranges of IP addresses.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";
import { loadBuiltinModule } from "../runtime/node.ts";

/**
 * Joins a host and a port.
 *
 * @param hostname a name or an address, an IPv6 one without brackets
 * @returns an address such as `127.0.0.1:8080` or `[::1]:8080`
 */
export function joinHostPort(hostname: string, port: number): string {
  return `${hostname.includes(":") ? `[${hostname}]` : hostname}:${port}`;
}

/**
 * Returns the host and the port of a URL, also where the port is the default, which a URL leaves out.
 *
 * @param url an `http:`, `https:`, `ws:` or `wss:` URL
 */
export function formatUrlHostPort({ protocol, hostname, port }: URL): string {
  return `${hostname}:${port || (protocol === "ws:" || protocol === "http:" ? 80 : 443)}`;
}

/** Removes the brackets around an IPv6 address. A URL has them, and a socket takes none. */
export function stripBrackets(hostname: string): string {
  return hostname.replace(/^\[(.*)\]$/, "$1");
}

/** Decodes a part of a URL. Returns it unchanged if it is malformed, such as a password with a plain `%`. */
export function decodePercentEscapes(text: string): string {
  return tryOrUndefined(() => decodeURIComponent(text)) ?? text;
}

/**
 * Whether a host name stands for this machine only.
 *
 * @param hostname a name or an address, an IPv6 one with brackets or without
 */
export function isLoopback(hostname: string): boolean {
  return /^((::ffff:)?127(\.\d{1,3}){3}|\[?::1\]?|([^.]+\.)*localhost)$/i.test(hostname);
}

/** Bits of an IPv6 address, and those before the IPv4 address in an address such as ::ffff:10.0.0.1. */
const IPV6_BITS = 128;
const BITS_BEFORE_IPV4 = 96;

/** A CIDR block of IP addresses. */
export class AddressRange {
  readonly #list = new (loadBuiltinModule("node:net").BlockList)();

  private constructor(address: string, prefixLength: number) {
    this.#list.addSubnet(toIpv6(address), prefixLength, "ipv6");
  }

  /**
   * Parses a range.
   *
   * @param text an address, such as `127.0.0.1` or `::1`, or a range in CIDR notation, such as `10.0.0.0/8`
   * @returns `undefined` if the text is neither an address nor a range
   *
   * @example
   * ```ts
   * import { AddressRange } from "./address.ts";
   * import assert from "node:assert/strict";
   *
   * const range = AddressRange.parse("10.0.0.0/8");
   * assert.equal(range?.has("10.1.2.3"), true);
   * assert.equal(range?.has("192.0.2.1"), false);
   * ```
   */
  static parse(text: string): AddressRange | undefined {
    const [, address = "", prefixLength] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
    if (!isIpAddress(address)) return undefined;
    const before = address.includes(":") ? 0 : BITS_BEFORE_IPV4;
    const bits = prefixLength === undefined ? IPV6_BITS : before + Number(prefixLength);
    return bits > IPV6_BITS ? undefined : new AddressRange(address, bits);
  }

  /** Whether an address belongs to the range. A text that is not an address does not. */
  has(address: string): boolean {
    return isIpAddress(address) && this.#list.check(toIpv6(address), "ipv6");
  }
}

/** Whether a text is an IP address, an IPv6 one without brackets and without a zone. */
export function isIpAddress(text: string): boolean {
  // The pattern also keeps a host name from loading the module, which takes 15 ms.
  return /^[\da-f:.]+$/i.test(text) && loadBuiltinModule("node:net").isIP(text) !== 0;
}

/** Maps an IPv4 address into IPv6, as a server for both does when it reports a client as `::ffff:192.0.2.1`. */
function toIpv6(address: string): string {
  return address.includes(":") ? address : `::ffff:${address}`;
}
