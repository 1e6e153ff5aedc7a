/**
 * Parses the options with addresses: where a server listens, and which web pages may use it.
 *
 * @module
 */
import { UsageError } from "../errors.ts";
import { type NinepAddress, parseNinepAddress } from "../../ninep/address.ts";
import { messageOf } from "../../internal/errors.ts";
import { withoutBrackets } from "../../internal/network/address.ts";

/**
 * Parses the value of an option.
 *
 * @param option the option, such as `--listen`, for the error
 * @param text `HOST:PORT` or `PORT`
 * @returns the port, and the host if there is one; an IPv6 address has no brackets
 * @throws {UsageError} If it is neither.
 */
export function parseListen(option: string, text: string): { readonly hostname?: string; readonly port: number } {
  const [, hostname, digits] = /^(?:(\[[^\]]+\]|[^:]+):)?(\d+)$/.exec(text) ?? [];
  const port = Number(digits);
  if (digits === undefined || port > 65_535) {
    throw new UsageError(
      `${option} takes HOST:PORT or PORT (65535 at most), such as 8080, 0.0.0.0:8080 (every address) or [::1]:8080, ` +
        `not ${JSON.stringify(text)}`,
    );
  }
  return { hostname: hostname && withoutBrackets(hostname), port };
}

/**
 * Parses the value of `--allow-origin`.
 *
 * @param text such as `https://example.com`
 * @throws {UsageError} If it is not an origin.
 */
export function parseOrigin(text: string): string {
  const origin = URL.canParse(text) ? new URL(text).origin : undefined;
  if (origin === undefined || origin === "null" || origin !== text.replace(/\/$/, "")) {
    throw new UsageError(`--allow-origin takes an origin such as https://example.com, not ${JSON.stringify(text)}`);
  }
  return origin;
}

/**
 * Parses an address.
 *
 * @param text the argument
 * @param who the start of the error, such as the option with the address
 * @throws {UsageError} If it is not such an address.
 */
export function parseServerAddress(text: string, who = ""): NinepAddress {
  try {
    return parseNinepAddress(text);
  } catch (error) {
    throw new UsageError(`${who}${messageOf(error)}`);
  }
}
