/** `POST /pub/TOPIC`: the headers of an event, and the key that identifies a repeated request. */
import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import type { RawPublishOptions } from "../../../../lib/core/bus/bus.ts";
import { MAX_PAYLOAD_BYTES } from "../../../../lib/core/event/limits.ts";
import { yieldToEventLoop } from "../../../../lib/platform/async/event_loop.ts";
import { MemoryBudget } from "../../../../lib/platform/runtime/memory_budget.ts";
import { readBody } from "../../../../lib/servers/http/event_message.ts";
import { createHubHandler, serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { until } from "../../../support/deadline.ts";
import { takeTexts } from "../../../support/reading.ts";
import { createVisitor } from "../../auth/visitors.ts";
import { transportOption } from "../transport.ts";
import { RecordingBus } from "./recording_bus.ts";

/** Publishes an event by HTTP, and returns the options that the bus received. */
async function optionsFor(headers: Record<string, string>): Promise<RawPublishOptions | undefined> {
  await using bus = new RecordingBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  const response = await fetch(`${hub.url}/pub/n`, { method: "POST", headers, body: "red" });
  assert.equal(response.status, 200, await response.text());
  return bus.options[0];
}

Deno.test("an event keeps the headers of its request that describe the payload", async () => {
  const { headers } = await optionsFor({
    "Content-Type": "image/png",
    "Traceparent": "00-a-b-01",
    "Tracestate": "a=b",
    "CE-Type": "n",
    "Ollie-Header-Color": String.fromCharCode(...new TextEncoder().encode("grün €")),
    "Ollie-Header-Tracestate": "c=d",
    "X-Other": "1",
  }) ?? {};
  assert.deepEqual(headers, {
    "content-type": "image/png",
    "traceparent": "00-a-b-01",
    "tracestate": "c=d",
    "ce-type": "n",
    "color": "grün €",
  });
});

Deno.test("an event does not keep a content type that the client has added by itself", async () => {
  assert.equal((await optionsFor({}))?.headers, undefined);
  assert.equal((await optionsFor({ "content-type": "application/x-www-form-urlencoded" }))?.headers, undefined);
  const form = { "ollie-header-content-type": "application/x-www-form-urlencoded" };
  assert.deepEqual((await optionsFor(form))?.headers, { "content-type": "application/x-www-form-urlencoded" });
});

Deno.test("an Idempotency-Key becomes the event's idempotency key", async () => {
  assert.equal((await optionsFor({ "idempotency-key": "order-5" }))?.key, "order-5");
});

Deno.test("headers that an event cannot have are refused with the reason", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  for (
    const [headers, line] of [
      [{ "idempotency-key": "" }, /^the Idempotency-Key takes 1 to 1000 characters; /],
      [{ "ollie-header-": "1" }, /^cannot publish "n": "" is not the name of a header; /],
      [{ "ollie-header-a": "x".repeat(9000) }, /^cannot publish "n": its headers have more than 8192 characters; /],
      [{ "ollie-header-a": "b\tc" }, /^cannot publish "n": the header a needs a text without control characters/],
    ] as const
  ) {
    const response = await fetch(`${hub.url}/pub/n`, { method: "POST", headers: { ...headers } });
    const text = await response.text();
    assert.equal(response.status, 400, text);
    assert.match(text, line);
  }
});

Deno.test("a hub refuses further large events while many wait for the bus, but takes small ones", async () => {
  await using bus = new MemoryBus();
  await using handler = await createHubHandler(bus, { anonymous: true, maxMessageBytes: MAX_PAYLOAD_BYTES });
  const { hub } = handler;
  const held = Promise.withResolvers<void>();
  let waiting = 0;
  hub.publishBatch = async ([{ topic, payload }]) => {
    waiting++;
    await held.promise;
    return [await bus.publish(topic, payload.length.toString())];
  };
  const post = async (body: Uint8Array<ArrayBuffer>) => {
    const request = new Request("http://localhost/pub/n", { method: "POST", body });
    return (await handler(request)).status;
  };
  const large = new Uint8Array(MAX_PAYLOAD_BYTES);
  const answers: Promise<number>[] = [];
  // The hub lets 16 of the largest bodies wait, which is more than its default ceiling.
  for (const body of [...Array.from({ length: 16 }, () => large), new Uint8Array(1)]) {
    answers.push(post(body));
    await until("the event", () => waiting === answers.length);
  }
  assert.equal(await post(large), 503);
  answers.push(post(new Uint8Array(1)));
  held.resolve();
  assert.deepEqual(new Set(await Promise.all(answers)), new Set([200]));
  assert.equal(await post(large), 200);
});

Deno.test("a token must allow to publish the type of a CloudEvent", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, {
    port: 0,
    dashboard: false,
    tokens: await Tokens.parse("t alice pub=color\n"),
  });
  const status = async (type: string) => {
    const headers = { "authorization": "Bearer t", "ce-type": type };
    const response = await fetch(`${hub.url}/pub`, { method: "POST", headers });
    await response.body?.cancel();
    return response.status;
  };
  assert.deepEqual([await status("color"), await status("size")], [200, 403]);
});

Deno.test("a request is refused if other requests need the memory before its body is read", async () => {
  await using bus = new MemoryBus();
  const visitor = createVisitor(bus, undefined);
  const limits = { maxBytes: 100_000, memory: new MemoryBudget(150_000) };
  const read = () =>
    readBody(new Request("http://localhost/", { method: "POST", body: "x".repeat(100_000) }), visitor, limits);
  const [first, second] = await Promise.all([read().catch(({ status }) => status), read()]);
  assert.deepEqual([first, second.length], [503, 100_000]);
  await yieldToEventLoop();
});

Deno.test("a body in gzip is decoded within the limit of a message, and other encodings are refused", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, maxMessageBytes: 1000, ...transportOption() });
  await using events = bus.subscribe("n");
  const post = async (encoding: string, body: Uint8Array) => {
    const headers = { "content-encoding": encoding };
    const response = await fetch(`${hub.url}/pub/n`, { method: "POST", headers, body: new Uint8Array(body) });
    return `${response.status} ${await response.text()}`;
  };
  assert.match(await post("gzip", gzipSync("x".repeat(1001))), /^413 the event is too large/);
  assert.match(await post("gzip", gzipSync("red").subarray(0, -4)), /^400 cannot decode the body as gzip/);
  assert.match(await post("br", gzipSync("red")), /^415 cannot decode a body with Content-Encoding "br"/);
  assert.match(await post("gzip, gzip", gzipSync(gzipSync("red"))), /^415 /);
  assert.match(await post("GZip", gzipSync("x".repeat(1000))), /^200 /);
  assert.deepEqual(await takeTexts(events, 1), ["x".repeat(1000)]);
});
