/** `GET /last/TOPIC`: the last event of a topic, and the next one for a client that waits. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus, RawEvent, systemClock } from "../../../../lib/backends/mod.ts";
import type { EventHeaders } from "../../../../lib/core/event/event.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { createEventResponse } from "../../../../lib/servers/hub/routes/last_event.ts";
import { make, nameAt } from "../../../backends/directory/bus_files.ts";
import { until } from "../../../support/deadline.ts";
import { ServedDirectory } from "../served_directory.ts";

const bytes = (payload: string | Uint8Array) =>
  typeof payload === "string" ? new TextEncoder().encode(payload) : payload;

Deno.test("the last event of a topic is its payload to the byte, with its id and time", async () => {
  await using served = await ServedDirectory.start();
  await served.bus.publish("other", "1");
  for (
    const [topic, payload, type, tag] of [
      ["color", "red\n", "text/plain; charset=utf-8", "color"],
      ["color", "", "text/plain; charset=utf-8", "color"],
      ["color", '{"a": 1}', "application/json; charset=utf-8", "color"],
      ["color", Uint8Array.from({ length: 256 }, (_, i) => i), "application/octet-stream", "color"],
      ["é/€", "1", "application/json; charset=utf-8", "%C3%A9%2F%E2%82%AC"],
    ] as const
  ) {
    const { id, time } = await served.bus.publish(topic, payload);
    const response = await fetch(`${served.url}/last/${encodeURIComponent(topic)}`);
    assert.equal(response.status, 200);
    assert.deepEqual(new Uint8Array(await response.arrayBuffer()), bytes(payload));
    const { headers } = response;
    assert.equal(headers.get("etag"), `"${id.split("_")[0]}_${tag}"`);
    assert.equal(headers.get("ollie-time"), time);
    assert.equal(headers.get("last-modified"), new Date(time).toUTCString());
    assert.equal(headers.get("content-type"), type);
  }
});

Deno.test("HEAD is answered with the headers of the last event", async () => {
  await using served = await ServedDirectory.start();
  const { id } = await served.bus.publish("color", "red");
  const { status, headers } = await fetch(`${served.url}/last/color`, { method: "HEAD" });
  assert.deepEqual([status, headers.get("etag"), headers.get("content-length")], [200, `"${id}"`, "3"]);
});

Deno.test("a topic without an event is answered with 404, or with 501 if the bus keeps none", async () => {
  await using served = await ServedDirectory.start();
  const none = await fetch(`${served.url}/last/color`);
  assert.deepEqual([none.status, await none.text()], [404, 'there is no event of "color" on this bus\n']);

  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await bus.publish("color", "red");
  const forgotten = await fetch(`${hub.url}/last/color`);
  assert.equal(forgotten.status, 501);
  assert.match(await forgotten.text(), /^a mem: bus keeps no events/);
});

Deno.test("a last event that cannot be read is answered with the reason", async () => {
  await using served = await ServedDirectory.start();
  const name = nameAt(0, "color");
  make(served.path, [name]);
  Deno.truncateSync(`${served.path}/events/${name}`, 11 * 1024 * 1024);
  const response = await fetch(`${served.url}/last/color`);
  assert.equal(response.status, 500);
  assert.match(await response.text(), /its payload has 11534336 bytes/);
});

Deno.test("a request for the last event that cannot be answered gets a suitable status", async () => {
  await using served = await ServedDirectory.start();
  for (
    const [method, path, status, line] of [
      ["GET", "/last/", 400, /^the topic is missing; write \/last\/TOPIC$/],
      ["GET", "/last/a.*", 400, /^the topic "a\.\*" is a filter, not a topic/],
      ["GET", "/last/color?wait=3", 400, /^unknown parameter "wait"; use format=$/],
      ["GET", "/last/color?format=xml", 400, /^format= takes sse, ndjson, cloudevents, not "xml"$/],
      ["POST", "/last/color", 405, /^this path takes GET, not POST$/],
      ["GET", "/last", 400, /^the topic is missing; write \/last\/TOPIC$/],
    ] as const
  ) {
    const response = await fetch(`${served.url}${path}`, { method });
    const text = (await response.text()).trimEnd();
    assert.equal(response.status, status, `${path}: ${text}`);
    assert.match(text, line);
  }
});

Deno.test("a client that has the last event gets 304", async () => {
  await using served = await ServedDirectory.start();
  const { id } = await served.bus.publish("color", "red");
  const statusFor = async (known: string) => {
    const response = await fetch(`${served.url}/last/color`, { headers: { "if-none-match": known } });
    assert.equal(response.headers.get("etag"), `"${id}"`);
    assert.equal(await response.text(), response.status === 304 ? "" : "red");
    return response.status;
  };
  for (const known of [`"${id}"`, `W/"${id}"`, `"a", "${id}"`, "*"]) assert.equal(await statusFor(known), 304, known);
  for (const other of [`"${id}0"`, id, '"', ""]) assert.equal(await statusFor(other), 200, other);
});

/** Asks for the last event after a given one, and waits for at most a number of seconds. */
function nextAfter(served: ServedDirectory, id: string, wait: number): Promise<Response> {
  return fetch(`${served.url}/last/color`, { headers: { "if-none-match": `"${id}"`, "prefer": `wait=${wait}` } });
}

Deno.test("a client that has the last event can wait for the next one", async () => {
  await using served = await ServedDirectory.start();
  const { id } = await served.bus.publish("color", "red");
  const next = nextAfter(served, id, 300);
  await until("the client waits", async () => await served.streams() === 1);
  // An event of another topic does not end the wait, nor does one that is older than the client's last event.
  await served.bus.publish("size", "5");
  await using slow = new DirectoryBus(served.path, { clock: () => systemClock() - 3_600_000_000_000n });
  await slow.publish("color", "old");
  await served.bus.publish("color", "blue");
  const response = await next;
  assert.deepEqual([response.status, await response.text()], [200, "blue"]);
  assert.equal(await served.streams(), 0);
});

Deno.test("a client can wait for the first event of a topic", async () => {
  await using served = await ServedDirectory.start();
  const first = fetch(`${served.url}/last/color`, { headers: { prefer: "respond-async, wait=300" } });
  await until("the client waits", async () => await served.streams() === 1);
  await served.bus.publish("color", "red");
  assert.equal(await (await first).text(), "red");
});

Deno.test("a client that waits gets 304 after its timeout, or 404 if there is no event", async () => {
  await using served = await ServedDirectory.start();
  const { id } = await served.bus.publish("color", "red");
  assert.equal((await nextAfter(served, id, 1)).status, 304);
  const none = await fetch(`${served.url}/last/size`, { headers: { prefer: "wait=1" } });
  assert.equal(none.status, 404);
  await none.body?.cancel();
});

Deno.test("a hub that closes answers the clients that wait for an event", async () => {
  await using served = await ServedDirectory.start();
  const { id } = await served.bus.publish("color", "red");
  const next = nextAfter(served, id, 300);
  await until("the client waits", async () => await served.streams() === 1);
  await served.stop();
  assert.equal((await next).status, 304);
});

Deno.test("a client that disconnects does not wait for an event", async () => {
  await using served = await ServedDirectory.start();
  const leaving = new AbortController();
  const { signal } = leaving;
  const next = fetch(`${served.url}/last/color`, { headers: { prefer: "wait=300" }, signal });
  await until("the client waits", async () => await served.streams() === 1);
  leaving.abort();
  await assert.rejects(next);
  await until("the wait has ended", async () => await served.streams() === 0);
});

Deno.test("a client that waits for an event counts as a connection", async () => {
  await using served = await ServedDirectory.start({ maxConnections: 1 });
  const { id } = await served.bus.publish("color", "red");
  const next = nextAfter(served, id, 300);
  await until("the client waits", async () => await served.streams() === 1);
  const another = await nextAfter(served, id, 300);
  assert.deepEqual([another.status, another.headers.get("retry-after")], [503, "5"]);
  await another.body?.cancel();
  await served.bus.publish("color", "blue");
  assert.equal(await (await next).text(), "blue");
});

/** Returns an event with headers. */
function withHeaders(headers: EventHeaders, payload = bytes("<script>alert(1)</script>")): RawEvent {
  return new RawEvent({ id: "1", time: "2026-05-08T12:34:56.123456789Z", topic: "n", payload, headers });
}

Deno.test("a payload gets the charset UTF-8 only if it is such a text, and its publisher has named no other", () => {
  const [utf8, latin1] = [bytes("22 °C"), Uint8Array.of(0xb0)];
  for (
    const [type, payload, addition] of [
      ["text/plain", utf8, "; charset=utf-8"],
      ["Text/CSV; header=present", utf8, "; charset=utf-8"],
      ["application/ld+json", utf8, "; charset=utf-8"],
      ["application/x-ndjson", utf8, "; charset=utf-8"],
      ["application/xml", utf8, "; charset=utf-8"],
      ["text/plain;Charset=ISO-8859-1", utf8, ""],
      ["text/plain", latin1, ""],
      ["application/octet-stream", utf8, ""],
    ] as const
  ) {
    const { headers } = createEventResponse(withHeaders({ "content-type": type }, payload));
    assert.equal(headers.get("content-type"), type + addition);
  }
  const cloudEvent = withHeaders({ "content-type": "text/plain", "ce-type": "n" }, utf8);
  assert.equal(createEventResponse(cloudEvent).headers.get("content-type"), "text/plain; charset=utf-8");
});

Deno.test("a payload that is a web page cannot run scripts, and has no origin", () => {
  const { headers } = createEventResponse(withHeaders({ "content-type": "text/html" }));
  assert.equal(headers.get("content-type"), "text/html; charset=utf-8");
  assert.equal(headers.get("content-security-policy"), "default-src 'none'; sandbox");
  assert.equal(headers.get("cross-origin-resource-policy"), "same-origin");
});

Deno.test("a page of the hub cannot load a payload as a script", () => {
  for (const type of ["text/javascript", "application/ecmascript;x=1", "TEXT/LiveScript"]) {
    const { headers } = createEventResponse(withHeaders({ "content-type": type }));
    assert.equal(headers.get("content-type"), "text/plain; charset=utf-8", type);
  }
});

Deno.test("a multipart payload cannot set cookies", () => {
  const { headers } = createEventResponse(withHeaders({ "content-type": "multipart/x-mixed-replace; boundary=a" }));
  assert.equal(headers.get("content-type"), "text/plain; charset=utf-8");
});

Deno.test("a browser receives only the headers of an event that describe its payload", () => {
  const { headers } = createEventResponse(withHeaders({
    "set-cookie": "a=b",
    "etag": '"2"',
    "traceparent": "00-a-b-01",
    "ce-type": "n",
    "color": "€",
  }));
  assert.deepEqual(
    ["set-cookie", "ollie-header-set-cookie", "etag", "ollie-header-etag", "traceparent", "ce-type"]
      .map((name) => headers.get(name)),
    [null, "a=b", '"1"', '"2"', "00-a-b-01", "n"],
  );
  const color = Uint8Array.from(headers.get("ollie-header-color") ?? "", (character) => character.charCodeAt(0));
  assert.equal(new TextDecoder().decode(color), "€");
});
