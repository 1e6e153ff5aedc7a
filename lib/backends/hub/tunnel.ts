/**
 * Connects to a hub without TLS through an HTTP proxy, by a tunnel as RFC 6455 demands. Deno asks for a tunnel only for
 * `wss:`. For `ws:` it sends the handshake as a usual request, from which proxies remove the header `Upgrade`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { request } from "node:http";
import type { Duplex } from "node:stream";
import { formatUrlHostPort, stripBrackets } from "../../platform/network/address.ts";
import { NodeStream } from "../../platform/network/node_stream.ts";
import { createProxyRefusalError, parseUrlCredentials } from "../../platform/network/proxy.ts";
import { ws } from "../../platform/network/ws.ts";
import type { HubAddress } from "./address.ts";
import { createUrlTransport, type Transport } from "./transport.ts";

/**
 * Connects to a hub's address, each time by a new tunnel.
 *
 * @param address Its scheme must be `ws:`.
 * @param proxy URL of the proxy, with the scheme `http:` or `https:`
 */
export function createTunnelTransport(address: HubAddress, proxy: URL): Transport {
  return createUrlTransport(address, (url, protocols) => {
    const closed = new AbortController();
    const socket = new ws.WebSocket(url, protocols, {
      perMessageDeflate: false,
      // The types of `ws` have only the form of this function that returns its stream.
      createConnection: ((_options: unknown, done: (error: unknown, stream?: Duplex) => void) => {
        openTunnel(address, proxy, closed.signal).then((stream) => done(null, stream), done);
      }) as never,
    });
    return socket.on("close", () => closed.abort());
  });
}

async function openTunnel({ url, ca }: HubAddress, proxy: URL, signal: AbortSignal): Promise<Duplex> {
  const target = formatUrlHostPort(new URL(url));
  const login = parseUrlCredentials(proxy);
  const basicCredentials = login && Buffer.from(`${login.username}:${login.password}`).toString("base64");
  const headers = {
    host: target,
    ...basicCredentials === undefined ? {} : { "proxy-authorization": `Basic ${basicCredentials}` },
  };
  const connection = await connectToProxy(proxy, ca, signal);
  const createConnection = () => new NodeStream(connection);
  return await new Promise((resolve, reject) => {
    request({ method: "CONNECT", path: target, headers, createConnection, signal })
      .on("connect", ({ statusCode }, stream) => {
        if (statusCode === 200) return resolve(stream);
        stream.destroy();
        reject(createProxyRefusalError(statusCode));
      })
      .on("error", reject)
      .end();
  });
}

/** `node:https` would trust other certificates than `fetch`, and needs a permission for the environment. */
async function connectToProxy(proxy: URL, ca: string | undefined, signal: AbortSignal): Promise<Deno.Conn> {
  const hostname = stripBrackets(proxy.hostname);
  const hasTls = proxy.protocol === "https:";
  const connection = await Deno.connect({ hostname, port: Number(proxy.port || (hasTls ? 443 : 80)), signal });
  connection.setNoDelay();
  return hasTls ? await Deno.startTls(connection, { hostname, caCerts: ca === undefined ? [] : [ca] }) : connection;
}
