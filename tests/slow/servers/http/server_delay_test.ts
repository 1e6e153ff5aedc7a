/** The timeouts of the transport `ws` count only the time for which the server waits for its client. */
import assert from "node:assert/strict";
import { Client } from "../../../../lib/platform/async/fair_share.ts";
import { createSizedResponse } from "../../../../lib/servers/http/app.ts";
import type { Handler } from "../../../../lib/servers/http/transports/transport.ts";
import { WsConnections } from "../../../../lib/servers/http/transports/ws.ts";
import type { WsSocket } from "../../../../lib/servers/http/transports/ws_socket.ts";
import { BytesReader, writeAll } from "../../../servers/hub/bytes_reader.ts";
import { encodeFrame, handshakeText, OPCODE } from "../../../servers/hub/raw_websocket.ts";
import { until, within } from "../../../support/deadline.ts";
import { PausedAccount, skipTime } from "../../../support/turns.ts";

const utf8 = new TextEncoder();

const createHead = (length: number) => `POST / HTTP/1.1\r\nHost: a\r\nContent-Length: ${length}\r\n\r\n`;
const REQUEST = `${createHead(4)}done`;
const MESSAGE = encodeFrame({ opcode: OPCODE.text, payload: "done" });

/** Clients that send their bytes in two parts. `opening` comes first, and has a response of its own. */
const CLIENTS = [
  { name: "a new connection", first: "", second: REQUEST },
  { name: "a head", first: REQUEST.slice(0, 9), second: REQUEST.slice(9) },
  { name: "a second head", opening: createHead(0), first: REQUEST.slice(0, 9), second: REQUEST.slice(9) },
  { name: "a body", first: REQUEST.slice(0, -2), second: REQUEST.slice(-2) },
  { name: "a message", opening: handshakeText(80), first: MESSAGE.slice(0, -2), second: MESSAGE.slice(-2) },
];

const echo: Handler<WsSocket> = async (request, peer) => {
  if (request.method === "POST") return createSizedResponse(await request.text().catch(() => ""), { headers: {} });
  return peer.upgrade(undefined, (socket) => socket.addEventListener("message", ({ data }) => socket.send(`${data}`)));
};

/** A server, and the connections to it. */
class Scene implements AsyncDisposable {
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #server = new WsConnections({ isSecure: false, maxMessageBytes: 1000, log: () => {} });
  readonly #connections = new DisposableStack();

  /** Connects. `send` resolves once the server has read the bytes, or has closed the connection. */
  async connect(options: { readonly idleMs?: number } = {}) {
    const { hostname, port } = this.#listener.addr;
    const connection = this.#connections.use(await Deno.connect({ hostname, port }));
    const stream = this.#server.serve(Object.assign(await this.#listener.accept(), options), echo);
    let bytesSent = 0;
    const send = async (part: string | Uint8Array) => {
      const bytes = typeof part === "string" ? utf8.encode(part) : part;
      bytesSent += bytes.length;
      await writeAll(connection, bytes);
      await until("a read", () => stream.destroyed || ("bytesRead" in stream && stream.bytesRead === bytesSent));
    };
    return { stream, send, reader: new BytesReader(connection) };
  }

  /** Connects each of {@linkcode CLIENTS}, and sends its first part. */
  async startClients() {
    const clients = [];
    for (const { name, opening, first, second } of CLIENTS) {
      const { stream, send, reader } = await this.connect();
      if (opening !== undefined) {
        await send(opening);
        await reader.takeUntil("\r\n\r\n");
      }
      await send(first);
      const isServed = async () => await within(reader.takeUntil("done").catch(() => {}), name) !== undefined;
      clients.push({ name, stream, finish: () => send(second), isServed });
    }
    return clients;
  }

  /** Waits until the server has dropped a client that stops in its body. That takes 11 s of the server's checks. */
  async outlastSlowClient(): Promise<void> {
    const { send, reader } = await this.connect();
    await send(createHead(2000) + "x".repeat(1000));
    assert.equal((await within(reader.rest(), "the end of the slow client")).length, 0);
  }

  /** Waits until the server has checked its time limits twice, the second time to ping a silent WebSocket. */
  async waitForChecks(): Promise<void> {
    const { send, reader } = await this.connect({ idleMs: 900 });
    await send(handshakeText(80));
    await reader.takeUntil("\r\n\r\n");
    await within(reader.take(2), "a ping");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#listener.close();
    this.#connections.dispose();
    await within(this.#server.shutdown(), "the end of the server");
  }
}

Deno.test("a client does not time out while its bytes wait for their turn", async (test) => {
  await using scene = new Scene();
  using account = new PausedAccount();
  const clients = await scene.startClients();
  for (const { stream, finish } of clients) {
    Object.assign(stream, { client: new Client(account) });
    await finish();
  }
  await scene.outlastSlowClient();
  account[Symbol.dispose]();
  for (const { name, isServed } of clients) await test.step(name, async () => assert(await isServed()));
});

Deno.test("a client does not time out while the event loop is blocked", async (test) => {
  await using scene = new Scene();
  const clients = await scene.startClients();
  await scene.waitForChecks();
  // To the server, a blocked loop is a jump of the clock between two checks.
  skipTime(100_000);
  await scene.waitForChecks();
  for (const { name, finish, isServed } of clients) {
    await test.step(name, async () => {
      await finish();
      assert(await isServed());
    });
  }
});
