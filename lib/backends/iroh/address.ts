/**
 * The address of a hub over Iroh: `iroh://SECRET@ENDPOINT`, or `iroh://SECRET:TOKEN@ENDPOINT` for a hub with tokens.
 *
 * ENDPOINT is a ticket of Iroh itself. It has the public key of the hub, and where to find it. SECRET proves to the hub
 * that the client was given the address: the public key is not confidential.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";

/** The parts of an address. */
export interface IrohAddress {
  /** The hub, for errors: the beginning of the address, without the secret. */
  readonly name: string;
  /** The ticket of Iroh. */
  readonly endpoint: string;
  /** The secret of the hub's address: {@linkcode SECRET_LENGTH} hexadecimal digits. */
  readonly secret: string;
  /** Token for the hub, if there is one. */
  readonly token: string | undefined;
}

/** Number of characters of a secret, which a client sends first. */
export const SECRET_LENGTH = 32;

const ADDRESS_PATTERN = /^iroh:\/\/([\da-f]{32})(?::([\w!#$%&'*+.^`|~-]+))?@(endpoint[a-z2-7]+)\/?$/;

/** Characters of the endpoint that errors show. */
const ENDPOINT_PREVIEW_LENGTH = 20;

/**
 * Parses an `iroh://` address, as `ollie hub --iroh` prints it.
 *
 * @throws {BusError} If the text is not such an address.
 */
export function parseIrohAddress(address: string): IrohAddress {
  const [matched, secret, token, endpoint] = ADDRESS_PATTERN.exec(address) ?? [];
  if (matched === undefined) {
    throw new BusError(
      "invalid",
      "this is not the address of a hub over Iroh; copy the whole line that ollie hub --iroh prints; " +
        "if the hub has tokens, write :TOKEN before the @",
    );
  }
  return { name: `iroh://${endpoint.slice(0, ENDPOINT_PREVIEW_LENGTH)}...`, endpoint, secret, token };
}

/**
 * Derives the secret of a hub's addresses from its key, so that addresses stay valid for as long as the key does.
 *
 * @param key the secret key of the hub, 32 bytes
 */
export async function deriveSecret(key: Uint8Array): Promise<string> {
  const text = new TextEncoder().encode("ollie iroh address\n");
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", new Uint8Array([...text, ...key])));
  return digest.toHex().slice(0, SECRET_LENGTH);
}
