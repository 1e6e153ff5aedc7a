/**
 * Reads the headers of a message in NATS' format. The NATS client would do this, too. But it looks for each name among
 * all names before it: a message of 1 MB can have 100,000 headers, which would take the client ten minutes.
 *
 * @module
 */
import { type Msg, MsgImpl, type StoredMsg } from "./library.ts";

/** A header. A message can have several with the same name. */
export type HeaderLine = readonly [name: string, value: string];

const utf8 = new TextDecoder();

/**
 * Returns the headers of a message from a subscription.
 *
 * @param message the message, as the client creates it
 */
export function headersOf(message: Msg): HeaderLine[] {
  // Number of bytes of the headers; negative if there are none.
  const length = message instanceof MsgImpl ? message._msg.hdr : 0;
  return length > 0 && message instanceof MsgImpl ? parseHeaders(message._rdata.subarray(0, length)) : [];
}

/**
 * Returns the headers of a message that a stream was asked for.
 *
 * @param message the message, as the client creates it
 */
export function headersOfStored(message: StoredMsg): HeaderLine[] {
  // The client's type lacks the server's answer, which has the headers in base64.
  const { smr } = message as StoredMsg & { readonly smr: { readonly message: { readonly hdrs?: string } } };
  return parseHeaders(Uint8Array.fromBase64(smr.message.hdrs ?? ""));
}

/**
 * Parses headers.
 *
 * @param bytes the first line, with the version, and a line for each header
 */
export function parseHeaders(bytes: Uint8Array): HeaderLine[] {
  const headers: HeaderLine[] = [];
  for (const line of utf8.decode(bytes).split("\r\n").slice(1)) {
    const end = line.indexOf(":");
    if (end > 0) headers.push([line.slice(0, end), line.slice(end + 1).trim()]);
  }
  return headers;
}
