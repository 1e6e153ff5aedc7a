/** The client's end of a WebSocket over TCP, against Deno's server and against one that sends invalid bytes. */
import assert from "node:assert/strict";
import { ClientWebSocket } from "../../lib/http/client_websocket.ts";
import { concatenated } from "../../lib/internal/bytes.ts";
import { within } from "../support/deadline.ts";

const utf8 = new TextEncoder();

/** The events that a socket has dispatched. */
class Recorded {
  readonly events: string[] = [];
  #wake = Promise.withResolvers<void>();

  constructor(socket: ClientWebSocket) {
    const record = (text: string) => {
      this.events.push(text);
      this.#wake.resolve();
    };
    socket.addEventListener("open", () => record("open"));
    socket.addEventListener("message", (event) => record(`message ${"data" in event && event.data}`));
    socket.addEventListener("error", (event) => record(`error ${"message" in event && event.message}`));
    socket.addEventListener("close", (event) => {
      const reason = "reason" in event ? event.reason : undefined;
      record(`close ${"code" in event && event.code} ${reason}`);
    });
  }

  async take(count: number): Promise<string[]> {
    while (this.events.length < count) {
      this.#wake = Promise.withResolvers();
      await within(this.#wake.promise, "an event");
    }
    return this.events.splice(0, count);
  }
}

function connect(port: number, token?: string): [ClientWebSocket, Recorded] {
  const open = () => Deno.connect({ hostname: "127.0.0.1", port });
  const socket = new ClientWebSocket({ open, protocol: "p", token });
  return [socket, new Recorded(socket)];
}

/** Creates a server that accepts one token, answers each message with the same text, and closes on request. */
function echo(): Deno.HttpServer<Deno.NetAddr> {
  return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    if (request.headers.get("authorization") !== "Bearer s3cret") return new Response("no", { status: 401 });
    const { socket, response } = Deno.upgradeWebSocket(request, { protocol: "p" });
    socket.onmessage = ({ data }) => data === "close" ? socket.close(4000, "as you say") : socket.send(data);
    return response;
  });
}

Deno.test("a client's WebSocket exchanges messages of every length and closes", async () => {
  await using server = echo();
  const [socket, recorded] = connect(server.addr.port, "s3cret");
  const texts = ["", "ä€🙂", ...[125, 126, 65_535, 65_536, 1_000_000].map((length) => "x".repeat(length))];
  assert.deepEqual(await recorded.take(1), ["open"]);
  for (const text of texts) socket.send(text);
  assert.deepEqual(await recorded.take(texts.length), texts.map((text) => `message ${text}`));
  socket.send("last");
  socket.close(1000, "bye");
  assert.equal(socket.readyState, 2);
  socket.send("too late");
  assert.deepEqual(await recorded.take(1), ["close 1000 bye"]);
  assert.equal(socket.readyState, 3);
});

Deno.test("a client's WebSocket reports the code and the reason with which the server closes it", async () => {
  await using server = echo();
  const [socket, recorded] = connect(server.addr.port, "s3cret");
  await recorded.take(1);
  socket.send("close");
  assert.deepEqual(await recorded.take(1), ["close 4000 as you say"]);
});

Deno.test("a client's WebSocket reports the status with which the server refuses it", async () => {
  await using server = echo();
  const [, recorded] = connect(server.addr.port);
  const reason = "the server refused the WebSocket (status code: 401)";
  assert.deepEqual(await recorded.take(2), [`error ${reason}`, `close 1005 ${reason}`]);
});

Deno.test("a client's WebSocket that is closed while it connects closes the connection", async () => {
  const opened = Promise.withResolvers<Deno.TcpConn>();
  let isAborted = false;
  const open = (signal: AbortSignal) => {
    signal.addEventListener("abort", () => isAborted = true);
    return opened.promise;
  };
  const socket = new ClientWebSocket({ open, protocol: "p", token: undefined });
  const recorded = new Recorded(socket);
  socket.close();
  assert.deepEqual(await recorded.take(1), ["close 1005 "]);
  assert(isAborted);
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  opened.resolve(await Deno.connect({ hostname: "127.0.0.1", port: listener.addr.port }));
  using peer = await listener.accept();
  assert.equal(await peer.read(new Uint8Array(1)), null);
});

/** Answers one handshake, writes bytes, and returns what the client has sent after it. */
async function serveOnce(listener: Deno.TcpListener, frames: readonly number[][]): Promise<Uint8Array> {
  using peer = await listener.accept();
  await peer.read(new Uint8Array(4096));
  await peer.write(utf8.encode("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n"));
  // Byte by byte, so that every frame arrives in pieces.
  for (const byte of frames.flat()) await peer.write(Uint8Array.of(byte));
  await peer.closeWrite();
  const received = [];
  const buffer = new Uint8Array(4096);
  for (let count; (count = await peer.read(buffer)) !== null;) received.push(buffer.slice(0, count));
  return concatenated(received);
}

Deno.test("a client's WebSocket joins fragments, and answers a ping between them", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  // The two bytes of "ä" are in two fragments.
  const served = serveOnce(listener, [[0x01, 1, 0xc3], [0x89, 1, 7], [0x80, 1, 0xa4], [0x88, 2, 0x03, 0xe9]]);
  const [, recorded] = connect(listener.addr.port);
  assert.deepEqual(await recorded.take(3), ["open", "message ä", "close 1001 "]);
  const pong = [0x8a, 0x81, 0, 0, 0, 0, 7];
  const close = [0x88, 0x82, 0, 0, 0, 0, 0x03, 0xe9];
  assert.deepEqual([...await served], [...pong, ...close]);
});

Deno.test("a client's WebSocket fails when the server breaks the protocol, or ends without a close frame", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  for (
    const [frame, reason] of [
      [[0x81, 0x81, 0, 0, 0, 0, 65], "a frame of a server is masked"],
      [[0x82, 1, 65], "the server sent a binary message"],
      [[0x81, 1, 0xff], "this is not UTF-8"],
      [[], "the connection ended"],
    ] as const
  ) {
    const served = serveOnce(listener, [[...frame]]).catch(() => {});
    const [, recorded] = connect(listener.addr.port);
    assert.deepEqual(await recorded.take(3), ["open", `error ${reason}`, `close 1005 ${reason}`]);
    await served;
  }
});
