/** The `content-type` of an event decides the JSON value of its payload, and each format restores the bytes. */
import assert from "node:assert/strict";
import { formatJobJson } from "../../../lib/cli/commands/jobs/format.ts";
import { parseEventLine } from "../../../lib/core/bus/publish/json_line.ts";
import { encodeEventJson, PAYLOAD_ENCODINGS } from "../../../lib/core/event/json.ts";
import { toPayloadBytes } from "../../../lib/core/event/payload.ts";
import { decodeEnvelopePayload, formatEnvelope, parseEnvelope } from "../../../lib/protocols/hub/envelope.ts";
import { createPubSub } from "../../../lib/spoke/pubsub/pubsub.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { MemoryBus, wrapBus } from "../../../lib/backends/mod.ts";
import { ServedDirectory } from "../../servers/hub/served_directory.ts";

const CASES: readonly [type: string | undefined, payload: string | Uint8Array, value: unknown][] = [
  [undefined, "1.10", 1.1],
  [undefined, '"42"', "42"],
  [undefined, "red", "red"],
  [undefined, "45e6789", "45e6789"],
  [undefined, "-45e6789\n", "-45e6789\n"],
  [undefined, "\ufeff45e6789", "\ufeff45e6789"],
  [undefined, "[".repeat(600) + "]".repeat(600), "[".repeat(600) + "]".repeat(600)],
  [undefined, '["a\u2028b"]', ["a\u2028b"]],
  ["text/plain", "1.10", "1.10"],
  ["text/plain", "null", "null"],
  ["text/plain", '"red"', '"red"'],
  ["text/plain", "[".repeat(2000), "[".repeat(2000)],
  ["text/csv; charset=utf-8", "12345678901234567890\n", "12345678901234567890\n"],
  ["application/x-ndjson", "{}\n", "{}\n"],
  ["application/json", "42", 42],
  ["application/json", '"red"', "red"],
  ["application/json", "{malformed", "{malformed"],
  ["application/json", "", ""],
  ["application/json", "45e6789", "45e6789"],
  ["Application/LD+JSON; charset=utf-8", '{"n": 1}\n', { n: 1 }],
  ["image/png", Uint8Array.of(255, 0), null],
];

function declareType(type: string | undefined) {
  return type === undefined ? {} : { headers: { "content-type": type } };
}

Deno.test("lines and envelopes have the declared type of a payload, and restore its bytes", async () => {
  await using bus = new MemoryBus();
  await using events = bus.subscribe("a");
  for (const [type, payload, value] of CASES) {
    await bus.publish("a", payload, declareType(type));
    const event = (await events.next()).value ?? assert.fail("no event");
    const envelope = formatEnvelope(event);
    assert.deepEqual(JSON.parse(envelope).payload, value);
    assert.deepEqual(toPayloadBytes("a", decodeEnvelopePayload(parseEnvelope(envelope))), event.payload, envelope);
    for (const encoding of PAYLOAD_ENCODINGS) {
      const line = new TextDecoder().decode(encodeEventJson(event, encoding));
      assert.deepEqual(JSON.parse(line).payload, encoding === "auto" ? value : undefined);
      assert.deepEqual(toPayloadBytes("a", parseEventLine(line).payload), event.payload, line);
    }
  }
});

Deno.test("a Spoke and a PubSub over a bus return the declared type of a payload", async () => {
  await using served = await ServedDirectory.start();
  await using spoke = new Spoke(served.url);
  for (const [type, payload] of CASES) await served.bus.publish("a", payload, declareType(type));
  for (const source of [spoke, wrapBus(served.bus)]) {
    const values = createPubSub(source).subscribe("a", { from: "start" });
    for (const [, , value] of CASES) assert.deepEqual((await values.next()).value, value);
    await values.return();
  }
});

Deno.test("a Spoke stores a string as its text when it declares a type", async () => {
  await using served = await ServedDirectory.start();
  await using spoke = new Spoke(served.url);
  await spoke.publish({ type: "a", id: "" }, "1.10", declareType("text/plain"));
  await spoke.publish({ type: "a", id: "" }, '"red"', declareType("application/json"));
  const events = served.bus.subscribe("a", { from: "start", until: "now" });
  assert.deepEqual(await Array.fromAsync(events, (event) => event.text()), ["1.10", '"red"']);
});

Deno.test("streams and jobs over HTTP have the declared type, or the encoding that the client asks for", async () => {
  await using served = await ServedDirectory.start();
  const request = async (path: string, init?: RequestInit) => await (await fetch(served.url + path, init)).text();
  const { id } = JSON.parse(await request("/pub/a", { method: "POST", body: "1.10", ...declareType("text/plain") }));
  const members = { auto: '"payload":"1.10"', text: '"payload_text":"1.10"', base64: '"payload_base64":"MS4xMA=="' };
  for (const [encoding, member] of Object.entries(members)) {
    const responses = [
      await request(`/sub/a?replay=all&limit=1&payload=${encoding}`),
      await request(`/sub/a?replay=all&limit=1&format=ndjson&payload=${encoding}`),
      await request(`/work/${encoding}?from=start&format=ndjson&payload=${encoding}`, { method: "POST" }),
    ];
    for (const text of responses) assert.deepEqual(text.match(/"payload[^,]*/g), [member]);
  }
  const job = JSON.parse(await request(`/work/auto/job?id=${encodeURIComponent(id)}`));
  const line = formatJobJson({ group: "auto", job, payload: await served.bus.groups.payload("auto", id) });
  assert.equal(JSON.parse(new TextDecoder().decode(line)).payload, "1.10");
});
