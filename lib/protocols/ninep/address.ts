/**
 * Parses and formats the address of a 9P server: `unix:PATH` or `tcp:HOST:PORT`.
 *
 * @module
 */
import { quoteAddress } from "../../core/bus/address.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { joinHostPort, stripBrackets } from "../../platform/network/address.ts";
import { errorReason } from "../../platform/runtime/errors.ts";

/** A parsed address. */
export type NinepAddress =
  | { readonly transport: "unix"; readonly path: string }
  | { readonly transport: "tcp"; readonly hostname: string; readonly port: number };

/** The host of an address that has only a port. */
const LOOPBACK = "127.0.0.1";

/**
 * Parses an address.
 *
 * @param address `unix:PATH`, `tcp:HOST:PORT` or `tcp:PORT`; with `!` in place of each `:`, as Plan 9 writes it, too
 * @param hostname the host of an address that has none
 * @throws {BusError} If the address has another form, or is a Unix socket on Windows.
 *
 * @example
 * ```ts
 * import { parseNinepAddress } from "./address.ts";
 * import assert from "node:assert/strict";
 *
 * assert.deepEqual(parseNinepAddress("unix:/run/ollie"), { transport: "unix", path: "/run/ollie" });
 * assert.deepEqual(parseNinepAddress("tcp:[::1]:5640"), { transport: "tcp", hostname: "::1", port: 5640 });
 * ```
 */
export function parseNinepAddress(address: string, hostname: string = LOOPBACK): NinepAddress {
  const [, path] = /^unix[:!](.+)$/s.exec(address) ?? [];
  if (path !== undefined && globalThis.Deno?.build.os === "windows") {
    const reason = "Deno has no Unix sockets on Windows; write tcp:HOST:PORT";
    throw new BusError("unsupported", `cannot use ${quoteAddress(address)}: ${reason}`);
  }
  if (path !== undefined) return { transport: "unix", path };
  const [, explicitHost, digits] = /^tcp[:!](?:(\[[^\]]+\]|[^:!]*)[:!])?(\d+)$/.exec(address) ?? [];
  const port = Number(digits);
  if (digits === undefined || port > 65_535) {
    throw new BusError("invalid", `${quoteAddress(address)} is not a 9P address; write unix:PATH or tcp:HOST:PORT`);
  }
  return { transport: "tcp", hostname: stripBrackets(explicitHost ?? "") || hostname, port };
}

/** Formats an address, as {@linkcode parseNinepAddress} reads it. */
export function formatNinepAddress(address: NinepAddress): string {
  if (address.transport === "unix") return `unix:${address.path}`;
  return `tcp:${joinHostPort(address.hostname, address.port)}`;
}

/**
 * Connects to a server.
 *
 * @throws {ConnectionLostError} If no server answers.
 * @throws {BusError} If this process may not connect.
 */
export async function connectToServer(address: NinepAddress): Promise<Deno.Conn> {
  try {
    if (address.transport === "unix") return await Deno.connect(address);
    const connection = await Deno.connect(address);
    // Send each request at once, not together with the next.
    connection.setNoDelay();
    return connection;
  } catch (error) {
    const isDenied = error instanceof Deno.errors.PermissionDenied || error instanceof Deno.errors.NotCapable;
    const message = `cannot connect to ${formatNinepAddress(address)}: ${errorReason(error)}`;
    if (isDenied) throw new BusError("forbidden", message, { cause: error });
    throw new ConnectionLostError(message, { cause: error });
  }
}

/**
 * The error for a lost connection, or a server that did not answer, as happens while a server restarts. Where the peer
 * does not speak 9P, or this process may not connect, the error is a plain {@linkcode BusError}.
 */
export class ConnectionLostError extends BusError {
  /** Creates an error with the code `unavailable`. */
  constructor(message: string, options?: ErrorOptions) {
    super("unavailable", message, options);
  }
}
