/** serveHub, with which a program runs a hub. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { MemoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { BusError } from "../../../mod.ts";
import { takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { fetchStatus } from "../auth/access_requests.ts";
import { EventStream } from "./event_stream.ts";
import { LocalHub } from "./local_hub.ts";

Deno.test("a served hub delivers events until it is closed, and leaves the bus open", async () => {
  await using bus = new MemoryBus();
  const served = await serveHub(bus, { port: 0 });
  assert.match(served.url, /^http:\/\/127\.0\.0\.1:[1-9]\d*$/);
  await using remote = await openRawBus(served.url.replace("http", "ws"));
  await using colors = remote.subscribe("color");
  await colors.ready;
  await bus.publish("color", "red");
  assert.deepEqual(await takeTexts(colors, 1), ["red"]);
  assert.equal(served.hub.stats.delivered, 1);

  await Promise.all([served.close(), served.close()]);
  await assert.rejects(fetch(`${served.url}/healthz`), TypeError);
  assert.equal((await bus.publish("color", "green")).id, "2");
});

Deno.test("a served hub has a dashboard unless the program disables it", async () => {
  await using bus = new MemoryBus();
  for (const dashboard of [true, false]) {
    await using served = await serveHub(bus, { port: 0, dashboard });
    const response = await fetch(served.url);
    await response.body?.cancel();
    assert.equal(response.status, dashboard ? 200 : 404);
  }
});

Deno.test("a served hub accepts clients with a token, and others only if the program allows them", async () => {
  await using bus = new MemoryBus();
  const tokens = await Tokens.parse("s3cret alice all");
  for (const anonymous of [true, false]) {
    await using served = await serveHub(bus, { port: 0, tokens, anonymous });
    const publish = async (headers: Record<string, string>) => {
      const response = await fetch(`${served.url}/pub/color`, { method: "POST", body: "red", headers });
      await response.body?.cancel();
      return response.status;
    };
    assert.equal(await publish({ authorization: "Bearer s3cret" }), 200);
    assert.equal(await publish({}), anonymous ? 200 : 401);
  }
});

Deno.test("serveHub rejects an address that other machines can reach if it has no tokens", async () => {
  await using bus = new MemoryBus();
  await assert.rejects(
    serveHub(bus, { hostname: "0.0.0.0", port: 0 }),
    new BusError(
      "invalid",
      "cannot serve a hub on 0.0.0.0:0: other machines can reach it; pass tokens, or anonymous: true",
    ),
  );
});

Deno.test("a second hub on a port fails, and the error names the remedy", async () => {
  await using bus = new MemoryBus();
  await using served = await serveHub(bus, { port: 0 });
  const port = Number(new URL(served.url).port);
  await assert.rejects(serveHub(bus, { port }), {
    name: "BusError",
    message:
      `cannot listen at 127.0.0.1:${port}: address already in use; stop the program there or choose another port`,
  });
});

Deno.test("serveHub rejects if it cannot subscribe to the bus", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`unix:${directory.path}/nothing`);
  await assert.rejects(serveHub(bus, { port: 0 }), { name: "BusError", message: /^cannot connect to unix:/ });
});

Deno.test("a hub takes only its own and the allowed origins and hosts, for HTTP and WebSocket alike", async () => {
  await using hub = await LocalHub.start("mem:", { allowedOrigins: ["https://app.example"] });
  const host = `127.0.0.1:${hub.port}`;
  const upgrade = {
    Connection: "Upgrade",
    Upgrade: "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": btoa("sixteen bytes..."),
  };
  for (
    const [headers, isAllowed] of [
      [{ Host: host, Origin: `http://${host}` }, true],
      [{ Host: host, Origin: "https://app.example" }, true],
      [{ Host: host, Origin: "https://evil.example" }, false],
      [{ Host: host, Origin: "http://127.0.0.1:1" }, false],
      [{ Host: "192.0.2.1" }, false],
      [{ Host: "app.example" }, true],
      [{ Host: "evil.example", Origin: "http://evil.example" }, false],
    ] as const
  ) {
    const statuses = [
      await fetchStatus(hub.port, headers, "GET /metrics"),
      await fetchStatus(hub.port, { ...headers, ...upgrade }, "GET /"),
    ];
    assert.deepEqual(statuses, isAllowed ? [200, 101] : [403, 403], JSON.stringify(headers));
  }
});

Deno.test("a hub on the transport ws stops without formatting a stack for each client", async () => {
  await using bus = new MemoryBus();
  await using served = await serveHub(bus, { port: 0, transport: "ws" });
  const sockets = Array.from({ length: 10 }, () => new WebSocket(served.url.replace("http", "ws")));
  await Promise.all(sockets.map((socket) => once(socket, "open")));
  const closed = Promise.all(sockets.map((socket) => once(socket, "close")));
  const formatted: string[] = [];
  const { prepareStackTrace } = Error;
  Error.prepareStackTrace = ({ message }) => formatted.push(message);
  try {
    await served.close();
    await closed;
  } finally {
    Error.prepareStackTrace = prepareStackTrace;
  }
  assert(formatted.length < sockets.length, formatted.join("\n"));
});

Deno.test("a full hub logs once which option accepts more connections", async () => {
  const log: string[] = [];
  await using hub = await LocalHub.start("mem:", { maxConnections: 2, log: (line) => log.push(line) });
  await using _first = await EventStream.open(`${hub.url}/sub/color`);
  await using _second = await EventStream.open(`${hub.url}/sub/color`);
  for (let i = 0; i < 2; i++) await assert.rejects(EventStream.open(`${hub.url}/sub/color`), /too many connections/);
  assert.deepEqual(log, [
    "refused a connection: there are 2 connections, the maximum; for more, raise --max-connections",
  ]);
});

Deno.test("a hub buffers only a few kilobytes of an event stream for a connection that is blocked", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`);
  await bus.publishBatch(Array(500).fill({ topic: "n", payload: "x".repeat(500) }));
  await using served = await serveHub(bus, { port: 0 });
  const path = "/sub/n?replay=all&until=now";
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const response = fetch(`http://127.0.0.1:${listener.addr.port}${path}`);
  const connection = await listener.accept();
  const write = connection.write.bind(connection);
  const lengths: number[] = [];
  connection.write = async (bytes) => {
    // The first write blocks for as long as another client takes to read all events.
    if (lengths.push(bytes.length) === 1) await (await fetch(served.url + path)).text();
    return await write(bytes);
  };
  served.accept(connection);
  assert.equal((await (await response).text()).match(/x{500}/g)?.length, 500);
  assert(Math.max(...lengths) < 32 * 1024, `${lengths}`);
});

Deno.test("a hub on the transport ws disconnects a client that sends hundreds of headers", async () => {
  const log: string[] = [];
  await using hub = await LocalHub.start("mem:", { transport: "ws", log: (line) => log.push(line) });
  const request = (length: number) =>
    fetch(`${hub.url}/healthz`, {
      method: "HEAD",
      headers: Array.from({ length }, (_, i): [string, string] => [`x${i}`, "1"]),
    });
  assert.equal((await request(190)).status, 200);
  await assert.rejects(request(201));
  assert.match(log.join(), /the client sent more than 200 headers/);
});
