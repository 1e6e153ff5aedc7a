/**
 * Opens the connection under a WebSocket in Deno: TCP without Nagle's algorithm, a proxy's tunnel, and TLS. `node:tls`
 * would trust other certificates than `fetch`, and needs a permission for the environment.
 *
 * @module
 */
import { encodeBase64 } from "../encoding/base64.ts";
import { writeAll } from "../encoding/bytes.ts";
import type { DenoConnection, DenoRuntime } from "../runtime/deno.ts";
import { tryOrUndefined } from "../runtime/errors.ts";
import { formatUrlHostPort, isLoopback, stripBrackets } from "./address.ts";
import { canReadProxyVariables, parseUrlCredentials, ProxyRefusalError, selectProxy } from "./proxy.ts";

/** Maximum bytes of a proxy's response to `CONNECT`. */
const MAX_RESPONSE_BYTES = 16_384;

/** Whether {@linkcode dial} can reach a `ws:` or `wss:` URL by the route that the environment demands. */
export function canDial(url: URL): boolean {
  const proxy = selectProxy(url);
  // Deno's own clients obey variables that the program may not read. A direct connection would bypass their proxy.
  if (proxy === undefined) return isLoopback(url.hostname) || canReadProxyVariables();
  // WORKAROUND(Deno 2.9.6): `Deno.startTls` cannot run TLS within TLS.
  return proxy.url?.protocol === "http:" || (proxy.url?.protocol === "https:" && url.protocol === "ws:");
}

/**
 * Connects to the server of a URL that {@linkcode canDial} accepts.
 *
 * @param ca additional certificates to trust, in PEM format
 * @param signal aborts the attempt, or closes the connection
 */
export async function dial(
  deno: DenoRuntime,
  url: URL,
  ca: string | undefined,
  signal: AbortSignal,
): Promise<DenoConnection> {
  const proxy = selectProxy(url)?.url;
  const firstHop = proxy ?? url;
  const port = Number(formatUrlHostPort(firstHop).split(":").at(-1));
  const tcp = await deno.connect({ hostname: stripBrackets(firstHop.hostname), port, signal });
  const startTls = ({ hostname }: URL) =>
    deno.startTls(tcp, { hostname: stripBrackets(hostname), caCerts: ca === undefined ? [] : [ca] });
  let connection: DenoConnection = tcp;
  const close = () => tryOrUndefined(() => connection.close());
  signal.addEventListener("abort", close);
  try {
    signal.throwIfAborted();
    tcp.setNoDelay();
    if (proxy?.protocol === "https:") connection = await startTls(proxy);
    if (proxy !== undefined) await requestTunnel(connection, proxy, formatUrlHostPort(url));
    if (url.protocol === "wss:") connection = await startTls(url);
    return connection;
  } catch (error) {
    close();
    throw error;
  }
}

/**
 * Asks a proxy for a tunnel. WORKAROUND(Deno 2.9.6): `node:http` would leave a read pending, and `Deno.startTls`
 * refuses a connection that is in use.
 */
async function requestTunnel(connection: DenoConnection, proxy: URL, target: string): Promise<void> {
  const encoder = new TextEncoder();
  const lines = [`CONNECT ${target} HTTP/1.1`, `Host: ${target}`];
  const login = parseUrlCredentials(proxy);
  if (login !== undefined) {
    const credentials = encodeBase64(encoder.encode(`${login.username}:${login.password}`));
    lines.push(`Proxy-Authorization: Basic ${credentials}`);
  }
  await writeAll(connection, encoder.encode(`${lines.join("\r\n")}\r\n\r\n`));
  // The client speaks first in the tunnel, so these reads take no byte of the server.
  const buffer = new Uint8Array(MAX_RESPONSE_BYTES);
  let response = "";
  while (!/\n\r?\n/.test(response)) {
    const count = response.length < MAX_RESPONSE_BYTES ? await connection.read(buffer) : null;
    if (count === null) throw new Error("the response of the proxy is incomplete");
    response += new TextDecoder().decode(buffer.subarray(0, count));
  }
  const [, status] = /^HTTP\/1\.[01] (\d{3})/.exec(response) ?? [];
  if (status === undefined) throw new Error("the response of the proxy is not HTTP");
  if (!status.startsWith("2")) throw new ProxyRefusalError(Number(status));
}
