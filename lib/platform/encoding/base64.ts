/**
 * Base64 for modules that also run in browsers. The others call the methods of `Uint8Array`.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";

/** The native base64 methods, which are ten times as fast as `btoa` and `atob`. Older browsers lack them. */
const native: { toBase64?(this: Uint8Array): string } = Uint8Array.prototype as object;
const { fromBase64: nativeFromBase64 }: { fromBase64?(text: string): Uint8Array<ArrayBuffer> } = Uint8Array as object;

/**
 * Encodes bytes in base64.
 *
 * @returns the text, with padding
 */
export function encodeBase64(bytes: Uint8Array): string {
  if (native.toBase64 !== undefined) return native.toBase64.call(bytes);
  let characters = "";
  // An engine limits the arguments of one call.
  for (let offset = 0; offset < bytes.length; offset += 8192) {
    characters += String.fromCharCode(...bytes.subarray(offset, offset + 8192));
  }
  return btoa(characters);
}

/**
 * Decodes base64.
 *
 * @param text base64, with or without padding
 * @throws {Error} If the text is not base64.
 */
export function decodeBase64(text: string): Uint8Array<ArrayBuffer> {
  if (nativeFromBase64 !== undefined) return nativeFromBase64.call(Uint8Array, text);
  const characters = atob(text);
  const bytes = new Uint8Array(characters.length);
  for (let i = 0; i < characters.length; i++) bytes[i] = characters.charCodeAt(i);
  return bytes;
}

/** Decodes a field of a JSON object. Returns `undefined` if it is not a text in base64. */
export function parseBase64(field: unknown): Uint8Array<ArrayBuffer> | undefined {
  return typeof field === "string" ? tryOrUndefined(() => decodeBase64(field)) : undefined;
}
