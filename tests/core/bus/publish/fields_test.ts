/** The fields of an event mean the same on each interface that takes them. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { NinepClient } from "../../../../lib/backends/ninep/client.ts";
import { EventLineError, parseEventLine } from "../../../../lib/core/bus/publish/json_line.ts";
import { TEXT_MARK } from "../../../../lib/core/event/event.ts";
import { decodeEnvelopeContent, EnvelopeError, parseEnvelope } from "../../../../lib/protocols/hub/envelope.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { ServedDirectory } from "../../../servers/hub/served_directory.ts";
import { serve } from "../../../servers/ninep/transcript.ts";
import { parsePort } from "../../../support/all_servers.ts";
import { callOllie } from "../../../support/shared_process.ts";

type Fields = Record<string, unknown>;

/** Publishes fields on a topic, and returns the refusal, if any. */
type Publish = (topic: string, fields: Fields) => Promise<string | undefined>;

/** Serves one directory on each interface. */
async function startInterfaces() {
  const stack = new AsyncDisposableStack();
  const served = stack.use(await ServedDirectory.start());
  const ninep = stack.use(await NinepClient.connect(`unix:${stack.use(serve(served.bus)).path}`));
  const toLine = (topic: string, fields: Fields) => `${JSON.stringify({ topic, payload: 1, ...fields })}\n`;
  const publishers = {
    async "pub --json"(topic, fields) {
      const { code, stderr } = await callOllie(["pub", "--json", served.path], { stdin: toLine(topic, fields) });
      return code === 0 ? undefined : stderr.replace(/; nothing was published\n$/, "");
    },
    async "pub.json"(topic, fields) {
      await using file = await ninep.open("pub.json", "write");
      return await file.write(new TextEncoder().encode(toLine(topic, fields))).then(() => {}, (error) => error.message);
    },
    async batch(topic, fields) {
      const headers = { "content-type": "application/x-ndjson" };
      const response = await fetch(`${served.url}/pub`, { method: "POST", headers, body: toLine(topic, fields) });
      return (await response.json()).error;
    },
    async envelope(topic, fields) {
      using socket = await RawWebSocket.connect(parsePort(served.url));
      await socket.say({ type: topic, payload: 1, ...fields, ref: 1 });
      return (await socket.hear()).payload.reason;
    },
    async query(topic, fields) {
      const query = new URLSearchParams(fields as Record<string, string>);
      const response = await fetch(`${served.url}/pub/${topic}?${query}`, { method: "POST", body: Uint8Array.of(49) });
      const text = await response.text();
      return response.ok ? undefined : text.trimEnd();
    },
  } satisfies Record<string, Publish>;

  let count = 0;
  /** Returns what the bus has stored for the fields, or the refusal without the interface's punctuation. */
  async function observe(publish: Publish, fields: Fields) {
    const topic = `t${++count}`;
    const refusal = await publish(topic, fields);
    const events = await Array.fromAsync(served.bus.subscribe(topic, { from: "start", until: "now" }));
    const schedules = (await served.bus.later.list()).filter((schedule) => schedule.topic === topic);
    return {
      refusal: refusal?.replace(/^(ollie pub: line 1|cannot read the line|refused event): /, "")
        .replace(/^"?([\w-]+)["=]? /, "$1 ").replace(`"${topic}"`, "TOPIC"),
      events: events.map((event) => ({ text: event.text(), headers: event.headers, isOld: event.time < "2021" })),
      schedules: schedules.map(({ time, cron, timeZone }) => ({ time, cron, timeZone })),
    };
  }
  return Object.assign(stack, { served, publishers, observe });
}

const published = (headers?: Record<string, string>, text = "1") => ({
  refusal: undefined,
  events: [{ text, headers, isOld: false }],
  schedules: [],
});

Deno.test("each interface applies both spellings of a time to live, a priority and retain", async () => {
  await using scene = await startInterfaces();
  for (const [name, publish] of Object.entries(scene.publishers)) {
    for (
      const [fields, headers] of [
        [{ ttl: "1h" }, { "ttl-ms": "3600000" }],
        [{ ttl_ms: 3_600_000 }, { "ttl-ms": "3600000" }],
        [{ priority: 5 }, { "job-priority": "5" }],
        [{ retain: true }, { retain: "true" }],
        [{ retain: false }, undefined],
      ] as const
    ) {
      assert.deepEqual(await scene.observe(publish, fields), published(headers), `${name}: ${JSON.stringify(fields)}`);
    }
  }
});

Deno.test("each interface refuses a near miss with the right name, and stores nothing", async () => {
  await using scene = await startInterfaces();
  const misses = {
    delay: "due",
    delayMs: "due",
    Due: "due",
    at: "due",
    ttlMs: "ttl",
    timeZone: "tz",
    retained: "retain",
    keyFor: "key_for",
    keyForMs: "key_for",
    "key-for": "key_for",
  };
  for (const [name, publish] of Object.entries(scene.publishers)) {
    for (const [written, meant] of Object.entries(misses)) {
      const { refusal, ...stored } = await scene.observe(publish, { [written]: "1h" });
      assert.match(refusal ?? "", new RegExp(`^${written} is unknown; write ${meant}, which takes `), name);
      assert.deepEqual(stored, { events: [], schedules: [] });
    }
    const { refusal } = await scene.observe(publish, { idempotency_key: "a" });
    assert.match(refusal ?? "", name === "query" ? /send the header Idempotency-Key$/ : /write key, which takes /);
  }
});

Deno.test("each interface says why a due time does not exist", async () => {
  await using scene = await startInterfaces();
  for (const [name, publish] of Object.entries(scene.publishers)) {
    const { refusal } = await scene.observe(publish, { due: "2099-03-29 02:30[Europe/Berlin]" });
    assert.match(refusal ?? "", /: the clocks of Europe\/Berlin skip that time; /, name);
  }
});

Deno.test("each interface for JSON takes the fields of a job, an exact text, and headers in any case", async () => {
  await using scene = await startInterfaces();
  const { query: _, ...publishers } = scene.publishers;
  const job = { group: "g", state: "dead", failures: 6, worker: "w", since: "2020", reason: "r", attempts: [] };
  for (const [name, publish] of Object.entries(publishers)) {
    assert.deepEqual(await scene.observe(publish, job), published(), name);
    const others = { expires_in_ms: 5, duet: 1, priority_label: "high", zone: "a" };
    assert.deepEqual(await scene.observe(publish, others), published(), name);
    assert.deepEqual(await scene.observe(publish, { payload_text: "1.10" }), published(undefined, "1.10"), name);
    assert.deepEqual(await scene.observe(publish, { headers: { Lang: "en" } }), published({ lang: "en" }), name);
    assert.equal((await scene.observe(publish, { time: "2020-01-01T00:00Z" })).events[0].isOld, true, name);
  }
});

/** Valid and wrong values of the fields that a query can have, too. */
const QUERY_VALUES = {
  due: ["2099-01-05T14:00+01:00", "2099-01-05 14:00:00+01", "2001-01-01", "soon", "5"],
  cron: ["0 3 29 2 *", "often"],
  tz: ["Europe/Berlin", "Etc/GMT+1", "Mars/Olympus"],
  ttl: ["1h", "1h 30m", "long", "99999999d"],
  ttl_ms: [3_600_000, "7200000", "1h"],
  key_for: ["30d", "366d", "long"],
  priority: [5, "-3", "high"],
  retain: [true, false, "yes"],
  delayMs: [1000],
};

const JSON_VALUES = {
  ...QUERY_VALUES,
  ttl: [...QUERY_VALUES.ttl, 30, null],
  priority: [...QUERY_VALUES.priority, 101, 0.5, [5]],
  headers: [{ lang: "en" }, { "Job-Priority": "7" }, {}, { a: 1 }, ["a"], { "a b": "c" }],
  key: ["k", "", 7],
  time: ["2020-01-01T00:00Z", "yesterday", 1_700_000_000],
  original_time: ["2019-01-01T00:00Z"],
  payload: ["red", "1.10", { a: [1] }, null],
  payload_text: ["2.50", 5],
  payload_base64: ["cmVk", "!", 5],
  via: [["0".repeat(32)], []],
  producer: ["an application", { id: "p", sequence: 0, oldest: 1 }],
  comment: ["anything"],
};

function arbitraryFields(values: Record<string, readonly unknown[]>): fc.Arbitrary<Fields> {
  const entries = Object.entries(values).flatMap(([name, list]) => list.map((value) => [name, value]));
  return fc.subarray(entries, { minLength: 1, maxLength: 3 }).map(Object.fromEntries);
}

Deno.test("property: each interface gives the same event, or the same refusal, for the same fields", async () => {
  await using scene = await startInterfaces();
  const { query, ...jsonPublishers } = scene.publishers;
  const cases = [[JSON_VALUES, jsonPublishers], [QUERY_VALUES, { batch: jsonPublishers.batch, query }]] as const;
  for (const [values, publishers] of cases) {
    const property = fc.asyncProperty(arbitraryFields(values), async (fields) => {
      const expected = await scene.observe(publishers.batch, fields);
      assert.equal(expected.events.length + expected.schedules.length, expected.refusal === undefined ? 1 : 0);
      for (const [name, publish] of Object.entries(publishers)) {
        assert.deepEqual({ name, ...await scene.observe(publish, fields) }, { name, ...expected });
      }
    });
    await fc.assert(property, { numRuns: 40, seed: 1 });
  }
});

Deno.test("property: no input makes the parser of a line or an envelope throw anything but its own error", async () => {
  const names = fc.oneof(fc.constantFrom(...Object.keys(JSON_VALUES), "id", "ref", "at", "__proto__"), fc.string());
  const values = fc.oneof(
    fc.jsonValue({ stringUnit: "binary" }),
    fc.constantFrom(...Object.values(JSON_VALUES).flat()),
  );
  const objects = fc.dictionary(names, values, { maxKeys: 4 })
    .map((fields) => JSON.stringify({ topic: "a", type: "a", payload: 1, ...fields }));
  const damaged = fc.tuple(objects, fc.nat(60), fc.string({ unit: "binary", maxLength: 2 }))
    .map(([text, at, inserted]) => text.slice(0, at) + inserted + text.slice(at + 1));
  const parsers = [
    [parseEventLine, EventLineError],
    [(text: string) => decodeEnvelopeContent(parseEnvelope(text)), EnvelopeError],
  ] as const;
  const property = fc.property(fc.oneof(objects, damaged, fc.json()), (text) => {
    for (const [parse, OwnError] of parsers) {
      try {
        parse(text);
      } catch (error) {
        assert(error instanceof OwnError, String(error));
      }
    }
  });
  await fc.assert(property, { numRuns: 3000, seed: 1 });
});

Deno.test("pub.json skips blank lines, and pub drops the CR of a CRLF", async () => {
  await using server = serve("directory");
  await using client = await NinepClient.connect(`unix:${server.path}`);
  const line = '{"topic":"a","payload":"json"}';
  const writes = { "pub.json": [`\ufeff${line}\r\n\r\n\n${line}\n \t`], pub: ["\ufeffa red\r\na\r", "\n"] };
  for (const [name, texts] of Object.entries(writes)) {
    const file = await client.open(name, "write");
    for (const text of texts) await file.write(new TextEncoder().encode(text));
    await file.close();
  }
  const events = await Array.fromAsync(server.bus.subscribe("a", { from: "start", until: "now" }));
  assert.deepEqual(events.map((event) => event.text()), ["json", "json", "red", ""]);
});

Deno.test("a webhook's own parameters are no near misses", async () => {
  await using served = await ServedDirectory.start();
  const query = "delay=5&due_date=2099-01-01&time=1700000000";
  const response = await fetch(`${served.url}/pub/a?token=any&key=secret&${query}`, { method: "POST" });
  assert.equal(response.status, 200, await response.text());
  const [event] = await Array.fromAsync(served.bus.subscribe("a", { from: "start", until: "now" }));
  assert.equal(event.headers?.query, query);
});

Deno.test("a hub repeats the ref of an envelope whose field it refuses, and reads no field of a ping", async () => {
  await using served = await ServedDirectory.start();
  using socket = await RawWebSocket.connect(parsePort(served.url));
  await socket.say({ ref: "first", type: "a", payload: 1, delay: "1h" }, { type: "__ping", payload: 1, time: 5 });
  const [refusal, answer] = await socket.take(2);
  assert.deepEqual([refusal.payload.ref, answer.type], ["first", "__pong"]);
});

Deno.test("the line of a retrying job is published at once", async () => {
  await using scene = await startInterfaces();
  const job = { group: "g", id: "1", time: "2026-01-01T00:00Z", state: "retrying", due: "2099-01-01T00:00Z" };
  for (const name of ["pub --json", "pub.json", "batch"] as const) {
    const { events, schedules } = await scene.observe(scene.publishers[name], job);
    assert.deepEqual([events.length, schedules], [1, []], name);
  }
});

/** Returns the event of a line with some fields, without its topic. */
function parseFields(fields: Fields) {
  const { topic: _, ...event } = parseEventLine(JSON.stringify({ topic: "a", payload: 1, ...fields }));
  return event;
}

Deno.test("a line takes its original_time when it also has a time", () => {
  const { time } = parseFields({ time: "2020-01-01T00:00Z", original_time: "2019-01-01T00:00Z" });
  assert.equal(time, "2019-01-01T00:00:00.000000000Z");
});

Deno.test("a line sets only the options of its fields", () => {
  const [via, quota] = [["0".repeat(32)], { user: "ann", limit: 5 }];
  for (
    const [fields, options] of [
      [{ key: "k", key_for: "365d", key_quota: quota }, { key: "k", keyForMs: 365 * 86_400_000, keyQuota: quota }],
      [{ producer: { id: "p", sequence: 0, oldest: 0 } }, {
        producer: { id: "p", sequence: 0, oldest: 0, firstSentAt: undefined },
      }],
      [{ due: "2099-01-05T14:00+01:00" }, { due: "2099-01-05T13:00:00.000000000Z" }],
      [{ cron: "0 3 * * *", tz: "Europe/Berlin" }, { cron: "0 3 * * *", timeZone: "Europe/Berlin" }],
      [{ original_time: "2019-01-01T00:00Z" }, { time: "2019-01-01T00:00:00.000000000Z" }],
      [{ ttl_ms: 0 }, { ttlMs: 0 }],
      [{ via }, { via }],
      [{ retain: "false", producer: "an application", constructor: 1 }, {}],
    ] as Fields[][]
  ) assert.deepEqual(parseFields(fields), { payload: "1", ...options });
});

Deno.test("a line's priority and retain replace their own headers and keep the others", () => {
  const { headers } = parseFields({ headers: { lang: "en", "job-priority": "7" }, priority: 0, retain: true });
  assert.deepEqual(headers, { lang: "en", "job-priority": "0", retain: "true" });
});

Deno.test("a line's payload is its payload_base64, else its payload_text, else its payload", () => {
  assert.deepEqual(parseFields({ payload_base64: "AQI=", payload_text: "red" }), { payload: Uint8Array.of(1, 2) });
  assert.deepEqual(parseFields({ payload_base64: "", payload_text: "red" }), { payload: new Uint8Array() });
  assert.deepEqual(parseFields({ payload_text: "" }), { payload: "" });
  assert.deepEqual(parseFields({ payload: null }), { payload: "null" });
});

Deno.test("a line's payload is marked as a text when it is a string that looks like JSON", () => {
  const { payload, headers } = parseFields({ payload: "1.10", headers: { lang: "en" } });
  assert.deepEqual([payload, headers], ["1.10", { lang: "en", "content-type": TEXT_MARK }]);
});

Deno.test("a line is refused with the field's name and the reason when a field is wrong", () => {
  for (
    const [fields, message] of [
      [{ ttl: "1h", ttl_ms: 0 }, /^ttl_ms does not go with ttl; /],
      [{ ttl: null }, /^ttl takes .*, not null: leave the field out$/],
      [{ ttl_ms: -1 }, /^ttl_ms takes a number of milliseconds, not -1$/],
      [{ ttl_ms: "1e999" }, /^ttl_ms takes /],
      [{ key_for: "366d" }, /^key_for takes .* 365 days, not "366d"$/],
      [{ cron: 5 }, /^cron takes a text /],
      [{ priority: [5] }, /^priority takes an integer /],
      [{ retain: "untrue" }, /^retain takes true or false, /],
      [{ time: "10m" }, /^time takes a time /],
      [{ via: ["here"] }, /^via takes a list of identities /],
      [{ headers: ["a"] }, /^headers takes an object /],
      [{ headers: { a: 1 } }, /^headers are invalid: /],
      [{ due: "x".repeat(101) }, /, not "x{100}"$/],
      [{ tz: ["x".repeat(101)] }, /, not \["x{100}$/],
      [{ expires_at: 1 }, /^expires_at is unknown; write ttl, /],
      [{ "Time-To-Live-Seconds": 1 }, /^Time-To-Live-Seconds is unknown; write ttl, /],
      [{ payload: undefined }, /^payload is missing; /],
      [{ payload_text: 5 }, /^payload_text takes a text /],
      [{ payload_base64: "!" }, /^payload_base64 is not base64$/],
    ] as const
  ) assert.throws(() => parseFields(fields), { name: "EventLineError", message }, JSON.stringify(fields));
});
