/** WebSockets whose clients do not read long messages. All sockets of a server share a memory for these. */
import assert from "node:assert/strict";
import { serveHttp } from "../../../lib/http/server.ts";
import { ServerWebSocket } from "../../../lib/http/websocket.ts";
import { MemoryBudget, SendBufferBudget } from "../../../lib/internal/memory.ts";
import { until, within } from "../../support/deadline.ts";
import { RawWebSocket } from "../../hub/raw_websocket.ts";

/** Length of a message. The buffers of the system hold much less. */
const LONG = 32_000_000;

/** Length of the head of its frame. */
const HEAD = 10;

/** Serves WebSockets that share a memory. */
function serve(unread: SendBufferBudget) {
  const sockets: ServerWebSocket[] = [];
  const server = serveHttp({
    hostname: "127.0.0.1",
    port: 0,
    maxConnections: 100,
    log: assert.fail,
    handle: () => {
      const memory = new MemoryBudget(1000);
      const socket = new ServerWebSocket({ maxMessageBytes: 1000, memory, unread, idleMs: 30_000 });
      sockets.push(socket);
      return Promise.resolve({ socket, protocol: undefined });
    },
  });
  return {
    /** Opens a WebSocket. Returns both its ends. */
    async connect() {
      const client = await RawWebSocket.connect(server.addr.port);
      const socket = sockets.at(-1) ?? assert.fail("there is no socket");
      await until("the open socket", () => socket.readyState === 1);
      return { client, socket, [Symbol.dispose]: () => client[Symbol.dispose]() };
    },
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.terminate();
      await server.shutdown();
    },
  };
}

/** Reads a part of a long message. */
async function read({ connection }: RawWebSocket, bytes: number): Promise<void> {
  const buffer = new Uint8Array(64 * 1024);
  for (let left = bytes; left > 0;) {
    left -= await within(connection.read(buffer.subarray(0, left)), "more bytes") ??
      assert.fail("the connection closed");
  }
}

Deno.test("if the memory for long messages is full, the client that has read nothing for longest is disconnected", async () => {
  const unread = new SendBufferBudget(2.5 * LONG);
  await using server = serve(unread);
  using first = await server.connect();
  using second = await server.connect();
  using third = await server.connect();
  first.socket.send("1".repeat(LONG));
  second.socket.send("2".repeat(LONG));
  // The system takes the beginning of both messages, and more of the first one once its client reads.
  await until("the beginning of the second message", () => second.socket.bufferedAmount < LONG);
  await read(first.client, LONG / 4);
  const ahead = () => second.socket.bufferedAmount - first.socket.bufferedAmount;
  await until("more of the first message", () => ahead() > LONG / 8);
  third.socket.send("3".repeat(LONG));
  await until("the end of the second socket", () => second.socket.readyState === 3);
  await read(first.client, LONG - LONG / 4 + HEAD);
  await read(third.client, LONG + HEAD);
  await until("free memory", () => unread.bytes === 0);
});

Deno.test("a long message that many clients receive takes its memory once", async () => {
  const unread = new SendBufferBudget(1.5 * LONG);
  await using server = serve(unread);
  using clients = new DisposableStack();
  const all = [];
  for (let i = 0; i < 5; i++) all.push(clients.use(await server.connect()));
  const message = { text: "x".repeat(LONG) };
  for (const { socket } of all) socket.sendAll([message]);
  assert(unread.bytes < LONG + 100, `${unread.bytes}`);
  for (const { client } of all) assert.equal((await client.text()).length, LONG);
  await until("free memory", () => unread.bytes === 0);
});
