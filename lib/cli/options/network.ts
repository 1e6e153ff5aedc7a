/**
 * Parses the options with addresses: where a server listens, and which web pages may use it.
 *
 * @module
 */
import { toErrorCode } from "../../platform/errors/bus_error.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { type NinepAddress, parseNinepAddress } from "../../protocols/ninep/address.ts";
import { UsageError } from "../errors.ts";

/** A host and a port. An IPv6 address has no brackets. */
export type TcpAddress = Extract<NinepAddress, { transport: "tcp" }>;

/**
 * Parses an address to listen at.
 *
 * @param option the option, such as `--listen`, for the error
 * @param text `PORT`, `:PORT` or `HOST:PORT`, each also after `tcp:`; or `unix:PATH`
 * @param hostname the host if the text has none; by default, 127.0.0.1
 * @throws {UsageError} If the text has another form.
 */
export function parseListen(option: string, text: string, hostname?: string): NinepAddress {
  try {
    return parseNinepAddress(/^(tcp|unix)[:!]/.test(text) ? text : `tcp:${text}`, hostname);
  } catch (error) {
    if (toErrorCode(error) === "unsupported") throw new UsageError(errorMessage(error));
    throw new UsageError(
      `${option} takes HOST:PORT or PORT (65535 at most), such as 8080, 0.0.0.0:8080 (every address) or [::1]:8080, ` +
        `not ${JSON.stringify(text)}; 9P also takes unix:PATH`,
    );
  }
}

/**
 * Parses an address as {@linkcode parseListen} does, for another protocol than 9P.
 *
 * @throws {UsageError} If the text is not an address, or is `unix:PATH`. Clients of Ollie speak 9P to such an address.
 */
export function parseListenPort(option: string, text: string, hostname?: string): TcpAddress {
  const address = parseListen(option, text, hostname);
  if (address.transport === "tcp") return address;
  throw new UsageError(
    `cannot use ${option} ${text}: only 9P is served at a Unix socket; ` +
      `name a port (without a host, only this machine can reach it), or use ollie hub --9p ${text}`,
  );
}

/** An option with the permissions of a server's Unix sockets, without its help. */
export const MODE_OPTION = { value: "MODE", suggestions: ["600", "660", "666"] } as const;

/**
 * Parses the permissions of a server's Unix sockets.
 *
 * @param text an octal mode such as `660`; `undefined` if the option is absent
 * @param listening the option with the addresses, for the error, and those addresses
 * @throws {UsageError} If the text is not three octal digits, or no address is that of a Unix socket.
 */
export function parseMode(
  option: string,
  text: string | undefined,
  listening: { readonly option: string; readonly addresses: readonly NinepAddress[] },
): number | undefined {
  if (text === undefined) return undefined;
  if (!listening.addresses.some(({ transport }) => transport === "unix")) {
    throw new UsageError(`${option} needs ${listening.option} unix:PATH: only a Unix socket has permissions`);
  }
  if (/^0?[0-7]{3}$/.test(text)) return parseInt(text, 8);
  throw new UsageError(`${option} takes three octal digits such as 600 or 660, not ${JSON.stringify(text)}`);
}

/**
 * Parses the value of `--allow-origin`.
 *
 * @param text an origin such as `https://example.com`
 * @throws {UsageError} If the text is not an origin.
 */
export function parseOrigin(text: string): string {
  const origin = URL.canParse(text) ? new URL(text).origin : undefined;
  if (origin === undefined || origin === "null" || origin !== text.replace(/\/$/, "")) {
    throw new UsageError(`--allow-origin takes an origin such as https://example.com, not ${JSON.stringify(text)}`);
  }
  return origin;
}

/**
 * Parses the address of a 9P server, for a client.
 *
 * @throws {UsageError} If the text is not such an address.
 */
export function parseServerAddress(text: string): NinepAddress {
  try {
    return parseNinepAddress(text);
  } catch (error) {
    throw new UsageError(errorMessage(error));
  }
}
