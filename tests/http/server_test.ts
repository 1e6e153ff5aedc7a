/** The bytes of the HTTP server: pipelined requests, bodies in pieces, each kind of answer, and its end. */
import assert from "node:assert/strict";
import { HttpConnection } from "../../lib/http/connection.ts";
import { serveHttp } from "../../lib/http/server.ts";
import { textResponse } from "../../lib/http/response.ts";
import { MemoryBudget } from "../../lib/internal/memory.ts";
import { within } from "../support/deadline.ts";
import { BytesReader, writeAll } from "../hub/bytes_reader.ts";
import { streamOf } from "../support/stream_of.ts";
import { steppedClock } from "../support/turns.ts";

const utf8 = new TextEncoder();

/** A server that answers with the body that it receives, and a client of it. */
class Scene implements AsyncDisposable {
  readonly server = serveHttp({
    hostname: "127.0.0.1",
    port: 0,
    maxConnections: 10,
    handle: (request) => this.#answer(request),
    log: (message) => this.log.push(message),
  });
  readonly log: string[] = [];
  readonly cancelled = Promise.withResolvers<void>();
  readonly asked = Promise.withResolvers<void>();
  readonly hasLeft = Promise.withResolvers<void>();
  readonly #connections: Deno.Conn[] = [];

  async connect(text = ""): Promise<{ connection: Deno.TcpConn; reader: BytesReader }> {
    const connection = await Deno.connect({ hostname: "127.0.0.1", port: this.server.addr.port });
    this.#connections.push(connection);
    await writeAll(connection, utf8.encode(text));
    return { connection, reader: new BytesReader(connection) };
  }

  /** Returns all answers to some bytes up to the end of the connection, without their dates. */
  async ask(text: string): Promise<string> {
    const { reader } = await this.connect(text);
    return new TextDecoder().decode(await reader.rest()).replace(/^date: .*\r\n/mg, "");
  }

  async #answer(request: Request): Promise<Response> {
    switch (new URL(request.url).pathname) {
      case "/echo":
        return textResponse(200, `${request.method} ${await request.text()}`);
      case "/ignore":
        return textResponse(413, "too large");
      case "/fault":
        throw new Error("a fault");
      case "/late":
        this.asked.resolve();
        await this.hasLeft.promise;
        return new Response(new ReadableStream({ cancel: () => this.cancelled.resolve() }));
      case "/stream":
        return new Response(
          new ReadableStream({
            start: (controller) => controller.enqueue(utf8.encode("one\n")),
            cancel: () => this.cancelled.resolve(),
          }),
        );
      case "/chunks":
        return new Response(ReadableStream.from([utf8.encode("one"), utf8.encode("two")]));
      default:
        return new Response(null, { status: 204 });
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const connection of this.#connections) {
      try {
        connection.close();
      } catch {
        // The server has closed the connection.
      }
    }
    await within(this.server.shutdown(), "the end of the server");
  }
}

const post = (path: string, ...lines: readonly string[]) =>
  [`POST ${path} HTTP/1.1`, "Host: a", ...lines, "", ""].join("\r\n");
const answer = (body: string) =>
  `HTTP/1.1 200 OK\r\ncontent-length: ${body.length}\r\ncontent-type: text/plain; charset=utf-8\r\n`;

Deno.test("a body is read by its length and in chunks, in pieces of any size", async () => {
  await using scene = await new Scene();
  const close = "Connection: close";
  const expected = `${answer("POST red green\n")}connection: close\r\n\r\nPOST red green\n`;
  const wholes = [
    `${post("/echo", close, "Content-Length: 9")}red green`,
    `${post("/echo", close, "Transfer-Encoding: chunked")}3\r\nred\r\n06 ;x=y\r\n green\r\n0\r\nTrailer: x\r\n\r\n`,
  ];
  for (const whole of wholes) {
    assert.equal(await scene.ask(whole), expected);
    const { connection, reader } = await scene.connect();
    for (const byte of utf8.encode(whole)) await writeAll(connection, Uint8Array.of(byte));
    assert.equal(new TextDecoder().decode(await reader.rest()).replace(/^date: .*\r\n/mg, ""), expected);
  }
  for (const chunks of ["x\r\n", "3\r\nredx\r\n0\r\n\r\n", "-1\r\n", "fffffffff\r\n", `1${" ".repeat(5000)}`]) {
    assert.match(
      await scene.ask(`${post("/echo", "Transfer-Encoding: chunked")}${chunks}`),
      /^HTTP\/1\.1 (400|500) /,
      chunks,
    );
  }
});

Deno.test("a request with a body may offer HTTP/2, but cannot open a WebSocket", async () => {
  await using scene = await new Scene();
  const ask = (protocol: string) =>
    scene.ask(`${post("/echo", "Connection: Upgrade, close", `Upgrade: ${protocol}`, "Content-Length: 3")}red`);
  assert.match(await ask("h2c"), /^HTTP\/1\.1 200 .*\r\n\r\nPOST red\n$/s);
  assert.match(await ask("websocket"), /^HTTP\/1\.1 400 /);
});

Deno.test("pipelined requests are answered in turn, and an unread body is not taken for a request", async () => {
  await using scene = await new Scene();
  const said = await scene.ask(
    `${post("/echo", "Content-Length: 3")}red\r\n${post("/ignore", "Content-Length: 5")}green` +
      `${post("/echo", "Content-Length: 4", "Connection: close")}blue${post("/echo", "Content-Length: 0")}`,
  );
  assert.deepEqual(said.match(/^HTTP.*|^POST.*|^too.*/mg), [
    "HTTP/1.1 200 OK",
    "POST red",
    "HTTP/1.1 413 Content Too Large",
    "too large",
    "HTTP/1.1 200 OK",
    "POST blue",
  ]);
  const smuggled = await scene.ask(
    `${post("/ignore", "Content-Length: 1000000")}${post("/echo", "Content-Length: 0")}`,
  );
  assert.deepEqual(smuggled.match(/^HTTP.*/mg), ["HTTP/1.1 413 Content Too Large"]);
});

Deno.test("a client gets twenty answers while four others send chunks of one byte", async () => {
  await using scene = await new Scene();
  const { connection, reader } = await scene.connect();
  using _clock = steppedClock(0.005);
  let done = 0;
  const sending = Array.from({ length: 4 }, async () => {
    const other = await scene.connect(post("/echo", "Transfer-Encoding: chunked", "Connection: close"));
    await writeAll(other.connection, utf8.encode(`${"1\r\nx\r\n".repeat(100_000)}0\r\n\r\n`));
    await other.reader.rest();
    done++;
  });
  for (let i = 0; i < 20; i++) {
    await writeAll(connection, utf8.encode("GET / HTTP/1.1\r\nHost: a\r\n\r\n"));
    assert.match(await reader.takeUntil("\r\n\r\n") ?? "", /^HTTP\/1\.1 204 /);
  }
  assert(done < sending.length, "the others were done first");
  await Promise.all(sending);
});

Deno.test("a client that sends Expect receives 100 Continue when its body is read", async () => {
  await using scene = await new Scene();
  const { connection, reader } = await scene.connect(
    post("/echo", "Expect: 100-continue", "Content-Length: 3", "Connection: close"),
  );
  assert.equal(await reader.takeUntil("\r\n\r\n"), "HTTP/1.1 100 Continue");
  await writeAll(connection, utf8.encode("red"));
  assert.match(new TextDecoder().decode(await reader.rest()), /POST red\n$/);
  assert.match(await scene.ask(post("/ignore", "Expect: 100-continue", "Content-Length: 3")), /^HTTP\/1\.1 413 /);
});

Deno.test("an answer has a length, is sent in chunks, or ends with its connection", async () => {
  await using scene = await new Scene();
  const get = (path: string, version = "1.1") => `GET ${path} HTTP/${version}\r\nHost: a\r\nConnection: close\r\n\r\n`;
  assert.match(
    await scene.ask(get("/chunks")),
    /transfer-encoding: chunked\r\n.*\r\n\r\n3\r\none\r\n3\r\ntwo\r\n0\r\n\r\n$/s,
  );
  assert.match(await scene.ask(get("/chunks", "1.0")), /^HTTP\/1\.0 200 OK\r\n[^]*\r\n\r\nonetwo$/);
  assert.equal(await scene.ask(get("/")), "HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n");
  assert.match(
    await scene.ask(get("/echo").replace("GET", "HEAD")),
    /^HTTP\/1\.1 200 OK\r\n.*content-length: 6\r\n.*\r\n\r\n$/s,
  );
  assert.match(await scene.ask(get("/fault")), /^HTTP\/1\.1 500 .*\r\n\r\ninternal error\n$/s);
  assert.deepEqual(scene.log.map((line) => line.split("\n")[0]), ["internal error: Error: a fault"]);
});

Deno.test("the stream of an answer is cancelled when its client leaves", async () => {
  await using scene = await new Scene();
  const { connection, reader } = await scene.connect("GET /stream HTTP/1.1\r\nHost: a\r\n\r\n");
  assert.match(await reader.takeUntil("one\n") ?? "", /^HTTP\/1\.1 200 OK\r\n/);
  connection.close();
  await within(scene.cancelled.promise, "the end of the stream");
});

Deno.test("a head without an end is refused at 32 KiB", async () => {
  await using scene = await new Scene();
  assert.match(await scene.ask(`GET /${"x".repeat(40_000)}`), /^HTTP\/1\.1 431 /);
});

Deno.test("a request may follow two empty lines, and no more", async () => {
  await using scene = await new Scene();
  const request = "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
  assert.match(await scene.ask(`\r\n\r\n${request}`), /^HTTP\/1\.1 204 /);
  assert.match(await scene.ask(`\r\n\r\n\r\n${request}`), /^HTTP\/1\.1 400 /);
});

Deno.test("a client that begins with TLS or 9P is refused before it sends more", async () => {
  await using scene = await new Scene();
  for (const start of ["\x16\x03\x01", "\x13\0\0\0"]) {
    assert.match(await scene.ask(start), /^HTTP\/1\.1 400 /);
  }
});

Deno.test("a stream is cancelled if its client has reset the connection before the answer begins", async () => {
  await using scene = new Scene();
  const { connection } = await scene.connect(
    "GET /chunks HTTP/1.1\r\nhost: a\r\n\r\nGET /late HTTP/1.1\r\nhost: a\r\n\r\n",
  );
  await within(scene.asked.promise, "the second request");
  // The client has not read the first answer, so the system resets the connection.
  connection.close();
  scene.hasLeft.resolve();
  await within(scene.cancelled.promise, "the end of the stream");
});

Deno.test("a short request is answered before a hundred requests with long heads", async () => {
  const answered: string[] = [];
  const first = Promise.withResolvers<void>();
  const host = {
    handle: (request: Request) => {
      answered.push(new URL(request.url).pathname);
      first.resolve();
      return Promise.resolve(textResponse(200, ""));
    },
    scheme: "http",
    address: "localhost",
    log: assert.fail,
    unread: new MemoryBudget(1),
    waiting: () => {},
  };
  const ask = (path: string, length: number) => {
    const head = `GET ${path} HTTP/1.1\r\nHost: a\r\nX: ${"x".repeat(length)}\r\n\r\n`;
    return new HttpConnection(streamOf(utf8.encode(head)), host).run();
  };
  const others = Array.from({ length: 100 }, () => ask("/long", 31_000));
  await first.promise;
  await Promise.all([...others, ask("/short", 10)]);
  assert.equal(answered.length, 101);
  assert(answered.indexOf("/short") < 50, `${answered.indexOf("/short")} others were first`);
});
