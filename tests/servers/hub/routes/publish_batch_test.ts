/** `POST /pub` with NDJSON: many events in one request, and an answer for each. */
import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { PAYLOAD_ENCODINGS } from "../../../../lib/core/event/json.ts";
import { serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { MemoryBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { BusError } from "../../../../mod.ts";
import { ServedDirectory } from "../served_directory.ts";

function post(url: string, body: BodyInit, headers: Record<string, string> = {}): Promise<Response> {
  return fetch(url, { method: "POST", body, headers: { "content-type": "application/x-ndjson", ...headers } });
}

/** Posts lines, of which a string is sent as it is. */
async function postLines({ url }: { url: string }, lines: readonly unknown[], headers?: Record<string, string>) {
  const body = lines.map((line) => typeof line === "string" ? line : JSON.stringify(line)).join("\n");
  const response = await post(`${url}/pub`, body, headers);
  const text = await response.text();
  assert.equal(response.headers.get("content-type"), "application/x-ndjson; charset=utf-8", text);
  const answers: Record<string, string>[] = text.split("\n").slice(0, -1).map((line) => JSON.parse(line));
  return { status: response.status, answers, codes: answers.map(({ code }) => code) };
}

function readStored(bus: RawBus) {
  return Array.fromAsync(bus.subscribe(">", { from: "start", until: "now" }));
}

Deno.test("a batch keeps its order when it is larger than what the hub lets be in flight", async () => {
  await using served = await ServedDirectory.start();
  const lines = Array.from({ length: 300 }, (_, number) => ({
    topic: `n.${number}`,
    payload: "x".repeat(number % 50 === 0 ? 300_000 : 1),
    key: number % 70 === 1 ? `key ${number}` : undefined,
  }));
  const { status, answers } = await postLines(served, lines);
  const stored = await readStored(served.bus);
  assert.equal(status, 200);
  assert.deepEqual(stored.map(({ topic }) => topic), lines.map(({ topic }) => topic));
  assert.deepEqual(answers, stored.map(({ id, time }) => ({ id, time })));
});

Deno.test("a wrong line gets an error in its place, and the others are published", async () => {
  await using served = await ServedDirectory.start();
  const event = { topic: "a", payload: 1 };
  const wrong = [
    "{",
    "null",
    { payload: 1 },
    { topic: "a" },
    { ...event, topic: "a b" },
    { ...event, topic: "__presence" },
    { ...event, payload_base64: "!" },
    { ...event, payload_text: "\ud83d" },
    { ...event, headers: { "a b": "c" } },
    { ...event, headers: { a: 1 } },
    { ...event, headers: { prototype: 1 } },
    { ...event, headers: ["a"] },
    { ...event, due: "soon" },
    { ...event, cron: "often" },
    { ...event, idempotency_key: "misspelled" },
    { ...event, via: ["a"] },
  ];
  const lines = [event, "\r", ...wrong, '{"topic":"a","payload":1.10}\r', ""];
  const { status, answers, codes } = await postLines(served, lines);
  assert.equal(status, 400, JSON.stringify(answers));
  assert.deepEqual(codes.slice(1, -1), wrong.map(() => "invalid"));
  assert.deepEqual(answers.map(Object.keys), [["id", "time"], ...wrong.map(() => ["error", "code"]), ["id", "time"]]);
  assert.deepEqual((await readStored(served.bus)).map((event) => event.text()), ["1", "1.10"]);
});

Deno.test("a batch without its content type is refused with the name of that type", async () => {
  await using served = await ServedDirectory.start();
  const response = await fetch(`${served.url}/pub`, { method: "POST", body: '{"topic":"a","payload":1}' });
  assert.equal(response.status, 400);
  assert.match(await response.text(), /application\/x-ndjson/);
});

Deno.test("a batch has the status 503 when the bus fails for one of its events", async () => {
  await using bus = new class extends MemoryBus {
    override publish(topic: string, payload: Uint8Array | string) {
      return topic === "b" ? Promise.reject(new BusError("unavailable", "down")) : super.publish(topic, payload);
    }
  }();
  await using hub = await serveHub(bus, { port: 0 });
  const { status, codes } = await postLines(hub, ["{", { topic: "b", payload: 1 }, { topic: "a", payload: 1 }]);
  assert.deepEqual([status, codes], [503, ["invalid", "unavailable", undefined]]);
});

Deno.test("a repeated batch is published once, by the keys of its lines or of the request", async () => {
  await using served = await ServedDirectory.start();
  const lines = [undefined, undefined, "k", "k"].map((key, payload) => ({
    topic: "a",
    payload,
    key,
  }));
  const first = await postLines(served, lines, { "idempotency-key": "batch" });
  const again = await postLines(served, lines, { "idempotency-key": "batch" });
  assert.deepEqual(again, { ...first, answers: first.answers.map((answer) => ({ ...answer, duplicate: true })) });
  const single = await post(`${served.url}/pub/a`, "4", { "idempotency-key": "k" });
  assert.deepEqual(await single.json(), first.answers[3]);
  assert.deepEqual((await readStored(served.bus)).map((event) => event.text()), ["0", "1", "2"]);
});

Deno.test("a line can be delayed or recur", async () => {
  await using served = await ServedDirectory.start();
  const { answers } = await postLines(served, [
    { topic: "a", payload: 1, due: "1h" },
    { topic: "b", payload: 1, cron: "0 3 29 2 *", tz: "Europe/Berlin" },
  ]);
  const later = await served.bus.later.list();
  assert.deepEqual(new Set(later.map(({ id }) => id)), new Set(answers.map(({ id }) => id)));
});

Deno.test("each line needs the right to its topic, and gets the name of its token", async () => {
  await using served = await ServedDirectory.start({ tokens: await Tokens.parse("t alice pub=a\n") });
  const headers = { "Content-Type": "text/plain", "published-by": "bob", prototype: "p" };
  const lines = [{ topic: "b", payload: 1 }, { topic: "a", payload: "42", headers }];
  const { status, codes } = await postLines(served, lines, { authorization: "Bearer t", traceparent: "00-a" });
  assert.deepEqual([status, codes], [403, ["forbidden", undefined]]);
  const anonymous = await post(`${served.url}/pub`, JSON.stringify(lines[1]));
  assert.equal(anonymous.status, 401, await anonymous.text());
  assert.deepEqual((await readStored(served.bus)).map((event) => [event.text(), event.headers]), [
    ["42", { "content-type": "text/plain", "published-by": "alice", prototype: "p", traceparent: "00-a" }],
  ]);
});

Deno.test("a hub refuses a batch beyond its limits before it publishes any event", async () => {
  await using served = await ServedDirectory.start({ maxMessageBytes: 50_000 });
  const line = '{"topic":"a","payload":1}\n';
  for (const body of [line.repeat(10_001), line + " ".repeat(400_000)]) {
    const response = await post(`${served.url}/pub`, new Uint8Array(gzipSync(body)), { "content-encoding": "gzip" });
    assert.equal(response.status, 413, await response.text());
  }
  assert.deepEqual((await postLines(served, [{ topic: "a", payload: "é".repeat(25_001) }])).codes, ["refused"]);
  assert.deepEqual(await readStored(served.bus), []);
});

Deno.test("the lines of a stream are copies of its events, and new events without their ids, in each encoding", async () => {
  await using served = await ServedDirectory.start();
  for (const payload of ["1.10", '"red"', '{"n":\n12345678901234567890}', "", Uint8Array.of(255)]) {
    await served.bus.publish("a", payload);
    await served.bus.publish("b", payload, { headers: { "content-type": "text/plain" } });
  }
  const readContents = async () =>
    (await readStored(served.bus)).map(({ topic, payload, headers }) => ({ topic, payload, headers }));
  const originals = await readContents();
  for (const encoding of PAYLOAD_ENCODINGS) {
    const stream = await fetch(`${served.url}/sub/*?replay=all&limit=10&format=ndjson&payload=${encoding}`);
    const lines = await stream.text();
    await postLines(served, [lines, lines.replace(/^\{"id":"[^"]*","time":"[^"]*",/gm, "{")]);
  }
  assert.deepEqual(await readContents(), [...originals, ...originals, ...originals, ...originals]);
});
