/** A hub in a program's own server of `node:http` touches only its prefix, and no request harms that server. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener, type ServerResponse } from "node:http";
import { type AddressInfo, connect, type Socket } from "node:net";
import { Access, createHubHandler, type HubHandler, type HubHandlerOptions } from "../../../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { handshakeText } from "../../hub/raw_websocket.ts";

/** Starts a server with a hub below `/bus`. It checks at its end that the hub has logged nothing. */
async function startHost(
  options: Omit<HubHandlerOptions, "anonymous"> = {},
  createListener = (hub: HubHandler): RequestListener => hub.handleRequest,
) {
  const bus = new MemoryBus();
  const logged: string[] = [];
  const log = (message: string) => void logged.push(message);
  const hub = await createHubHandler(bus, { prefix: "/bus", anonymous: true, log, ...options });
  const server = createServer(createListener(hub)).on("upgrade", hub.handleUpgrade).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const sockets: Socket[] = [];
  return {
    hub,
    server,
    port,
    /** Sends a text on a new connection. */
    send(text: string) {
      const socket = connect(port, "127.0.0.1").setEncoding("latin1").on("error", () => {});
      sockets.push(socket);
      let received = "";
      socket.on("data", (chunk) => received += chunk).write(text);
      return {
        socket,
        receive: (pattern: RegExp) => until(`${pattern}`, () => pattern.test(received)),
        receiveAll: () => until("the end of the connection", () => socket.closed).then(() => received),
      };
    },
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      await hub.close();
      await new Promise((resolve) => server.close(resolve));
      await bus.close();
      assert.deepEqual(logged, []);
    },
  };
}

function formatRequest(methodAndPath: string, ...headers: string[]): string {
  return [`${methodAndPath} HTTP/1.1`, "host: localhost", ...headers, "", ""].join("\r\n");
}

const OTHER_UPGRADES = [
  handshakeText(80, { path: "/chat" }),
  handshakeText(80, { path: "/busy" }),
  handshakeText(80, { path: "/chat/../bus/" }),
  handshakeText(80, { path: "http://localhost/bus/" }),
  formatRequest("GET /bus/healthz", "connection: upgrade", "upgrade: foo"),
];

Deno.test("a mounted hub opens the WebSockets below its prefix", async () => {
  await using host = await startHost();
  for (const path of ["/bus", "/bus/", "/bus?a=b"]) {
    await host.send(handshakeText(80, { path })).receive(/^HTTP\S+ 101/);
  }
});

Deno.test("a mounted hub leaves other upgrades to another listener", async () => {
  await using host = await startHost();
  host.server.headersTimeout = 1;
  host.server.on("upgrade", (request, socket) => request.url === "/none" || socket.pipe(socket));
  const clients = OTHER_UPGRADES.map((request) => host.send(request));
  // The hub closes this one when the time for the earlier ones is over, too.
  assert.equal(await host.send(handshakeText(80, { path: "/none" })).receiveAll(), "");
  for (const client of clients) {
    client.socket.end("echo");
    assert.equal(await client.receiveAll(), "echo");
  }
});

Deno.test("a mounted hub refuses other upgrades if there is no other listener", async () => {
  await using host = await startHost();
  for (const request of OTHER_UPGRADES) {
    assert.match(await host.send(request).receiveAll(), /^HTTP\S+ (404 .*this path has none|400 .*another protocol)/s);
  }
});

Deno.test("a mounted hub handles one request of a connection at a time", async () => {
  const tokens: string[] = [];
  const authenticate = (
    token: string,
  ) => (tokens.push(token), Promise.resolve(new Access({ name: token, subscribe: ["a"] })));
  await using host = await startHost({ tokens: { authenticate } });
  const ask = (path: string, token: string) => formatRequest(`GET /bus/${path}`, `authorization: Bearer ${token}`);
  const client = host.send(ask("sub/a?limit=1", "first") + ask("access", "second") + ask("access", "third"));
  await client.receive(/^HTTP\S+ 200/);
  assert.deepEqual(tokens, ["first"]);
  await host.hub.hub.publishBatch([{ topic: "a", payload: new Uint8Array(1) }]);
  await client.receive(/"second".*"third"/s);
});

Deno.test("a mounted hub answers pipelined requests that a middleware passes on in another order", async () => {
  const calls: (() => void)[] = [];
  await using host = await startHost({}, (hub) => (request, response) => {
    if (calls.unshift(() => hub.handleRequest(request, response)) === 2) calls.forEach((call) => call());
  });
  await host.send(formatRequest("GET /bus/healthz") + formatRequest("GET /bus/none")).receive(/ 200 .* 404 /s);
});

Deno.test("a mounted hub closes a connection with too many waiting requests, and ends them", async () => {
  const handled: Promise<void>[] = [];
  await using host = await startHost(
    {},
    (hub) => (request, response) => handled.push(hub.handleRequest(request, response)),
  );
  await host.send(formatRequest("GET /bus/sub/a").repeat(200)).receiveAll();
  await within(Promise.all(handled), "the end of the requests");
});

Deno.test("a mounted hub ends a request whose client disconnects", async () => {
  const handled: Promise<void>[] = [];
  await using host = await startHost(
    {},
    (hub) => (request, response) => handled.push(hub.handleRequest(request, response)),
  );
  const requests = [
    formatRequest("GET /bus/sub/a"),
    formatRequest("POST /bus/pub/a", "content-length: 10") + "half",
    formatRequest("POST /bus/pub/a", "transfer-encoding: chunked") + "4\r\nhalf",
  ];
  for (const request of requests) {
    const { socket } = host.send(request);
    await once(host.server, "request");
    socket.resetAndDestroy();
  }
  await within(Promise.all(handled), "the end of the requests");
  assert.equal(host.hub.hub.stats.published, 0);
});

Deno.test("a mounted hub refuses malformed requests", async () => {
  await using host = await startHost();
  const hosts = ["[", "a b", "a:99999", "a/bus", "a@b"];
  const requests = [
    ...["GET /bus/%", "GET /bus/sub/%ff", "GET //", "GET http://[/bus/", "TRACE /bus/"].map((line) =>
      formatRequest(line)
    ),
    ...hosts.map((name) => formatRequest("GET /bus/healthz").replace("localhost", name)),
    ...hosts.map((name) => handshakeText(80, { path: "/bus/", headers: { Host: name } })),
  ];
  for (const request of requests) await host.send(request).receive(/^HTTP\S+ 40[04] /);
});

Deno.test("a mounted hub ignores a request that a middleware has answered", async () => {
  const handled: Promise<void>[] = [];
  await using host = await startHost({}, (hub) => (request, response) => {
    response.writeHead(401).end();
    handled.push(hub.handleRequest(request, response));
  });
  await host.send(formatRequest("POST /bus/pub/a", "content-length: 0")).receive(/^HTTP\S+ 401/);
  await Promise.all(handled);
  assert.equal(host.hub.hub.stats.published, 0);
});

Deno.test("a mounted hub keeps the connection if a middleware responds before it", async () => {
  let current: ServerResponse | undefined;
  const authenticate = () => (current?.writeHead(503).end(), Promise.resolve(undefined));
  await using host = await startHost({ tokens: { authenticate } }, (hub) => (request, response) => {
    hub.handleRequest(request, current = response);
  });
  const client = host.send(formatRequest("GET /bus/access", "authorization: Bearer slow"));
  await client.receive(/ 503 /);
  client.socket.write(formatRequest("GET /bus/healthz"));
  await client.receive(/ 200 /);
});

Deno.test("a mounted hub keeps the cookie that a middleware has set", async () => {
  await using host = await startHost({}, (hub) => (request, response) => {
    hub.handleRequest(request, response.setHeader("set-cookie", "session=1"));
  });
  await host.send(formatRequest("DELETE /bus/login")).receive(/session=1.*ollie=/s);
});

Deno.test("a mounted hub streams through a middleware whose write takes no callback", async () => {
  await using host = await startHost({}, (hub) => (request, response) => {
    const write = response.write.bind(response);
    response.write = (chunk: Uint8Array) => write(chunk);
    hub.handleRequest(request, response);
  });
  const client = host.send(formatRequest("GET /bus/sub/a?limit=1", "connection: close"));
  await client.receive(/no-transform/);
  await host.hub.hub.publishBatch([{ topic: "a", payload: new TextEncoder().encode("red") }]);
  assert.match(await client.receiveAll(), /red.*\r\n0\r\n\r\n$/s);
});
