/**
 * The identity of a bus, the same at every address by which the bus is reached. An event that a link has copied carries
 * the identities of the buses that it has been on, so no link copies it back to one of them.
 *
 * @module
 */
import { encodeHex } from "../../platform/encoding/bytes.ts";

/** Maximum number of buses that an event may have been on. More can only be a mistake. */
export const MAX_HOPS = 64;

/** Length of an identity in bytes. Random collisions are negligible. */
const IDENTITY_BYTES = 16;

const IDENTITY_PATTERN = /^[0-9a-f]{32}$/;

/** Returns an identity that no other bus has: 32 hexadecimal digits. */
export function generateIdentity(): string {
  return encodeHex(crypto.getRandomValues(new Uint8Array(IDENTITY_BYTES)));
}

/**
 * Returns the identity of a bus that has a name of its own. Every process derives the same one.
 *
 * @param name a name that no other bus has
 */
export async function deriveIdentity(name: string): Promise<string> {
  const hash = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(name));
  return encodeHex(new Uint8Array(hash, 0, IDENTITY_BYTES));
}

/** Whether a value is an identity. */
export function isIdentity(value: unknown): value is string {
  return typeof value === "string" && IDENTITY_PATTERN.test(value);
}

/** Whether a value is a list of buses that an event can have been on. */
export function isVia(value: unknown): value is readonly string[] {
  return Array.isArray(value) && value.length > 0 && value.length <= MAX_HOPS && value.every(isIdentity);
}

/**
 * Reads a list of buses that an event has been on, as text.
 *
 * @param text identities with a space between them, or any other text from another program
 * @returns `undefined` if it is not such a list
 */
export function parseVia(text: string): readonly string[] | undefined {
  // Splitting a text of a hundred megabytes would take the memory of the process.
  const via = text.length < MAX_HOPS * (2 * IDENTITY_BYTES + 1) ? text.split(" ") : undefined;
  return isVia(via) ? via : undefined;
}
