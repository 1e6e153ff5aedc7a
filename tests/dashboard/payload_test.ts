import assert from "node:assert/strict";
import { formatFullPayload, formatPayloadPreview } from "../../lib/dashboard/events/payload.ts";
import { formatEnvelope } from "../../lib/protocols/hub/envelope.ts";

const utf8 = new TextEncoder();

function envelope(payload: string | Uint8Array): string {
  const bytes = typeof payload === "string" ? utf8.encode(payload) : payload;
  return formatEnvelope({ topic: "color", payload: bytes });
}

Deno.test("formatPayloadPreview shows a payload on one line, as it is on the bus", () => {
  const lines = {
    "red": "red",
    '"red"': '"red"',
    "17": "17",
    " 1.0 ": "1.0",
    '{"a":[1,{"b":null}]}': '{ "a": [ 1, { "b": null } ] }',
    '{"a":12345678901234567890}': '{ "a": 12345678901234567890 }',
    "one\ntwo\r\nthree\n": "one↵two↵three",
    "a\tb\u0007c": "a b c",
    "": "",
  };
  for (const [payload, line] of Object.entries(lines)) {
    assert.equal(formatPayloadPreview(envelope(payload)), line, payload);
  }
  assert.equal(formatPayloadPreview(envelope(new Uint8Array([0, 255]))), "binary, 2 bytes");
  assert.equal(formatPayloadPreview(envelope("x".repeat(10_000))).length, 301);
});

Deno.test("formatFullPayload reads JSON, with its numbers as they were, and leaves other text as it is", () => {
  const text = '{"a":1.0,"b":12345678901234567890}';
  const { value, fullText, kind, size } = formatFullPayload(envelope(text));
  assert.deepEqual([JSON.stringify(value), fullText, kind, size], [text, text, "JSON", 34]);
  const other = { value: undefined, displayText: "å\n", fullText: "å\n", kind: "text", size: 3 };
  assert.deepEqual(formatFullPayload(envelope("å\n")), other);
  const { displayText: cut, fullText: long } = formatFullPayload(envelope("x".repeat(200_000)));
  assert.match(cut, /x\n… cut here: 100000 more characters$/);
  assert.equal(long.length, 200_000);
});

Deno.test("deeply nested JSON is shown as it is", () => {
  for (const depth of [400, 600, 100_000]) {
    const payload = `${"[".repeat(depth)}${Array(100_000).fill(1)}${"]".repeat(depth)}`;
    assert.equal(formatPayloadPreview(envelope(payload)), `${"[".repeat(300)}…`);
    assert.equal(formatFullPayload(envelope(payload)).fullText, payload);
  }
});

Deno.test("formatFullPayload shows bytes that are not text as a dump", () => {
  const { displayText, kind, size } = formatFullPayload(envelope(new Uint8Array([0, 255, 0x6f, 0x6b])));
  assert.deepEqual([kind, size], ["binary", 4]);
  assert.match(displayText, /^00000000 {2}00 ff 6f 6b {2,}\.\.ok$/);
});
