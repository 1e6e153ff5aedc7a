import assert from "node:assert/strict";
import * as fc from "fast-check";
import { concatBytes } from "../../../lib/platform/encoding/bytes.ts";
import { createChunkEscaper, toPrintable, toPrintableBytes } from "../../../lib/platform/encoding/printable.ts";

const utf8 = new TextEncoder();
const text = (bytes: Uint8Array) => new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);

/** The characters that control a terminal, except tab and newline. */
const OBEYED = /[^\t\n\P{Cc}]|[\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/u;

Deno.test("printable escapes the characters that control a terminal, and no others", () => {
  assert.equal(
    toPrintable("\x1b]0;title\x07\x1b[2J\r\x7f\x9b31m\u202eabc\u2066"),
    [
      "\\x1b]0;title\\x07\\x1b[2J\\x0d\\x7f\\x9b31m\\u202eabc\\u2066",
    ].join(""),
  );
  const kept = "tab\tand newline\n, é 日本 👩‍👩‍👧 \\x1b \ufeff";
  assert.equal(toPrintable(kept), kept);
});

Deno.test("property: printable bytes have no control characters, also if they arrive in pieces", async () => {
  const bytes = fc.oneof(fc.uint8Array(), fc.string({ unit: "binary" }).map((string) => utf8.encode(string)));
  await fc.assert(fc.property(bytes, fc.nat(), (bytes, at) => {
    assert(!OBEYED.test(text(toPrintableBytes(bytes))));
    const show = createChunkEscaper();
    const pieces = [bytes.subarray(0, at % (bytes.length + 1)), bytes.subarray(at % (bytes.length + 1))].map(show);
    const shown = text(concatBytes(pieces));
    assert(!OBEYED.test(shown));
    // The bytes may end within a character.
    assert(text(toPrintableBytes(bytes)).startsWith(shown));
  }));
});

Deno.test("a character that is split between events is not joined", () => {
  const [first, second] = [Uint8Array.of(0xe2, 0x80), Uint8Array.of(0xae)];
  assert.equal(text(concatBytes([toPrintableBytes(first), toPrintableBytes(second)])), "\ufffd\ufffd");
});
