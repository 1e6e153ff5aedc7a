/** Ollie finds out whether a payload is text or JSON without an exception, which costs more than the whole event. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import * as fc from "fast-check";
import { readText } from "../../../lib/core/event/charset.ts";
import { looksLikeJson, readPayload } from "../../../lib/core/event/event.ts";
import { decodeValue } from "../../../lib/core/typed/values.ts";
import { tryOrUndefined } from "../../../lib/platform/runtime/errors.ts";
import { formatEnvelope } from "../../../lib/protocols/hub/envelope.ts";

const TEXTS = [
  ...["", " x", "\n", "news", "failed", "test", "true story", "nullable", "-v", "- item", "12 monkeys", "1.2.3", "007"],
  ...["2026-01-01 x", "10.0.0.1", "12:00", "{name}", "{{name}}", "{'a': 1}", '{"a":1} and more', '"quoted" word'],
  ...['"a" or "b"', '"', "[info] started", "[info]", "[[page]]", "[1/3] done [ok]", "[1] see [2]", "[2026-01-01] [x]"],
];

function encodeAndDecode(payload: Uint8Array): unknown {
  formatEnvelope({ topic: "a", payload });
  return decodeValue({ payload });
}

Deno.test("an ordinary text is encoded and decoded without an exception", () => {
  const parse = mock.method(JSON, "parse");
  try {
    for (const text of TEXTS) {
      assert.equal(encodeAndDecode(new TextEncoder().encode(text)), text);
      assert(!looksLikeJson(text), text);
    }
  } finally {
    parse.mock.restore();
  }
  assert.deepEqual(parse.mock.calls.filter(({ error }) => error).map((call) => call.arguments[0]), []);
});

Deno.test("a short binary payload is encoded and decoded without an exception", () => {
  const decode = mock.method(TextDecoder.prototype, "decode");
  try {
    assert.equal(encodeAndDecode(Uint8Array.of(0x89, 0x50, 0xef, 0xbf, 0xff)), null);
  } finally {
    decode.mock.restore();
  }
  assert.equal(decode.mock.calls.filter(({ error }) => error).length, 0);
});

Deno.test("property: a text is read as JSON exactly if JSON.parse takes it, after a byte order mark", async () => {
  const space = fc.constantFrom("", "", " ", "\n\t\r", "\u00a0", "\ufeff");
  const token = fc.constantFrom(...'[[[]]]{}"",:-+.01eE\\ \n', "true", "false", "null", '"a"', '"\\""', "-1.5E+3");
  const json = fc.tuple(fc.jsonValue(), fc.nat(1)).map(([value, indent]) => JSON.stringify(value, null, indent));
  const body = fc.oneof(json, fc.string({ unit: token, maxLength: 6 }));
  const texts = fc.tuple(space, body, space, fc.nat(2))
    .map(([before, text, after, depth]) => "[".repeat(depth) + before + text + after + "]".repeat(depth));
  await fc.assert(
    fc.property(texts, (text) => {
      const source = text.replace(/^\ufeff/, "");
      const json = tryOrUndefined(() => ({ value: JSON.parse(source) }));
      fc.pre(![Infinity, -Infinity].includes(json?.value));
      assert.deepEqual(readPayload(text)?.json, json);
    }),
    { numRuns: 2000 },
  );
});

Deno.test("property: a payload is text exactly if it is UTF-8, also with U+FFFD", async () => {
  const strict = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
  const part = fc.constantFrom([0x61], [0xef], [0xbf], [0xbd], [0xff], [0xc3, 0xa9], [0xef, 0xbf, 0xbd]);
  await fc.assert(
    fc.property(fc.array(part, { maxLength: 5 }), (parts) => {
      const payload = Uint8Array.from(parts.flat());
      assert.equal(readText(payload), tryOrUndefined(() => strict.decode(payload)));
    }),
  );
});
