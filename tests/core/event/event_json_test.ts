import assert from "node:assert/strict";
import * as fc from "fast-check";
import { parseEventLine } from "../../../lib/core/bus/publish/json_line.ts";
import { RawEvent } from "../../../lib/core/event/event.ts";
import { encodeEventJson } from "../../../lib/core/event/json.ts";

const utf8 = new TextEncoder();

function event(payload: string | Uint8Array): RawEvent {
  return new RawEvent({
    id: "1",
    time: "2026-05-08T12:34:56.123456789Z",
    topic: "color",
    payload: typeof payload === "string" ? utf8.encode(payload) : payload,
  });
}

function json(event: RawEvent): string {
  return new TextDecoder().decode(encodeEventJson(event));
}

Deno.test("an event as JSON has its payload as a JSON value or a string, and as base64 if those would change a byte", () => {
  const head = '{"id":"1","time":"2026-05-08T12:34:56.123456789Z","topic":"color",';
  const expected: [payload: string | Uint8Array, members: string][] = [
    ["red\n", '"payload":"red\\n"'],
    ["", '"payload":""'],
    ['{"a": [1, 2]}', '"payload":{"a": [1, 2]}'],
    ['{"a": [1, 2]}\n', '"payload":{"a": [1, 2]},"payload_base64":"eyJhIjogWzEsIDJdfQo="'],
    ['{\n  "a": 1\r\n}', '"payload":{   "a": 1 },"payload_base64":"ewogICJhIjogMQ0KfQ=="'],
    ["12345678901234567890", '"payload":12345678901234567890'],
    ["1.0", '"payload":1.0'],
    ["null", '"payload":null'],
    ["45e6789", '"payload":"45e6789"'],
    ["[1e999]", '"payload":"[1e999]","payload_base64":"WzFlOTk5XQ=="'],
    ["\x1b\x7f\x9b\u061c\u202e\u2066", '"payload":"\\u001b\\u007f\\u009b\\u061c\\u202e\\u2066"'],
    ['{"\x9b": "\\\\"}', '"payload":{"\\u009b": "\\\\"},"payload_base64":"eyLCmyI6ICJcXCJ9"'],
    ['"red"', '"payload":"red","payload_base64":"InJlZCI="'],
    ['"12"', '"payload":"12","payload_base64":"IjEyIg=="'],
    ["\ufeff1", '"payload":1,"payload_base64":"77u/MQ=="'],
    ["\ufeffa", '"payload":"\ufeffa"'],
    ["{", '"payload":"{"'],
    [Uint8Array.of(0xff, 0x00, 0x0a), '"payload":null,"payload_base64":"/wAK"'],
  ];
  for (const [payload, members] of expected) assert.equal(json(event(payload)), `${head}${members}}`);
});

Deno.test("property: an event line keeps the payload's value and bytes, and has no control character", async () => {
  await fc.assert(
    fc.property(
      fc.oneof(
        fc.uint8Array(),
        fc.string({ unit: "binary" }),
        fc.json({ stringUnit: "binary" }),
        fc.tuple(fc.constantFrom(" ", "\n", "\t", ""), fc.json(), fc.constantFrom(" ", "\r\n", "")).map((parts) =>
          parts.join("")
        ),
      ),
      (payload) => {
        const line = json(event(payload));
        assert(!/[^\P{Cc}\t]|[\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/u.test(line));
        const bytes = event(payload).payload;
        const copy = parseEventLine(line).payload;
        assert.deepEqual(typeof copy === "string" ? utf8.encode(copy) : copy, bytes);
        let value: unknown = null;
        try {
          value = new TextDecoder("utf-8", { ignoreBOM: true, fatal: true }).decode(bytes);
          value = JSON.parse(String(value).replace(/^\ufeff/, ""));
        } catch {
          // A payload that is not JSON becomes a string, and one that is not UTF-8 becomes null.
        }
        assert.deepEqual(JSON.parse(line).payload, value);
      },
    ),
  );
});

Deno.test("a large payload that is not UTF-8 becomes base64", () => {
  const payload = new Uint8Array(1_000_000).fill(0xfe);
  const { payload_base64 } = JSON.parse(json(event(payload)));
  assert.equal(payload_base64, btoa("\xfe".repeat(1_000_000)));
});
