/**
 * ntfy clients publish events to a bus, and receive events from it. The requests are from the documentation of ntfy.
 */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { HubBus, MemoryBus, NinepBus } from "../../../lib/backends/mod.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { serveNtfy, Tokens } from "../../../lib/servers/ntfy/mod.ts";
import { BusError } from "../../../mod.ts";
import { nameAt } from "../../backends/directory/bus_files.ts";
import { moveEvent, moveOversizedEvent } from "../../backends/directory/move_event.ts";
import { within } from "../../support/deadline.ts";
import { Lines } from "../../support/ollie.ts";
import { take } from "../../support/reading.ts";
import { ask, bearer } from "../auth/access_requests.ts";
import { parseMessages, serveDirectory } from "./served_directory.ts";

/** Publishes a message, and returns the response. */
async function post(url: string, body: string, headers: Record<string, string> = {}): Promise<string> {
  return await (await fetch(url, { method: "POST", body: new TextEncoder().encode(body), headers })).text();
}

Deno.test("a message of ntfy is an event whose headers have its title, priority and tags", async () => {
  await using served = serveDirectory();
  await using events = served.bus.subscribe(">");
  await events.ready;
  const backup = `${served.url}/backup`;
  // Clients of ntfy send the bytes of UTF-8.
  const title = String.fromCharCode(...new TextEncoder().encode("Größe"));
  const answer = await post(backup, "full", { title, p: "high", ta: "a, b" });
  const message = { event: "message", topic: "backup", message: "full", title: "Größe", priority: 4, tags: ["a", "b"] };
  assert.deepEqual(parseMessages(answer), [message]);
  await post(`${backup}?markdown=yes`, "by POST");
  await post(served.url, '{"topic":"disk","message":"low","tags":["x"],"priority":5}');
  const published = await take(events, 3);
  assert.deepEqual(published.map((event) => [event.topic, event.text(), event.headers]), [
    ["backup", "full", { title: "Größe", priority: "4", tags: "a,b" }],
    ["backup", "by POST", { "content-type": "text/markdown" }],
    ["disk", "low", { priority: "5", tags: "x" }],
  ]);
});

Deno.test("the trace of a publisher passes to the subscribers of the bus", async () => {
  await using served = serveDirectory();
  await using events = served.bus.subscribe(">");
  await events.ready;
  const trace = { traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", tracestate: "vendor=1" };
  await post(`${served.url}/backup`, "full", trace);
  await post(served.url, '{"topic":"disk","message":"low"}', trace);
  assert.deepEqual((await take(events, 2)).map((event) => event.headers), [trace, trace]);
});

Deno.test("a poll returns the stored messages in each format", async () => {
  await using served = serveDirectory();
  const { id } = await served.bus.publish("a", "1");
  await served.bus.publish("b", "2\nlines", { headers: { title: "T" } });
  await served.bus.publish("a", new Uint8Array([255]));
  const get = async (path: string) => await (await fetch(`${served.url}/${path}`)).text();
  const [one, two, three] = [
    { event: "message", topic: "a", message: "1" },
    { event: "message", topic: "b", message: "2\nlines", title: "T" },
    { event: "message", topic: "a", message: "/w==", encoding: "base64" },
  ];
  assert.deepEqual(parseMessages(await get("a,b/json?poll=1")), [one, two, three]);
  assert.deepEqual(parseMessages(await get(`a,b/json?poll=1&since=${encodeURIComponent(id)}`)), [two, three]);
  // Here, the id is not escaped, so the + of its time zone stands for a space.
  assert.deepEqual(parseMessages(await get(`a,b/json?poll=1&since=${id}`)), [two, three]);
  assert.deepEqual(parseMessages(await get("a/json?poll=1&since=latest")), [three]);
  assert.deepEqual(parseMessages(await get("b/json?poll=1&since=10m")), [two]);
  assert.equal(await get("b/raw?poll=1"), "2 lines\n");
  assert.match(await get("b/sse?poll=1"), /^data: \{"id":.*\}\n\n$/);
});

Deno.test("each response declares its charset", async () => {
  await using served = serveDirectory();
  for (const path of ["a/json?poll=1", "a/sse?poll=1", "a/raw?poll=1", "v1/health", "a/unknown"]) {
    const { headers, body } = await fetch(`${served.url}/${path}`);
    await body?.cancel();
    assert.match(headers.get("content-type") ?? "", /^[^;]+; charset=utf-8$/, path);
  }
});

Deno.test("a message escapes the separators at which Python ends a line", async () => {
  await using served = serveDirectory();
  await served.bus.publish("a", "1\u00852\u20283");
  for (const format of ["json", "sse"]) {
    assert.match(await (await fetch(`${served.url}/a/${format}?poll=1`)).text(), /"1\\u00852\\u20283"/);
  }
});

Deno.test("a stream begins with an open message, then has what is published", async () => {
  await using served = serveDirectory();
  const { headers, body } = await fetch(`${served.url}/a/json`);
  assert.equal(headers.get("cache-control"), "no-store, no-transform");
  const lines = new Lines(body ?? assert.fail());
  const next = async () => parseMessages(await lines.next() ?? "")[0];
  assert.deepEqual(await next(), { event: "open", topic: "a" });
  await served.bus.publish("a", "x".repeat(5000));
  assert.deepEqual(await next(), { event: "message", topic: "a", message: `${"x".repeat(4096)}…` });
});

Deno.test("the server of ntfy logs an oversized event, and sends the next one", async () => {
  const logged: string[] = [];
  await using served = serveDirectory({ log: (line) => logged.push(line) });
  moveOversizedEvent(served.path, nameAt(1));
  moveEvent(served.path, nameAt(2), "next");
  assert.equal(await (await fetch(`${served.url}/n/raw?poll=1`)).text(), "next\n");
  assert.deepEqual(logged.map((line) => line.includes(nameAt(1))), [true], logged.join());
});

Deno.test("the server refuses wrong and unsupported requests with a reason as JSON", async () => {
  await using served = serveDirectory();
  const refusals: readonly (readonly [code: number, path: string, init?: RequestInit])[] = [
    [40001, "/a", { method: "POST", headers: { email: "a@example.com" } }],
    [40007, "/a", { method: "POST", headers: { priority: "6" } }],
    [40004, "/a", { method: "POST", headers: { delay: "soon" } }],
    [40004, "/a", { method: "POST", headers: { delay: "9".repeat(400) } }],
    [40004, "/a", { method: "POST", headers: { delay: `${"9".repeat(40)}d` } }],
    [40007, "/a/json?poll=1&priority=highest"],
    [40008, "/a/json?since=soon"],
    [40024, "/", { method: "POST", body: "text" }],
    [40009, "/", { method: "POST", body: '{"topic":"a b","message":{"toString":1}}' }],
    [40009, "/a%20b", { method: "POST" }],
    [40301, "/a/json?poll=1", { headers: { origin: "https://evil.example" } }],
    [40401, "/a"],
    [40016, "/a/ws"],
  ];
  for (const [expected, path, init] of refusals) {
    const response = await fetch(`${served.url}${path}`, init);
    const { http, code, error } = await response.json();
    const status = Math.floor(expected / 100);
    assert.deepEqual([response.status, http, code], [status, status, expected], `${path} ${error}`);
  }
});

Deno.test("the server refuses JSON whose parts are too long or too deep before it writes them as text", async () => {
  await using served = serveDirectory();
  const nested = "[".repeat(100_000) + "]".repeat(100_000);
  for (
    const [body, status, reason] of [
      [`{"topic":"a","title":${nested}}`, 400, /not a JSON object/],
      [`{"topic":"a","tags":[${"0,".repeat(100_000)}0]}`, 413, /tags.* has more than 8192 characters/],
      [`{"topic":"a","tags":"${",".repeat(100_000)}"}`, 413, /tags.* has more than 8192 characters/],
      [`{"topic":"a","message":"${"x".repeat(100_000)}"}`, 200, /"message":"xxx/],
    ] as const
  ) {
    const response = await fetch(served.url, { method: "POST", body });
    assert.equal(response.status, status);
    assert.match(await response.text(), reason);
  }
});

Deno.test("a client can send its token as a password, as a bearer token or in the URL", async () => {
  const tokens = await Tokens.parse("s3cret phone sub=alert\nh00k webhook pub=alert\n");
  await using served = serveDirectory({ tokens });
  const fetchStatus = async (path: string, authorization?: string) => {
    const response = await fetch(`${served.url}${path}`, { headers: authorization ? { authorization } : {} });
    await response.body?.cancel();
    return response.status;
  };
  const basic = `Basic ${btoa("phone:s3cret")}`;
  assert.equal(await fetchStatus("/alert/auth"), 401);
  assert.equal(await fetchStatus("/alert/json?poll=1", "Bearer guess"), 401);
  // A header cannot have such a token.
  assert.equal(await fetchStatus("/alert/json?poll=1", `Basic ${btoa("user:a\nb")}`), 401);
  assert.equal(await fetchStatus("/alert/json?poll=1", "Bearer s3cret"), 200);
  assert.equal(await fetchStatus("/alert/json?poll=1", basic), 200);
  assert.equal(await fetchStatus(`/alert/json?poll=1&auth=${btoa(basic).replaceAll("=", "")}`), 200);
  assert.equal(await fetchStatus("/other/json?poll=1", basic), 403);
  assert.equal(await fetchStatus("/alert/publish", basic), 403);
  assert.equal(await fetchStatus("/alert/publish?message=done", "Bearer h00k"), 200);
});

Deno.test("a web page cannot publish by an image, which a browser requests by GET", async () => {
  const tokens = await Tokens.parse("s3cret phone all\n");
  for (const options of [{}, { tokens, anonymous: true }]) {
    await using served = serveDirectory(options);
    for (const [method, status] of [["GET", 403], ["HEAD", 404], ["PATCH", 404]] as const) {
      const response = await fetch(`${served.url}/alert/publish?message=x`, { method });
      await response.body?.cancel();
      assert.equal(response.status, status, method);
    }
    await using events = served.bus.subscribe(">", { from: "start", until: "now" });
    assert.equal((await events.next()).done, true);
  }
});

Deno.test("a server of ntfy is not started where other machines could use it without a token", async () => {
  await using bus = new MemoryBus();
  assert.throws(
    () => serveNtfy(bus, { hostname: "0.0.0.0", port: 0 }),
    new BusError(
      "invalid",
      "cannot serve ntfy on 0.0.0.0:0: other machines can reach it; pass tokens, or anonymous: true",
    ),
  );
});

Deno.test("the Priority that a browser or a proxy adds neither sets a priority nor selects messages", async () => {
  await using served = serveDirectory();
  for (const priority of ["u=3", "i", "u=1, i", "high, u=3"]) await post(`${served.url}/a`, "1", { priority });
  const response = await fetch(`${served.url}/a/json?poll=1`, { headers: { priority: "u=4" } });
  const message = { event: "message", topic: "a", message: "1" };
  assert.deepEqual(parseMessages(await response.text()), [message, message, message, { ...message, priority: 4 }]);
});

Deno.test("any publisher of the bus can add buttons and delete a notification", async () => {
  await using served = serveDirectory();
  await served.bus.publish("a", "1", { headers: { "sequence-id": "s", "actions": "copy, Copy, 1234" } });
  await served.bus.publish("a", "2", { headers: { actions: "malformed" } });
  await served.bus.publish("a", "", { headers: { "sequence-id": "s", "ntfy-event": "message_delete" } });
  const action = { id: "action1", action: "copy", label: "Copy", value: "1234", clear: false };
  assert.deepEqual(parseMessages(await (await fetch(`${served.url}/a/json?poll=1`)).text()), [
    { event: "message", topic: "a", message: "1", sequence_id: "s", actions: [action] },
    { event: "message", topic: "a", message: "2" },
    { event: "message_delete", topic: "a", sequence_id: "s" },
  ]);
});

Deno.test("a subscriber receives a delayed message with its parts when it is due", async () => {
  await using served = serveDirectory();
  const lines = new Lines((await fetch(`${served.url}/a/json`)).body ?? assert.fail());
  await post(`${served.url}/a/s`, "later", { in: "50ms", title: "T" });
  await lines.next();
  const message = { event: "message", topic: "a", message: "later", title: "T", sequence_id: "s" };
  assert.deepEqual(parseMessages(await lines.next() ?? ""), [message]);
});

Deno.test("a delay until 12am ends at midnight, and one until 12pm at noon", async () => {
  await using served = serveDirectory();
  for (const [at, hour] of [["tomorrow, 12am", 0], ["tomorrow, 12pm", 12]] as const) {
    const { time } = JSON.parse(await post(`${served.url}/a`, "1", { at }));
    assert.equal(new Date(time * 1000).getHours(), hour);
  }
});

Deno.test("a client that asks for stored messages receives live ones if the bus stores none", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using remote = new HubBus(hub.url.replace("http", "ws"));
  for (const source of [bus, remote]) {
    await using served = serveNtfy(source, { port: 0 });
    assert.equal(await (await fetch(`${served.url}/a/json?poll=1`)).text(), "");
    const lines = new Lines((await fetch(`${served.url}/a/raw?since=all`)).body ?? assert.fail());
    await bus.publish("a", "live");
    assert.deepEqual([await lines.next(), await lines.next()], ["", "live"]);
  }
});

Deno.test("one scheduled message stays when several with the same sequence id arrive at once", async () => {
  await using bus = new MemoryBus();
  await using inMemory = serveNtfy(bus, { port: 0 });
  await using inDirectory = serveDirectory();
  for (const { url } of [inMemory, inDirectory]) {
    await Promise.all([1, 2, 3, 4].map(() => post(`${url}/a/watchdog`, "silent", { in: "1h" })));
    assert.deepEqual(parseMessages(await (await fetch(`${url}/a/json?poll=1&scheduled=1`)).text()), [
      { event: "message", topic: "a", message: "silent", sequence_id: "watchdog" },
    ]);
  }
});

Deno.test("a message cancels only the scheduled messages with exactly its topic and sequence id", async () => {
  await using bus = new MemoryBus();
  await using served = serveNtfy(bus, { port: 0 });
  const schedule = (topic: string, sequence: string, when: object = { due: "2999-01-01" }) =>
    bus.publish(topic, "", { ...when, headers: { "sequence-id": sequence } });
  const listIds = async () => new Set((await bus.later.list()).map(({ id }) => id));
  for (const [topic, sequence] of [["a", "st"], ["abc", "st"], ["ab", "s"], ["ab", "stu"]]) {
    await schedule(topic, sequence);
  }
  await schedule("ab", "st", { cron: "0 3 1 1 *" });
  const others = await listIds();
  for (const _ of [1, 2]) await schedule("ab", "st");
  await ask(`${served.url}/ab/st/clear`, { method: "PUT" });
  assert.equal((await listIds()).size, others.size + 2);
  await post(`${served.url}/ab/st`, "now");
  assert.deepEqual(await listIds(), others);
});

Deno.test("a poll returns the stored and the scheduled messages that meet all its conditions", async () => {
  await using served = serveDirectory();
  const { id } = await served.bus.publish("a", "1", { headers: { title: "T", tags: "x,y" } });
  await served.bus.publish("a", "12", { headers: { title: "T2", tags: "x", priority: "5" } });
  await served.bus.publish("a", "later", { headers: { title: "T", priority: "5" }, due: "2100-01-01" });
  for (
    const [query, ...expected] of [
      [`id=${id}`, "1"],
      ["message=1", "1"],
      ["title=T", "1", "later"],
      ["tags=x", "1", "12"],
      ["tags=x,y", "1"],
      ["priority=3,4", "1"],
      ["title=T&priority=5", "later"],
      ["since=latest", "12"],
      [`since=${Date.parse("2099-01-01") / 1000}`, "later"],
      [`since=${Date.parse("2101-01-01") / 1000}`],
    ]
  ) {
    const [, text] = await ask(`${served.url}/a/raw?poll=1&scheduled=1&${query}`);
    assert.deepEqual(text.split("\n").slice(0, -1), expected, query);
  }
});

Deno.test("a scheduled message stays when the bus refuses the one that replaces it", async () => {
  await using served = serveDirectory();
  await post(`${served.url}/a/s`, "1", { in: "1h" });
  mock.method(served.bus, "publishBatch", () => Promise.resolve([new BusError("unavailable", "the disk is gone")]));
  assert.equal((await ask(`${served.url}/a/s`, { method: "POST" }))[0], 503);
  assert.equal((await served.bus.later?.list())?.length, 1);
});

Deno.test("a client that may not publish does not make the server search the scheduled messages", async () => {
  await using bus = new MemoryBus();
  await using served = serveNtfy(bus, { port: 0, tokens: await Tokens.parse("s3cret phone sub=a\n") });
  const list = mock.method(bus.later, "list");
  assert.equal((await ask(`${served.url}/a/s`, { method: "POST", headers: bearer("s3cret") }))[0], 403);
  assert.equal(list.mock.callCount(), 0);
});

Deno.test("a client replaces, lists and cancels the scheduled messages of a bus behind a hub", async () => {
  await using directory = serveDirectory();
  await using hub = await serveHub(directory.bus, { port: 0, dashboard: false });
  await using bus = new HubBus(hub.url.replace("http", "ws"));
  await using served = serveNtfy(bus, { port: 0 });
  for (const text of ["1", "2"]) await post(`${served.url}/a/s`, text, { in: "1h" });
  assert.deepEqual(parseMessages(await (await fetch(`${served.url}/a/json?poll=1&sched=1`)).text()), [{
    event: "message",
    message: "2",
    sequence_id: "s",
    topic: "a",
  }]);
  await (await fetch(`${served.url}/a/s`, { method: "DELETE" })).text();
  assert.match(await (await fetch(`${served.url}/a/json?poll=1&since=soon`)).text(), /40008/);
  const { id } = JSON.parse(await post(`${served.url}/a`, "1", { in: "1h" }));
  await (await fetch(`${served.url}/a/${encodeURIComponent(id)}`, { method: "DELETE" })).text();
  assert.deepEqual(await directory.bus.later?.list(), []);
});

Deno.test("on a bus that cannot list delayed events, only a message without a delay takes a sequence id", async () => {
  await using directory = serveDirectory();
  await using ninep = await serveNinep(directory.bus, { listen: "tcp:127.0.0.1:0" });
  await using ninepBus = new NinepBus(ninep.addresses[0]);
  await using hub = await serveHub(ninepBus, { port: 0, dashboard: false });
  await using hubBus = new HubBus(hub.url);
  for (const bus of [ninepBus, hubBus]) {
    await using served = serveNtfy(bus, { port: 0 });
    assert.equal(JSON.parse(await post(`${served.url}/a/s`, "1")).message, "1");
    assert.match(await post(`${served.url}/a/s`, "1", { in: "1h" }), /cannot replace scheduled messages/);
    assert.match(await (await fetch(`${served.url}/a/json?poll=1&sched=1`)).text(), /cannot list scheduled messages/);
  }
});

Deno.test("a WebSocket receives each message of a replay that is longer than its buffer", async () => {
  await using served = serveDirectory();
  const texts = Array.from({ length: 200 }, (_, at) => `${at}`.padEnd(4000, "x"));
  for (const text of texts) await served.bus.publish("a", text);
  const socket = new WebSocket(`${served.url}/a/ws?poll=1`);
  const received: string[] = [];
  socket.onmessage = ({ data }) => received.push(JSON.parse(data).message);
  await within(new Promise((resolve) => socket.onclose = resolve), "the end of the poll");
  assert.deepEqual(received, texts);
});

Deno.test("a page of an allowed origin may publish by PUT", async () => {
  const origin = "https://example.com";
  await using served = serveDirectory({ allowedOrigins: [origin] });
  const response = await fetch(`${served.url}/a`, { method: "OPTIONS", headers: { origin } });
  await response.body?.cancel();
  assert.match(response.headers.get("access-control-allow-methods") ?? "", /PUT/);
});
