/**
 * Opens a WebSocket in Deno, with the npm package `ws` where it can. WORKAROUND(Deno 2.9.6): Deno's own client has two
 * faults:
 *
 * - It leaves Nagle's algorithm on, and writes the header and the body of a frame over 1 KB apart. The body then waits
 *   40 ms for the server's delayed ACK. Deno 2.9.10 has mended that.
 * - For `ws:` it asks a proxy for no tunnel, and proxies remove the header `Upgrade` from a usual request.
 *
 * @module
 */
import { writeAll } from "../encoding/bytes.ts";
import { type DenoConnection, type DenoRuntime, getDenoRuntime } from "../runtime/deno.ts";
import { type Duplex, loadBuiltinModule } from "../runtime/node.ts";
import { canDial, dial } from "./dial.ts";
import { createProxyAwareClient, selectProxy } from "./proxy.ts";
import { loadWs, type WsClient } from "./ws_loader.ts";

/** Maximum bytes of one read. */
const READ_BYTES = 65_536;

let prefersBuiltIn = false;

/** Makes this thread load `ws` only for a tunnel. Loading costs more than it saves a client that sends little. */
export function preferBuiltInWebSocket(): void {
  prefersBuiltIn = true;
}

/**
 * Opens a WebSocket through the proxy that the environment configures.
 *
 * @param ca additional certificates to trust, in PEM format
 * @returns the socket, which still has to open
 */
export async function openWebSocket(
  address: string,
  protocols: string[],
  ca: string | undefined,
): Promise<WebSocket> {
  const url = new URL(address);
  const deno = getDenoRuntime();
  const needsTunnel = url.protocol === "ws:" && selectProxy(url) !== undefined;
  if (deno !== undefined && canDial(url) && (needsTunnel || !prefersBuiltIn)) {
    // The package is missing in a bundle that Deno's tools have not made.
    const ws = await loadWs().catch(() => undefined);
    if (ws !== undefined) return openWithWs(ws, deno, url, protocols, ca);
  }
  const client = createProxyAwareClient(url, ca);
  try {
    // Only Deno's types have these options.
    return Reflect.construct(WebSocket, [address, client === undefined ? protocols : { protocols, client }]);
  } finally {
    client?.close();
  }
}

function openWithWs(
  ws: WsClient,
  deno: DenoRuntime,
  url: URL,
  protocols: string[],
  ca: string | undefined,
): WebSocket {
  const closed = new AbortController();
  const socket = new ws.WebSocket(url.href, protocols, {
    perMessageDeflate: false,
    headers: { "User-Agent": navigator.userAgent },
    finishRequest(request) {
      // WORKAROUND(Deno 2.9.6): `Deno.upgradeWebSocket` finds no subprotocol in a list without spaces, such as that of
      // `ws`.
      if (protocols.length > 0) request.setHeader("Sec-WebSocket-Protocol", protocols.join(", "));
      request.end();
    },
    createConnection(_options, done) {
      dial(deno, url, ca, closed.signal).then((connection) => done(null, toDuplex(connection)), done);
    },
  });
  socket.addEventListener("close", () => closed.abort());
  // Unlike a standard WebSocket, this one throws an error that has no listener.
  socket.addEventListener("error", () => {});
  return socket;
}

/**
 * Wraps a connection as a `Duplex`. `NodeStream` does not fit: it imports `node:stream`, and limits its reads for a
 * server with thousands of connections.
 */
function toDuplex(connection: DenoConnection): Duplex {
  const { Duplex } = loadBuiltinModule("node:stream");
  // Short `Buffer`s come from a pool. A new array for each read would take longer than the read.
  const { Buffer } = loadBuiltinModule("node:buffer");
  const buffer = new Uint8Array(READ_BYTES);
  return new Duplex({
    read() {
      connection.read(buffer).then(
        (count) => this.push(count === null ? null : Buffer.from(buffer.subarray(0, count))),
        (error) => this.destroy(error),
      );
    },
    // Only a read reports a broken connection. It may first return the server's close frame, with the reason.
    writev(chunks, done) {
      writeAll(connection, Buffer.concat(chunks.map(({ chunk }) => chunk))).then(() => done(), () => done());
    },
    final(done) {
      connection.closeWrite().then(() => done(), () => done());
    },
  });
}
