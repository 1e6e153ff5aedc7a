/** The bytes of HTTP on both transports: bodies in pieces, pipelined requests, and clients that leave. */
import assert from "node:assert/strict";
import { createSizedResponse } from "../../../../lib/servers/http/app.ts";
import { serveOnDeno } from "../../../../lib/servers/http/transports/deno.ts";
import type { HttpServer } from "../../../../lib/servers/http/transports/transport.ts";
import { serveOnWs } from "../../../../lib/servers/http/transports/ws.ts";
import { within } from "../../../support/deadline.ts";
import { BytesReader, writeAll } from "../../hub/bytes_reader.ts";

const utf8 = new TextEncoder();

/** More bytes than the system buffers for a client that does not read. */
const LARGE = new Uint8Array(32 * 1024 * 1024);

/** A server with a few routes, and its clients. */
class Scene implements AsyncDisposable {
  readonly #server: HttpServer;
  readonly #connections = new DisposableStack();
  readonly asked = Promise.withResolvers<void>();
  readonly cancelled = Promise.withResolvers<void>();
  readonly logged: string[] = [];

  constructor(serve: typeof serveOnDeno | typeof serveOnWs) {
    const limits = { maxConnections: 10, maxMessageBytes: 1000 };
    const handle = (request: Request) => this.#respond(request);
    this.#server = serve({
      hostname: "127.0.0.1",
      port: 0,
      handle,
      log: (message) => {
        assert.match(message, /^closed a connection from /);
        this.logged.push(message);
      },
      ...limits,
    });
  }

  async connect(text = ""): Promise<{ connection: Deno.TcpConn; reader: BytesReader }> {
    const connection = this.#connections.use(
      await Deno.connect({ hostname: "127.0.0.1", port: this.#server.addr.port }),
    );
    await writeAll(connection, utf8.encode(text));
    return { connection, reader: new BytesReader(connection) };
  }

  /** Returns all responses to some bytes, up to the end of the connection. */
  async ask(text: string): Promise<string> {
    return new TextDecoder().decode(await (await this.connect(text)).reader.rest());
  }

  async #respond(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url);
    if (pathname === "/large") return createSizedResponse(LARGE, { headers: {} });
    if (pathname === "/ignore") return createSizedResponse("too large\n", { status: 413, headers: {} });
    if (pathname === "/echo") {
      const text = await request.text().catch(() => undefined);
      return createSizedResponse(`got ${text}\n`, { status: text === undefined ? 400 : 200, headers: {} });
    }
    if (pathname === "/chunks") {
      this.asked.resolve();
      const chunks = await Array.fromAsync(request.body ?? [], ({ length }) => length);
      return createSizedResponse(`got ${chunks}\n`, { headers: {} });
    }
    if (pathname === "/late") {
      this.asked.resolve();
      await new Promise((resolve) => request.signal.addEventListener("abort", resolve));
    }
    return new Response(
      new ReadableStream({
        start: (controller) => controller.enqueue(utf8.encode("one\n")),
        cancel: () => this.cancelled.resolve(),
      }),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#connections.dispose();
    await within(this.#server.shutdown(), "the end of the server");
  }
}

function post(path: string, ...lines: readonly string[]): string {
  return [`POST ${path} HTTP/1.1`, "Host: a", ...lines, "", ""].join("\r\n");
}

const CLOSE = "Connection: close";
const CHUNKED = "Transfer-Encoding: chunked";

for (const [name, serve] of [["deno", serveOnDeno], ["ws", serveOnWs]] as const) {
  Deno.test(`${name} reads a body by its length and in chunks, a byte at a time`, async () => {
    await using scene = new Scene(serve);
    for (
      const [header, body] of [["Content-Length: 9", "red green"], [CHUNKED, "3\r\nred\r\n6\r\n green\r\n0\r\n\r\n"]]
    ) {
      const { connection, reader } = await scene.connect();
      for (const byte of utf8.encode(post("/echo", CLOSE, header) + body)) {
        await writeAll(connection, Uint8Array.of(byte));
      }
      assert.match(new TextDecoder().decode(await reader.rest()), /^HTTP\/1\.1 200 .*\r\n\r\ngot red green\n$/s);
    }
  });

  Deno.test(`${name} refuses a malformed chunk, also one whose line ends with a bare LF`, async () => {
    await using scene = new Scene(serve);
    for (const chunks of ["1;a\nx\r\n0\r\n\r\n", "x\r\n", "3\r\nredx\r\n0\r\n\r\n", "-1\r\n"]) {
      assert.match(await scene.ask(post("/echo", CLOSE, CHUNKED) + chunks), /^(HTTP\/1\.1 400 |$)/, chunks);
    }
  });

  Deno.test(`${name} answers pipelined requests in turn, and takes no unread body for a request`, async () => {
    await using scene = new Scene(serve);
    const hidden = post("/echo", "Content-Length: 0");
    const said = await scene.ask(
      `${post("/echo", "Content-Length: 3")}red${post("/ignore", `Content-Length: ${hidden.length}`)}${hidden}` +
        `${post("/echo", "Content-Length: 4", CLOSE)}blue`,
    );
    assert.deepEqual(said.match(/^got.*|^too.*/mg), ["got red", "too large", "got blue"]);
  });

  Deno.test(`${name} cancels the stream of a response when its client leaves`, async () => {
    await using scene = new Scene(serve);
    const { connection, reader } = await scene.connect("GET /stream HTTP/1.1\r\nHost: a\r\n\r\n");
    assert.match(await reader.takeUntil("one\n") ?? "", /^HTTP\/1\.1 200 OK\r\n/);
    connection.close();
    await within(scene.cancelled.promise, "the end of the stream");
  });

  Deno.test(`${name} aborts a request whose client leaves before the response, and cancels its stream`, async () => {
    await using scene = new Scene(serve);
    const { connection } = await scene.connect("GET /late HTTP/1.1\r\nHost: a\r\n\r\n");
    await within(scene.asked.promise, "the request");
    connection.close();
    await within(scene.cancelled.promise, "the end of the stream");
  });
}

Deno.test("ws sends a large response to a client that has closed its sending side", async () => {
  await using scene = new Scene(serveOnWs);
  const { connection, reader } = await scene.connect("GET /large HTTP/1.1\r\nHost: a\r\n\r\n");
  await connection.closeWrite();
  await reader.takeUntil("\r\n\r\n");
  assert.equal((await reader.rest()).length, LARGE.length);
});

Deno.test("ws takes a request that offers HTTP/2 for an ordinary one, as Java's client needs", async () => {
  await using scene = new Scene(serveOnWs);
  const request = `${post("/echo", "Connection: Upgrade, close", "Upgrade: h2c", "Content-Length: 3")}red`;
  assert.match(await scene.ask(request), /^HTTP\/1\.1 200 .*\r\n\r\ngot red\n$/s);
});

Deno.test("ws refuses a head of more than 32 KiB, and the first bytes of TLS or 9P", async () => {
  await using scene = new Scene(serveOnWs);
  assert.match(await scene.ask(`GET /${"x".repeat(32_800)}`), /^HTTP\/1\.1 431 /);
  for (const start of ["\x16\x03\x01", "\x13\0\0\0"]) assert.match(await scene.ask(start), /^HTTP\/1\.1 400 /);
  assert.match(scene.logged.join("\n"), /^.*more than 32 KB of headers; its token may be too long$/);
});

Deno.test("the transport ws joins the pieces of a small body, which has no memory budget", async () => {
  await using scene = new Scene(serveOnWs);
  const { connection, reader } = await scene.connect(`${post("/chunks", "Content-Length: 3", "Connection: close")}r`);
  await scene.asked.promise;
  await writeAll(connection, utf8.encode("ed"));
  assert.match(new TextDecoder().decode(await reader.rest()), /got 3\n$/);
});
