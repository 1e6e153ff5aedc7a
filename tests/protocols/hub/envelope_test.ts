import assert from "node:assert/strict";
import * as fc from "fast-check";
import { RawEvent } from "../../../lib/core/event/event.ts";
import {
  appendFields,
  decodeEnvelopeContent,
  decodeEnvelopePayload,
  EnvelopeError,
  formatEnvelope,
  isControl,
  parseEnvelope,
} from "../../../lib/protocols/hub/envelope.ts";

const encoder = new TextEncoder();
const bytes = (payload: Uint8Array | string) => typeof payload === "string" ? encoder.encode(payload) : payload;

function event(topic: string, payload: Uint8Array | string): RawEvent {
  return new RawEvent({ id: "7", time: "2026-05-08T12:34:56.123456789Z", topic, payload: bytes(payload) });
}

Deno.test("an envelope has a type, an id and a payload", () => {
  assert.deepEqual(parseEnvelope('{"type":"message.sent","id":"conv-123","payload":{"a":[1]}}').id, "conv-123");
  assert.deepEqual(parseEnvelope(' {"payload":null,"type":"a","more":1}\n'), { type: "a", id: "", payload: null });
  assert(isControl(parseEnvelope('{"type":"__ping","payload":1}')));
  assert(!isControl(parseEnvelope('{"type":"_ping","payload":1}')));
  for (
    const [text, reason] of [
      ["", /not JSON/],
      ["{", /not JSON/],
      ["5", /not an envelope/],
      ["null", /not an envelope/],
      ["[]", /not an envelope/],
      ["{}", /needs a "type"/],
      ['{"type":"","payload":1}', /needs a "type"/],
      ['{"type":["a"],"payload":1}', /needs a "type"/],
      ['{"type":"a","id":5,"payload":1}', /"id" takes a string/],
      ['{"type":"a"}', /needs a "payload"/],
    ] as const
  ) {
    assert.throws(
      () => parseEnvelope(text),
      (error) => error instanceof EnvelopeError && reason.test(error.message),
      text,
    );
  }
  assert.throws(() => decodeEnvelopePayload({ type: "a", id: "", payload: null, payload_base64: "?" }), EnvelopeError);
});

Deno.test("JSON that is nested too deeply for a reader's stack is sent as a string", () => {
  const nested = (depth: number) => "[".repeat(depth) + "]".repeat(depth);
  const quoted = `{"a":"\\"${"[".repeat(2000)}"}`;
  for (const text of [nested(100), quoted]) {
    const sent = formatEnvelope(event("deep", text));
    assert.equal(sent, `{"type":"deep","id":"","payload":${text}}`);
    assert.deepEqual(bytes(decodeEnvelopePayload(parseEnvelope(sent))), bytes(text));
  }
  for (const depth of [101, 501, 4000, 200_000]) {
    const sent = formatEnvelope(event("deep", nested(depth)));
    assert.equal(JSON.parse(sent).payload, nested(depth));
    assert.deepEqual(bytes(decodeEnvelopePayload(parseEnvelope(sent))), bytes(nested(depth)));
  }
  assert.throws(
    () => parseEnvelope(`{"type":"deep","payload":${nested(4000)}}`),
    /not JSON that can be read: .*too complex/,
  );
});

Deno.test("a payload is a JSON value, a string, or base64", () => {
  const envelope = (payload: Uint8Array | string) => formatEnvelope(event("message.sent:conv-1", payload));
  assert.equal(envelope('{"a":1.0}'), '{"type":"message.sent","id":"conv-1","payload":{"a":1.0}}');
  assert.equal(envelope("red"), '{"type":"message.sent","id":"conv-1","payload":"red"}');
  assert.equal(envelope("red\n"), '{"type":"message.sent","id":"conv-1","payload":"red\\n"}');
  // Bytes that could not be restored from their JSON value.
  assert.equal(envelope('"5"'), '{"type":"message.sent","id":"conv-1","payload":"5","payload_base64":"IjUi"}');
  assert.equal(envelope("5\n"), '{"type":"message.sent","id":"conv-1","payload":5,"payload_base64":"NQo="}');
  assert.equal(envelope('"red"'), '{"type":"message.sent","id":"conv-1","payload":"red","payload_base64":"InJlZCI="}');
  assert.equal(
    envelope(Uint8Array.of(0xff)),
    '{"type":"message.sent","id":"conv-1","payload":null,"payload_base64":"/w=="}',
  );
  assert.equal(
    appendFields(envelope("red"), JSON.stringify({ at: '7 "a"', time: "2026-05-08T12:34:56Z" })),
    '{"type":"message.sent","id":"conv-1","payload":"red","at":"7 \\"a\\"","time":"2026-05-08T12:34:56Z"}',
  );
  // The name of a file may have characters that are invalid in a topic.
  assert.equal(formatEnvelope(event("two words:x", "")), '{"type":"two%20words","id":"x","payload":""}');
});

Deno.test("property: an envelope keeps every JSON value, and the digits of every number", async () => {
  await fc.assert(
    fc.property(fc.jsonValue({ stringUnit: "binary" }), (value) => {
      const text = JSON.stringify({ type: "a", id: "", payload: value });
      const { payload, headers } = decodeEnvelopeContent(parseEnvelope(text));
      const received = JSON.parse(formatEnvelope({ topic: "a", payload: bytes(payload), headers }));
      assert.deepEqual(received, { ...JSON.parse(text), ...headers && { headers } });
    }),
    { numRuns: 2000 },
  );
  const exact = '{"a":12345678901234567890,"b":[1.0,-0,1E300]}';
  const payload = decodeEnvelopePayload(parseEnvelope(`{"type":"a","payload":${exact}}`));
  assert.equal(payload, exact);
  assert.equal(formatEnvelope(event("a", payload)), `{"type":"a","id":"","payload":${exact}}`);
});

Deno.test("a payload keeps its text without its white space, and takes no other field with it", () => {
  const read = (members: string) => decodeEnvelopePayload(parseEnvelope(`{"type":"a",${members}}`));
  assert.equal(read('"payload": {"2": "\\u00e9 }",\n "1": [1.0]} ,"more":"x"'), '{"2":"\\u00e9 }","1":[1.0]}');
  assert.equal(read('"payload":[1],"x":{"payload":[2]},"p\\u0061yload":[3]'), "[3]");
});

Deno.test("an envelope keeps a megabyte of numbers without an object for each", () => {
  const payload = `[${Array(250_000).fill("1e5").join(",")}]`;
  // TypeScript's types lack `rawJSON`.
  const json = JSON as { rawJSON?(text: string): unknown };
  const { rawJSON } = json;
  let objects = 0;
  json.rawJSON = (text) => {
    objects++;
    return rawJSON?.(text);
  };
  try {
    const read = decodeEnvelopePayload(parseEnvelope(`{"type":"a","payload":${payload}}`));
    assert.equal(read, payload);
    assert.equal(formatEnvelope(event("a", payload)), `{"type":"a","id":"","payload":${payload}}`);
    assert.equal(objects, 0);
  } finally {
    json.rawJSON = rawJSON;
  }
});

Deno.test("an envelope keeps the digits of a ref, which has 1000 characters at most", () => {
  const { ref } = parseEnvelope('{"type":"a","payload":1,"ref":12345678901234567890}');
  assert.equal(JSON.stringify({ ref }), '{"ref":12345678901234567890}');
  const long = JSON.stringify({ type: "a", payload: 1, ref: "x".repeat(999) });
  assert.throws(() => parseEnvelope(long), /"ref" has more than 1000 characters/);
});

Deno.test("property: an envelope keeps every byte string", async () => {
  const json = fc.json().map(bytes);
  const padded = fc.tuple(fc.constantFrom("", " ", "\n", "\ufeff"), fc.json(), fc.constantFrom("", "\r\n", " "))
    .map((parts) => bytes(parts.join("")));
  const text = fc.string({ unit: "binary" }).map(bytes);
  await fc.assert(
    fc.property(fc.oneof(fc.uint8Array(), json, padded, text), (payload) => {
      const envelope = parseEnvelope(formatEnvelope(event("a", payload)));
      assert.deepEqual(bytes(decodeEnvelopePayload(envelope)), payload);
      const stored = decodeEnvelopeContent(envelope);
      assert.deepEqual([bytes(stored.payload), stored.headers], [payload, undefined]);
    }),
    { numRuns: 5000 },
  );
});
