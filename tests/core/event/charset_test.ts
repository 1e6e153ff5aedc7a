/** A payload is read in the charset of its `content-type`, and each format restores its bytes. */
import * as fc from "fast-check";
import assert from "node:assert/strict";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { describeJob } from "../../../lib/cli/commands/jobs/format.ts";
import { parseEventLine } from "../../../lib/core/bus/publish/json_line.ts";
import { type EventContent, RawEvent } from "../../../lib/core/event/event.ts";
import { encodeEventJson, PAYLOAD_ENCODINGS } from "../../../lib/core/event/json.ts";
import { formatEventText } from "../../../lib/core/event/text.ts";
import { formatFullPayload } from "../../../lib/dashboard/events/payload.ts";
import { decodeEnvelopeContent, formatEnvelope, parseEnvelope } from "../../../lib/protocols/hub/envelope.ts";
import { declareType, ENCODED_PAYLOADS, toLatin1, toUtf16 } from "./encoded_payloads.ts";

const utf8 = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
const LATIN1 = "text/plain; charset=latin1";

function createEvent(payload: Uint8Array, type?: string): RawEvent {
  return new RawEvent({ id: "1", time: "2026-05-08T12:34:56.123456789Z", topic: "a", payload, ...declareType(type) });
}

Deno.test("a line and an envelope have the value of a payload with a byte order mark or a charset", () => {
  for (const [type, bytes, value] of ENCODED_PAYLOADS) {
    const event = createEvent(bytes, type);
    assert.deepEqual(JSON.parse(decoder.decode(encodeEventJson(event))).payload, value, type);
    assert.deepEqual(JSON.parse(formatEnvelope(event)).payload, value, type);
  }
});

Deno.test("text(), payload_text and the text format decode the charset", () => {
  const event = createEvent(toUtf16("Tür\noffen\n"), "text/plain; charset=utf-16le");
  assert.equal(event.text(), "Tür\noffen\n");
  assert.equal(JSON.parse(decoder.decode(encodeEventJson(event, "text"))).payload_text, "Tür\noffen\n");
  assert.equal(decoder.decode(formatEventText(event)), "a Tür\\noffen");
});

Deno.test("the text format drops a byte order mark only before JSON", () => {
  const format = (text: string) => decoder.decode(formatEventText(createEvent(utf8.encode(text))));
  assert.deepEqual([format("\ufeff[1]"), format("\ufeffred")], ["a [1]", "a \ufeffred"]);
});

Deno.test("the dashboard shows a payload with a byte order mark or a charset", () => {
  const show = (event: RawEvent) => {
    const { kind, value, fullText, size } = formatFullPayload(formatEnvelope(event));
    return [kind, value, fullText, size];
  };
  assert.deepEqual(show(createEvent(utf8.encode("\ufeff[1]"))), ["JSON", [1], "[1]", 6]);
  assert.deepEqual(show(createEvent(toLatin1("Tür"), LATIN1)), ["text", undefined, "Tür", 3]);
});

Deno.test("the description of a job has its payload in the declared charset", async () => {
  await using bus = new MemoryBus();
  await using jobs = await bus.work("group", "a");
  const { id } = await bus.publish("a", toLatin1("Tür"), declareType(LATIN1));
  await jobs.next();
  const job = await bus.groups.job("group", id) ?? assert.fail("no job");
  assert.match(describeJob({ group: "group", job, payload: await bus.groups.payload("group", id) }), /Tür/);
});

Deno.test("property: any bytes with any charset survive an export and its import, and an envelope", async () => {
  const text = fc.oneof(fc.string({ unit: "binary" }), fc.string(), fc.json({ stringUnit: "binary" }), fc.json());
  const marked = fc.tuple(fc.constantFrom("", "\ufeff", "\ufeff\ufeff"), text).map((parts) => parts.join(""));
  const encoder = fc.constantFrom((text: string): Uint8Array => utf8.encode(text), toLatin1, toUtf16);
  const payloads = fc.oneof(fc.uint8Array(), fc.tuple(encoder, marked).map(([encode, text]) => encode(text)));
  const types = fc.tuple(
    fc.constantFrom("text/plain", "application/json", "application/xml"),
    fc.constantFrom("utf-8", "UTF8", "latin1", '"windows-1252"', "UTF-16", "utf-16be", "sjis", "iso-2022-jp", "x", ""),
  ).map(([type, label]) => `${type};charset=${label}`);
  await using bus = new MemoryBus();
  await using events = bus.subscribe("a");
  const store = async ({ payload, headers }: EventContent) => {
    await bus.publish("a", payload, { headers });
    const stored = (await events.next()).value ?? assert.fail("no event");
    return [stored.payload, stored.headers];
  };
  await fc.assert(
    fc.asyncProperty(payloads, fc.option(types, { nil: undefined }), async (payload, type) => {
      const event = createEvent(payload, type);
      const expected = [payload, event.headers];
      for (const encoding of PAYLOAD_ENCODINGS) {
        assert.deepEqual(await store(parseEventLine(decoder.decode(encodeEventJson(event, encoding)))), expected);
      }
      assert.deepEqual(await store(decodeEnvelopeContent(parseEnvelope(formatEnvelope(event)))), expected);
    }),
    { seed: 1252, numRuns: 1000 },
  );
});
