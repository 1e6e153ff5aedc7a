/**
 * Finds the address of a client. If the client comes through a proxy, the connection has the address of the proxy, and
 * the header `X-Forwarded-For` has that of the client.
 *
 * The hub uses no other header of this kind. `X-Forwarded-Host` and `X-Forwarded-Proto` would have one use: the
 * operator could do without `--allow-origin`. But a hub that trusts the proxy on its machine trusts each program there,
 * also a browser. With these headers, a page that uses DNS rebinding could pass as a page of the hub.
 *
 * @module
 */
import { type AddressRange, isIpAddress } from "../../../platform/network/address.ts";

/**
 * Finds the address of a client. Each proxy adds the address of its caller at the end of the header. A client can write
 * anything before that. So this reads the header from its end, for as long as the addresses are those of trusted
 * proxies.
 *
 * @param peer address at the other end of the connection; `undefined` if it has none, as over Iroh
 * @returns the address of the client, or of a trusted proxy that has added none
 *
 * @example
 * ```ts
 * import { AddressRange } from "../../../platform/network/address.ts";
 * import { resolveClientAddress } from "./client_address.ts";
 * import assert from "node:assert/strict";
 *
 * const proxies = [AddressRange.parse("127.0.0.1")].filter((range) => range !== undefined);
 * const headers = new Headers({ "x-forwarded-for": "invented, 192.0.2.7" });
 * assert.equal(resolveClientAddress(headers, "127.0.0.1", proxies), "192.0.2.7");
 * assert.equal(resolveClientAddress(headers, "192.0.2.99", proxies), "192.0.2.99");
 * ```
 */
export function resolveClientAddress(
  headers: Headers,
  peer: string | undefined,
  proxies: readonly AddressRange[],
): string | undefined {
  const isProxy = (address: string) => proxies.some((range) => range.has(address));
  if (peer === undefined || !isProxy(peer)) return peer;
  let client = peer;
  for (const hop of (headers.get("x-forwarded-for") ?? "").split(",").reverse()) {
    const address = hop.trim();
    if (!isIpAddress(address)) break;
    client = address;
    if (!isProxy(address)) break;
  }
  return client;
}
