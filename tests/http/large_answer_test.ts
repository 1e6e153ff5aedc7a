/** Large answers, and clients that do not read them. */
import assert from "node:assert/strict";
import { sizedResponse } from "../../lib/http/response.ts";
import { type HttpServer, serveHttp } from "../../lib/http/server.ts";
import { within } from "../support/deadline.ts";
import { BytesReader, writeAll } from "../hub/bytes_reader.ts";

/** More bytes than the system buffers for a client that does not read. */
const SIZE = 32 * 1024 * 1024;

/** Starts a server that answers each request with the same bytes. */
function serve(maxUnreadBytes?: number): HttpServer {
  const body = new Uint8Array(SIZE);
  return serveHttp({
    hostname: "127.0.0.1",
    port: 0,
    maxConnections: 10,
    maxUnreadBytes,
    handle: () => Promise.resolve(sizedResponse(body, { headers: {} })),
    log: () => {},
  });
}

/** Sends a request, and reads the head of the answer. */
async function request({ addr }: HttpServer): Promise<{ connection: Deno.TcpConn; reader: BytesReader }> {
  const connection = await Deno.connect({ hostname: "127.0.0.1", port: addr.port });
  await writeAll(connection, new TextEncoder().encode("GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"));
  const reader = new BytesReader(connection);
  await within(reader.takeUntil("\r\n\r\n"), "the head");
  return { connection, reader };
}

Deno.test("a client that does not read a large answer is disconnected when others need the memory", async () => {
  const server = serve(2.5 * SIZE);
  const clients = [await request(server), await request(server), await request(server)];
  const sizes: number[] = [];
  for (const { connection, reader } of clients) {
    sizes.push((await within(reader.rest().catch(() => new Uint8Array()), "the end")).length);
    connection.close();
  }
  assert.equal(sizes.filter((size) => size === SIZE).length, 2);
  await within(server.shutdown(), "the end of the server");
});

Deno.test("a client that has closed its sending side still receives a large answer", async () => {
  const server = serve();
  const { connection, reader } = await request(server);
  await connection.closeWrite();
  assert.equal((await within(reader.rest(), "the end")).length, SIZE);
  connection.close();
  await within(server.shutdown(), "the end of the server");
});
