/** Payloads with a byte order mark or a charset, and the values that subscribers receive. */
import { Buffer } from "node:buffer";

/** Returns the bytes that are the codes of a text's characters. */
export function toLatin1(text: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(Buffer.from(text, "latin1"));
}

/** Encodes a text as UTF-16, with the low byte first. */
export function toUtf16(text: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(Buffer.from(text, "utf16le"));
}

/** Returns the options that publish an event, or post a body, with a `content-type`. */
export function declareType(type: string | undefined): { headers?: Record<string, string> } {
  return type === undefined ? {} : { headers: { "content-type": type } };
}

const utf8 = new TextEncoder();

/** A `content-type`, the bytes of a payload, and its value. */
export const ENCODED_PAYLOADS: readonly [type: string | undefined, bytes: Uint8Array<ArrayBuffer>, value: unknown][] = [
  [undefined, utf8.encode('\ufeff{"order":7}'), { order: 7 }],
  [undefined, utf8.encode('\ufeff"red"'), "red"],
  [undefined, utf8.encode("\ufeffred"), "\ufeffred"],
  ["application/json", utf8.encode("\ufeff[1]\r\n"), [1]],
  ["text/plain", utf8.encode("\ufeff1"), "\ufeff1"],
  ["text/plain; charset=UTF8", utf8.encode("\ufeffTür"), "\ufeffTür"],
  ["text/plain; charset=ISO-8859-1", toLatin1("Tür offen"), "Tür offen"],
  ["text/plain; charset=ISO-8859-1", toLatin1("Ã¼"), "Ã¼"],
  ['text/csv;header=absent;CHARSET="Windows-1252"', toLatin1("5 \x80"), "5 €"],
  ["text/plain; charset=Shift_JIS", toLatin1("\x93\xfa\x96\x7b"), "日本"],
  ["text/plain; charset=utf-16", toUtf16("\ufeffTür"), "Tür"],
  ["text/plain; charset=utf-16be", toLatin1("\xfe\xff\0T\0\xfc\0r"), "Tür"],
  ["application/json; charset=utf-16", toUtf16('{"a":1}'), { a: 1 }],
  ["application/json; charset=latin1", toLatin1('{"a":"ü"}'), { a: "ü" }],
  ["application/xml; charset=latin1", toLatin1("<a>ü</a>"), "<a>ü</a>"],
  ["application/x-www-form-urlencoded; charset=latin1", toLatin1("a=ü"), "a=ü"],
  // An unknown label counts as none.
  ["application/json; charset=utf8mb4", utf8.encode('["ü"]'), ["ü"]],
  ["text/plain; charset=cp850", toLatin1("T\x81r"), null],
  // Bytes that are not valid in their charset are binary.
  ["text/plain; charset=utf-16", toLatin1("odd"), null],
  ["text/plain; charset=utf-16", toLatin1("\xfe\xff\0T"), null],
];
