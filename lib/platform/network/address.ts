/**
 * Network addresses: a host with its port, the parts of a URL, the loopback names, and ranges of IP addresses.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";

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
  readonly #prefix: bigint;
  /** Number of last bits, in which the addresses differ. */
  readonly #hostBits: bigint;

  private constructor(baseAddress: bigint, hostBits: number) {
    this.#hostBits = BigInt(hostBits);
    this.#prefix = baseAddress >> this.#hostBits;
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
    const [, address, prefixLength] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
    const baseAddress = parseIpAddress(address ?? "");
    if (baseAddress === undefined) return undefined;
    const before = address.includes(":") ? 0 : BITS_BEFORE_IPV4;
    const hostBits = prefixLength === undefined ? 0 : IPV6_BITS - before - Number(prefixLength);
    return hostBits < 0 ? undefined : new AddressRange(baseAddress, hostBits);
  }

  /** Whether an address belongs to the range. A text that is not an address does not. */
  has(address: string): boolean {
    const number = parseIpAddress(address);
    return number !== undefined && number >> this.#hostBits === this.#prefix;
  }
}

/** Whether a text is an IP address, an IPv6 one without brackets. */
export function isIpAddress(text: string): boolean {
  return parseIpAddress(text) !== undefined;
}

/**
 * Returns an address as a number. An IPv4 address has the number of the IPv6 address that stands for it, since a server
 * for both reports its clients as `::ffff:192.0.2.1`.
 */
function parseIpAddress(address: string): bigint | undefined {
  if (/^\d{1,3}(\.\d{1,3}){3}$/.test(address)) {
    const bytes = address.split(".").map(Number);
    return bytes.some((byte) => byte > 255) ? undefined : packBits([0xffff, ...bytes], 8);
  }
  if (!/^[\da-f:.]*:[\da-f:.]*$/i.test(address) || !URL.canParse(`http://[${address}]`)) return undefined;
  // A URL has only hexadecimal groups, and leaves out zeros at `::`.
  const [before, after] = new URL(`http://[${address}]`).hostname.slice(1, -1).split("::").map(parseHexGroups);
  const zeros = after === undefined ? [] : new Array<number>(8 - before.length - after.length).fill(0);
  return packBits([...before, ...zeros, ...after ?? []], 16);
}

function parseHexGroups(text: string): number[] {
  return text === "" ? [] : text.split(":").map((group) => parseInt(group, 16));
}

function packBits(parts: readonly number[], bits: number): bigint {
  return parts.reduce((number, part) => number << BigInt(bits) | BigInt(part), 0n);
}
