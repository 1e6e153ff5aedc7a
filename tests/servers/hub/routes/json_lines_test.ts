/** `GET /sub/FILTER` with JSON lines, and the parameters that select the start and the end of a stream. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus, systemClock } from "../../../../lib/backends/mod.ts";
import { isTimeSliceOver } from "../../../../lib/platform/async/event_loop.ts";
import { createIncreasingClock } from "../../../../lib/platform/time/clock.ts";
import { ALL_PERMISSIONS } from "../../../../lib/servers/auth/access.ts";
import { Access, serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { make, nameAt } from "../../../backends/directory/bus_files.ts";
import { until, within } from "../../../support/deadline.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { BytesReader, writeAll } from "../bytes_reader.ts";
import { EventStream } from "../event_stream.ts";
import { RawWebSocket } from "../raw_websocket.ts";
import { ServedDirectory } from "../served_directory.ts";

/** An object on a line. */
type Line = Readonly<Record<string, unknown>>;

/** Reads a stream until it ends. */
async function readLines(url: string, headers: Record<string, string> = {}): Promise<Line[]> {
  const response = await fetch(url, { headers: { accept: "application/x-ndjson", ...headers } });
  const text = await within(response.text(), "the end of the stream");
  assert.equal(response.status, 200, text);
  return text.split("\n").slice(0, -1).map((line) => JSON.parse(line));
}

/** Reads a stream until it ends. Returns the payloads of its events. */
async function fetchPayloads(url: string): Promise<unknown[]> {
  return (await readLines(url)).map(({ payload }) => payload);
}

Deno.test("a stream has an event on each line, as ollie sub -f json prints it, and its position", async () => {
  await using served = await ServedDirectory.start();
  const events = [];
  for (const payload of ["red", '{"n":\n12345678901234567890}', Uint8Array.of(255)]) {
    events.push(await served.bus.publish("color", payload));
  }
  const response = await fetch(`${served.url}/sub/color?replay=all&until=now&format=ndjson`);
  assert.equal(response.headers.get("content-type"), "application/x-ndjson; charset=utf-8");
  const payloads = [
    '"payload":"red"',
    '"payload":{"n": 12345678901234567890},"payload_base64":"eyJuIjoKMTIzNDU2Nzg5MDEyMzQ1Njc4OTB9"',
    '"payload":null,"payload_base64":"/w=="',
  ];
  assert.equal(
    (await response.text()).replace(/,"position":"[^"]+"\}$/gm, "}"),
    events.map(({ id, time }, i) => `{"id":"${id}","time":"${time}","topic":"color",${payloads[i]}}\n`).join(""),
  );
});

Deno.test("a client asks for lines by Accept or by format=", async () => {
  await using served = await ServedDirectory.start();
  for (
    const [accept, format, type] of [
      ["application/x-ndjson", "", "application/x-ndjson"],
      ["text/html, application/jsonl;q=0.5", "", "application/x-ndjson"],
      ["application/cloudevents+json", "", "application/x-ndjson"],
      ["*/*", "", "text/event-stream"],
      ["text/event-stream", "&format=ndjson", "application/x-ndjson"],
      ["application/x-ndjson", "&format=sse", "text/event-stream"],
    ]
  ) {
    const response = await fetch(`${served.url}/sub/n?wait=0${format}`, { headers: { accept } });
    await response.body?.cancel();
    assert.equal(response.headers.get("content-type"), `${type}; charset=utf-8`, accept);
  }
});

Deno.test("a stream has the events of several filters, each once", async () => {
  await using served = await ServedDirectory.start();
  for (const topic of ["a", "b.c", "c", "d", "a+b"]) await served.bus.publish(topic, topic);
  const url = `${served.url}/sub`;
  assert.deepEqual(await fetchPayloads(`${url}/a?topic=b.>&topic=*.c&wait=0&replay=all`), ["a", "b.c"]);
  assert.deepEqual(await fetchPayloads(`${url}?topic=a%2Bb&topic=c&wait=0&replay=all`), ["c", "a+b"]);
  assert.deepEqual(await fetchPayloads(`${url}?topic=a+b&wait=0&replay=all`), ["a+b"]);
});

Deno.test("a stream begins and ends where its parameters say", async () => {
  await using served = await ServedDirectory.start();
  const hour = 3_600_000_000_000n;
  await using old = new DirectoryBus(served.path, { clock: () => systemClock() - 2n * hour });
  const { time } = await old.publish("a", "0");
  await old.publish("b", "1");
  // Wait until the hub has found both events. Otherwise, it could send them after the next ones, despite their dates.
  await until(
    "both are there",
    async () => (await fetchPayloads(`${served.url}/sub/%3E?replay=all&wait=0`)).length === 2,
  );
  await served.bus.publish("a", "2");
  const { id } = await served.bus.publish("a", "3");
  await served.bus.publish("b", "4");
  for (
    const [parameters, payloads] of [
      ["replay=all&until=now", [0, 1, 2, 3, 4]],
      ["replay=2&until=now", [3, 4]],
      ["replay=latest&until=now", [3, 4]],
      ["since=1h&until=now", [2, 3, 4]],
      [`since=${time}&until=1h`, [0, 1]],
      [`since=${time.replace("Z", "+00:00")}&until=1h`, [0, 1]],
      [`after=${encodeURIComponent(id)}&until=now`, [4]],
      ["replay=all&limit=2", [0, 1]],
      ["replay=all&until=now&limit=9", [0, 1, 2, 3, 4]],
    ] as const
  ) {
    assert.deepEqual(await fetchPayloads(`${served.url}/sub/%3E?${parameters}`), payloads, parameters);
  }
});

Deno.test("Server-Sent Events take the same parameters", async () => {
  await using served = await ServedDirectory.start();
  for (const payload of ["1", "2", "3"]) await served.bus.publish("n", payload);
  await using stream = await EventStream.open(`${served.url}/sub/n?topic=m&replay=all&limit=2`);
  const data = [(await stream.event()).data, (await stream.event()).data];
  assert.deepEqual(data.map((text) => JSON.parse(text).payload), [1, 2]);
  assert.equal(await stream.next(), undefined);
});

Deno.test("a client that polls gets all stored events", async () => {
  await using served = await ServedDirectory.start();
  for (const payload of ["1", "2", "3"]) await served.bus.publish("n", payload);
  assert.deepEqual(await fetchPayloads(`${served.url}/sub/n?replay=all&wait=300`), [1, 2, 3]);
  assert.deepEqual(await fetchPayloads(`${served.url}/sub/n?replay=all&wait=300&limit=2`), [1, 2]);
});

/** Permissions that take the rest of the turn to check. */
class SlowAccess extends Access {
  override mayReceive(topic: string): boolean {
    while (!isTimeSliceOver());
    return super.mayReceive(topic);
  }
}

Deno.test("a client that polls gets all stored events from a busy hub", async () => {
  const access = new SlowAccess(ALL_PERMISSIONS);
  await using served = await ServedDirectory.start({ tokens: { authenticate: () => Promise.resolve(access) } });
  for (const payload of ["1", "2", "3", "4", "5"]) await served.bus.publish("n", payload);
  for (const [end, payloads] of [["limit=4", [1, 2, 3, 4]], ["wait=300", [1, 2, 3, 4, 5]]] as const) {
    const lines = await readLines(`${served.url}/sub/n?replay=all&${end}`, { authorization: "Bearer t" });
    assert.deepEqual(lines.map(({ payload }) => payload), payloads);
  }
});

Deno.test("a client that polls waits for the first event if there is none", async () => {
  await using served = await ServedDirectory.start();
  const { id } = await served.bus.publish("n", "1");
  for (const [i, from] of ["replay=0", "replay=all", `after=${encodeURIComponent(id)}`].entries()) {
    const response = await fetch(`${served.url}/sub/m${i}?${from}&wait=300&format=ndjson`);
    await served.bus.publish("n", "2");
    await served.bus.publish(`m${i}`, "3");
    assert.equal((await within(response.json(), "the end of the stream")).payload, 3, from);
  }
});

Deno.test("a client that polls gets no line if no event comes in time", async () => {
  await using served = await ServedDirectory.start();
  assert.deepEqual(await readLines(`${served.url}/sub/n?wait=1`), []);
  assert.deepEqual(await readLines(`${served.url}/sub/n?replay=all&wait=1`), []);
  assert.equal(await served.streams(), 0);
});

Deno.test("a connection that has polled can become a WebSocket", async () => {
  await using served = await ServedDirectory.start();
  const port = Number(new URL(served.url).port);
  using connection = await Deno.connect({ hostname: "127.0.0.1", port });
  const request = `GET /sub/n?wait=0&format=ndjson HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\n\r\n`;
  await writeAll(connection, new TextEncoder().encode(request));
  assert.match(await new BytesReader(connection).takeUntil("\r\n0\r\n\r\n") ?? "", /^HTTP\/1\.1 200 OK\r\n/);
  using peer = await RawWebSocket.over(connection);
  await peer.subscribe("n");
  for (let payload = 0; payload < 10; payload++) {
    await peer.say({ type: "n", payload });
    assert.equal((await peer.hear()).payload, payload);
  }
});

Deno.test("a client that polls misses nothing between its first two requests", async () => {
  await using served = await ServedDirectory.start();
  for (const payloads of [["1"], ["2", "3"]]) {
    const response = await fetch(`${served.url}/sub/n?wait=0&format=ndjson`);
    assert.equal(await response.text(), "");
    const position = response.headers.get("ollie-position");
    for (const payload of payloads) await served.bus.publish("n", payload);
    assert.deepEqual(await fetchPayloads(`${served.url}/sub/n?wait=300&after=${position}`), payloads.map(Number));
  }
});

/** Polls, two events at a time, until there is none. Returns each payload once, in order, and the last position. */
async function poll(url: string, from: string): Promise<{ payloads: unknown[]; from: string }> {
  const payloads: number[] = [];
  for (let lines; (lines = await readLines(`${url}?${from}&limit=2&wait=0`)).length > 0;) {
    for (const { payload } of lines) payloads.push(Number(payload));
    const position = lines.findLast(({ position }) => position !== undefined)?.position;
    from = `after=${encodeURIComponent(String(position))}`;
  }
  return { payloads, from };
}

Deno.test("a client that polls after the last position gets all events, however late, and then none", async () => {
  await using served = await ServedDirectory.start();
  const url = `${served.url}/sub/é`;
  for (const payload of ["1", "2", "3", "4", "5"]) await served.bus.publish("é", payload);
  const { payloads, from } = await poll(url, "replay=all");
  assert.deepEqual(payloads, [1, 2, 3, 4, 5]);
  await using slow = new DirectoryBus(served.path, {
    clock: createIncreasingClock(() => systemClock() - 60_000_000_000n),
  });
  for (const payload of ["6", "7", "8", "9", "10"]) await slow.publish("é", payload);
  await until("all are there", async () => (await fetchPayloads(`${url}?replay=all&wait=0`)).length === 10);
  await served.bus.publish("é", "11");
  assert.deepEqual((await poll(url, from)).payloads, [6, 7, 8, 9, 10, 11]);
});

Deno.test("a client that resumes after a position misses no late event, even if the hub was restarted", async () => {
  await using served = await ServedDirectory.start();
  await served.bus.publish("n", "1");
  const [line] = await readLines(`${served.url}/sub/n?wait=0&replay=all`);
  await served.stop();
  await using slow = new DirectoryBus(served.path, { clock: () => systemClock() - 60_000_000_000n });
  await slow.publish("n", "0");
  await slow.publish("m", "0");
  await using bus = new DirectoryBus(served.path);
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  const after = async (name: string) =>
    await fetchPayloads(`${hub.url}/sub/n?wait=0&after=${encodeURIComponent(String(line[name]))}`);
  assert.deepEqual(await after("id"), [0]);
  assert.deepEqual(await after("position"), [0]);
});

Deno.test("a late Server-Sent Event has its id in the data, and a position as any other", async () => {
  await using served = await ServedDirectory.start();
  await served.bus.publish("n", "1");
  const [{ position }] = await readLines(`${served.url}/sub/n?wait=0&replay=all`);
  await served.stop();
  await using slow = new DirectoryBus(served.path, { clock: () => systemClock() - 60_000_000_000n });
  const { id, time } = await slow.publish("n", "0");
  await using bus = new DirectoryBus(served.path);
  await bus.publish("n", "2");
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  const response = await fetch(`${hub.url}/sub/n?until=now&after=${encodeURIComponent(String(position))}`);
  const blocks = (await within(response.text(), "the end of the stream")).split("\n\n");
  const [late] = blocks.filter((block) => block.includes(id));
  const [, after, data] = /^id: (.*)\ndata: (.*)$/.exec(late) ?? [];
  assert.equal(data, `{"type":"n","id":"","payload":0,"at":"${id}","time":"${time}"}`);
  assert.deepEqual(await fetchPayloads(`${hub.url}/sub/n?wait=0&after=${encodeURIComponent(after)}`), [2]);
});

Deno.test("a gap is a line without a payload, after which a client resumes", async () => {
  await using served = await ServedDirectory.start();
  const names = Array.from({ length: 6 }, (_, i) => nameAt(i));
  make(served.path, names, "x");
  await pruneDirectory(served.path, { keep: 2 });
  const url = `${served.url}/sub/n?until=now&after=`;
  const collectIds = (lines: readonly Line[]) => lines.map(({ id }) => id);
  const [gap, ...events] = await readLines(url + encodeURIComponent(names[1]));
  assert.deepEqual(Object.keys(gap), ["id", "time", "gap", "position"]);
  assert.match(String(gap.gap), /were removed before they were read$/);
  assert.deepEqual(collectIds(events), names.slice(4));
  assert.deepEqual(collectIds(await readLines(url + encodeURIComponent(String(gap.position)))), names.slice(4));
});

Deno.test("a client that polls gets a gap once, and waits for an event after it", async () => {
  await using served = await ServedDirectory.start();
  const names = Array.from({ length: 3 }, (_, i) => nameAt(i));
  make(served.path, names, "x");
  await pruneDirectory(served.path, { keep: 0 });
  const lines = readLines(`${served.url}/sub/n?wait=300&after=${encodeURIComponent(names[0])}`);
  await until("the client waits", async () => await served.streams() === 1);
  await served.bus.publish("n", "1");
  assert.deepEqual((await lines).map((line) => "gap" in line ? "gap" : line.payload), ["gap", 1]);
});

Deno.test("an event that cannot be read is a line with the error", async () => {
  await using served = await ServedDirectory.start();
  const names = [nameAt(0), nameAt(1)];
  make(served.path, names, "x");
  Deno.truncateSync(`${served.path}/events/${names[0]}`, 11 * 1024 * 1024);
  const [unreadable, event] = await readLines(`${served.url}/sub/n?replay=all&until=now`);
  assert.deepEqual(Object.keys(unreadable), ["id", "time", "error", "code", "position"]);
  assert.equal(unreadable.code, "unreadable");
  assert.match(String(unreadable.error), /its payload has 11534336 bytes/);
  assert.deepEqual([unreadable.id, event.id], names);
});

Deno.test("a client with a token gets a gap without ids, and needs a permission for each filter", async () => {
  await using served = await ServedDirectory.start({ tokens: await Tokens.parse("t alice sub=n sub=m\n") });
  make(served.path, [nameAt(0), nameAt(1), nameAt(2)], "x");
  await pruneDirectory(served.path, { keep: 1 });
  const headers = { authorization: "Bearer t" };
  const [gap] = await readLines(
    `${served.url}/sub/n?topic=m&until=now&after=${encodeURIComponent(nameAt(0))}`,
    headers,
  );
  assert.deepEqual(Object.keys(gap), ["time", "gap", "position"]);
  const refused = await fetch(`${served.url}/sub/n?topic=color`, { headers });
  assert.deepEqual([refused.status, await refused.text()], [
    403,
    'alice may not subscribe to "color", only to "n", "m"\n',
  ]);
});

Deno.test("a client can also read a bus without stored events as lines, with the headers of its events", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  const response = await fetch(`${hub.url}/sub/n?limit=1`, { headers: { accept: "application/x-ndjson" } });
  const { id, time } = await bus.publish("n", "1", { headers: { "content-type": "text/plain" } });
  const event = { id, time, topic: "n", payload: "1", headers: { "content-type": "text/plain" }, position: id };
  assert.deepEqual(JSON.parse(await response.text()), event);
});

Deno.test("invalid and contradictory parameters are refused with the reason", async () => {
  await using served = await ServedDirectory.start();
  for (
    const [path, line] of [
      ["/sub", /^the filter is missing; write \/sub\/FILTER or \/sub\?topic=FILTER$/],
      ["/sub/a?topic=b..c", /^the filter "b\.\.c" has an empty segment/],
      ["/sub/a.b.c.d.e.f.g.h.i.j.k.*.*", /may have only 12:/],
      ["/sub/a?limit=0", /^limit= takes a number of events, at least 1, not "0"$/],
      ["/sub/a?limit=1.5", /^limit= takes a number of events/],
      ["/sub/a?limit=", /^limit= takes a number of events/],
      ["/sub/a?wait=301", /^wait= takes a number of seconds, at most 300, not "301"$/],
      ["/sub/a?wait=soon", /^wait= takes a number of seconds/],
      ["/sub/a?since=yesterday", /^since= takes a length of time such as 10m, or a time, not "yesterday"$/],
      ["/sub/a?since=10", /^since= takes a length of time/],
      ["/sub/a?replay=all&until=2026-13-01", /^until= cannot be "2026-13-01": there is no such time; /],
      ["/sub/a?format=xml", /^format= takes sse, ndjson, cloudevents, not "xml"$/],
      ["/sub/a?from=now", /^unknown parameter "from"; write replay=, which takes all, /],
      ["/sub/a?colour=1", /^unknown parameter "colour"; use topic=, after=, .*lastEventId=$/],
      ["/sub/a?limit=1&limit=2", /^limit= is there more than once; only topic= can be repeated$/],
      ["/sub/a?since=1h&replay=all", /^replay= and since= both say where to begin; use one of them$/],
      ["/sub/a?replay=latest&until=1h", /^the latest events are known only for the present, not for an end time/],
      ["/sub/a?wait=1&until=now", /^until= and wait= both say where to end; use one of them$/],
      ["/sub/a?until=now", /^the stream would end before it begins; say where to begin with replay=/],
      ["/sub/a?since=1h&until=2h", /^the stream would end before it begins/],
      ["/sub/a?after=nothing", /^"nothing" is not the id of an event/],
    ] as const
  ) {
    const response = await fetch(`${served.url}${path}`);
    const text = (await response.text()).trimEnd();
    assert.equal(response.status, 400, `${path}: ${text}`);
    assert.match(text, line, path);
  }
  assert.equal(await served.streams(), 0);
});
