/**
 * The address of a hub: its URL and a token for it.
 *
 * @module
 */
import { quoteAddress } from "../../core/bus/address.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { decodePercentEscapes } from "../../platform/network/address.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { denoNetwork } from "./deno_network.ts";

/** The parts of a hub's address. */
export interface HubAddress {
  /** URL of the hub, without the token and the query, so that errors can show it. */
  readonly url: string;
  /** The query to connect with, such as `?key=secret`, if there is one. A proxy before the hub may ask for it. */
  readonly query?: string;
  /** Token for the hub, if there is one. */
  readonly token: string | undefined;
  /** Additional certificates to trust, in PEM format. */
  readonly ca?: string;
}

/** Characters of a WebSocket's subprotocol: the client sends the token as the end of one. */
export const SUBPROTOCOL_PATTERN = /^[\w!#$%&'*+.^`|~-]+$/;

/**
 * Parses a hub's address.
 *
 * @param address `ws://HOST:PORT/` or `wss://HOST/`, with a token as in `ws://:TOKEN@HOST/`. `http:` stands for `ws:`,
 * and `https:` for `wss:`. In a browser, a path that begins with `/`, `./` or `../` is relative to the page
 * @param token the token, if the address has none
 * @param ca additional certificates to trust, in PEM format
 * @throws {BusError} If the text is not such an address, the token cannot be sent, or the certificates cannot be used.
 *
 * @example
 * ```ts
 * import { parseHubAddress } from "./address.ts";
 * import assert from "node:assert/strict";
 *
 * assert.deepEqual(parseHubAddress("ws://:secret@127.0.0.1:8080"), { url: "ws://127.0.0.1:8080/", token: "secret" });
 * ```
 */
export function parseHubAddress(address: string | URL, token?: string, ca?: string): HubAddress {
  // Only a path is relative to the page. Otherwise a host without its scheme would be taken for one.
  const base = /^\.{0,2}\//.test(`${address}`) ? globalThis.location?.href : undefined;
  const url = tryOrUndefined(() => new URL(address, base));
  if (url === undefined) throw invalidAddressError(address, "it is not a URL");
  url.protocol = url.protocol.replace(/^http/, "ws");
  if (url.protocol !== "ws:" && url.protocol !== "wss:") {
    throw invalidAddressError(address, "its scheme is not ws:, wss:, http: or https:");
  }
  if (url.hash !== "") throw invalidAddressError(address, "a WebSocket's URL cannot have a #");
  // The error does not show the user name: it may be the token.
  if (url.username !== "") {
    throw new BusError("invalid", `a hub has no user names: write a colon before the token`);
  }
  token ??= url.password === "" ? undefined : decodePercentEscapes(url.password);
  const query = url.search === "" ? {} : { query: url.search };
  url.password = url.search = "";
  if (token !== undefined && !SUBPROTOCOL_PATTERN.test(token)) {
    throw new BusError(
      "invalid",
      `cannot send the token for ${url.href}: it must have one or more letters, digits or !#$%&'*+-.^_\`|~, and nothing else`,
    );
  }
  if (ca === undefined) return { url: url.href, token, ...query };
  const problem = denoNetwork === undefined
    ? "only Deno has it; in Node and Bun, set NODE_EXTRA_CA_CERTS"
    : denoNetwork.caProblem(ca);
  if (problem !== undefined) throw new BusError("invalid", `cannot use the option ca for ${url.href}: ${problem}`);
  return { url: url.href, token, ca, ...query };
}

function invalidAddressError(address: string | URL, reason: string): BusError {
  return new BusError(
    "invalid",
    `${quoteAddress(`${address}`)} is not a hub's address: ${reason}; use ws://HOST:PORT/ or wss://HOST/`,
  );
}
