/**
 * Connections to hubs over Iroh. The `WebSocket` and `fetch` of the platform make their connections themselves, so this
 * uses `ws` and `node:http`, which take any stream.
 *
 * @module
 */
import { type IncomingMessage, request } from "node:http";
import type { Duplex } from "node:stream";
import { PARTIAL_RETRY_HEADER } from "../../core/work/rules.ts";
import { ERROR_CODE_HEADER, parseErrorCode } from "../../platform/errors/bus_error.ts";
import type { DuplexStream } from "../../platform/network/byte_stream.ts";
import { NodeStream } from "../../platform/network/node_stream.ts";
import { awaitResponse, readResponseBody } from "../../platform/network/response_timeout.ts";
import { loadWsPackage } from "../../platform/network/ws.ts";
import { onExit } from "../../platform/runtime/system.ts";
import { HUB_SUBPROTOCOL } from "../../protocols/hub/agreement.ts";
import { explainUpgradeStatus } from "../hub/connect_error.ts";
import type { HubResponse } from "../hub/http_request.ts";
import type { ClientSocket, Transport } from "../hub/transport.ts";
import { type IrohAddress, parseIrohAddress } from "./address.ts";
import { ALPN_PROTOCOL, bindEndpoint, formatIrohError, IrohStream, isLoopbackAddress } from "./endpoint.ts";
import { type Endpoint, type IrohLibrary, loadIroh } from "./library.ts";

/** Time without a frame from the hub before the client probes it, in milliseconds. */
const IDLE_PROBE_DELAY_MS = 5000;

/** How long the library has to close a connection while the process exits, in milliseconds. */
const EXIT_GRACE_MS = 10;

/** An endpoint that several connections use. */
interface SharedEndpoint {
  readonly endpoint: Promise<Endpoint>;
  referenceCount: number;
}

/** The endpoints of this process, by the hosts and the relay that they can reach. */
const endpoints = new Map<string, SharedEndpoint>();
let closing = Promise.resolve();

/**
 * Returns a transport with which a `Spoke` or a `HubBus` connects to a hub over Iroh.
 *
 * @param address `iroh://SECRET@ENDPOINT`, as `ollie hub --iroh` prints it; with a token,
 *   `iroh://SECRET:TOKEN@ENDPOINT`
 * @throws {BusError} If the text is not such an address.
 *
 * @example
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import { serveHub } from "@ollie/ollie/hub";
 * import { irohTransport, serveIroh } from "@ollie/ollie/iroh";
 * import { Spoke } from "@ollie/ollie/spoke";
 * import assert from "node:assert/strict";
 *
 * const bus = await openBus("mem:");
 * const hub = await serveHub(bus, { port: 0 });
 * const iroh = await serveIroh(hub, { hostname: "127.0.0.1" });
 *
 * const spoke = new Spoke(irohTransport(iroh.address));
 * const heard = new Promise((resolve) => spoke.addEventListener("color", ({ detail }) => resolve(detail)));
 * spoke.dispatchEvent(new CustomEvent("color", { detail: "red" }));
 * assert.equal(await heard, "red");
 *
 * await spoke.close();
 * await iroh.close();
 * await hub.close();
 * await bus.close();
 * ```
 */
export function irohTransport(address: string): Transport {
  const parsed = parseIrohAddress(address);
  const { name, token } = parsed;
  return {
    name,
    canReconnect: true,
    idleMs: IDLE_PROBE_DELAY_MS,
    connect: () => openWebSocket(parsed),
    explain: (reason, status) => Promise.resolve(status === undefined ? reason : explainUpgradeStatus(status, token)),
    request: (method, path, body) => sendRequest(parsed, method, path, body),
  };
}

async function openWebSocket(address: IrohAddress): Promise<ClientSocket> {
  const ws = await loadWsPackage();
  const closed = new AbortController();
  const socket = new ws.WebSocket("ws://localhost/", HUB_SUBPROTOCOL, createRequestOptions(address, closed.signal));
  return socket.on("close", () => closed.abort());
}

/** Sends a request to the hub's HTTP server, over a connection of its own. */
async function sendRequest(
  address: IrohAddress,
  method: string,
  path: string,
  body: string | undefined,
): Promise<HubResponse> {
  const done = new AbortController();
  const head = new Promise<IncomingMessage>((resolve, reject) => {
    request(`http://localhost/${path}`, { method, ...createRequestOptions(address, done.signal) }, resolve)
      .on("error", reject).end(body);
  });
  let response: IncomingMessage | undefined;
  try {
    response = await awaitResponse(head);
    const bytes = await readResponseBody(ReadableStream.from<Uint8Array>(response));
    const code = parseErrorCode(response.headers[ERROR_CODE_HEADER]);
    return {
      status: response.statusCode ?? 0,
      code,
      partialRetry: response.headers[PARTIAL_RETRY_HEADER]?.toString(),
      tokenLength: address.token?.length ?? 0,
      bytes,
      text: new TextDecoder().decode(bytes),
    };
  } finally {
    response?.socket?.destroy();
    done.abort();
  }
}

/** Returns the options that route a request of `node:http` to a hub. */
function createRequestOptions(address: IrohAddress, signal?: AbortSignal) {
  return {
    headers: address.token === undefined ? {} : { authorization: `Bearer ${address.token}` },
    createConnection(_options: unknown, done: (error: Error | null, stream: Duplex) => void): undefined {
      // With an error there is no stream, although the type of the callback asks for one.
      const fail = (error: Error) => done(error, undefined as never);
      openStream(address, signal).then((stream) => done(null, new NodeStream(stream)), fail);
    },
  };
}

/**
 * Connects to a hub.
 *
 * @param signal aborts the attempt; without it, the library gives up after 30 s
 */
async function openStream(address: IrohAddress, signal?: AbortSignal): Promise<DuplexStream> {
  const library = await loadIroh();
  const resources = new DisposableStack();
  const release = () => resources.dispose();
  try {
    const target = library.EndpointTicket.fromString(address.endpoint).endpointAddr();
    const relay = target.relayUrl() ?? undefined;
    const isLocalHub = relay === undefined && target.directAddresses().every(isLoopbackAddress);
    const shared = acquireEndpoint(library, isLocalHub, relay);
    resources.defer(() => releaseEndpoint(shared));
    signal?.throwIfAborted();
    signal?.addEventListener("abort", release);
    const connection = await (await shared.endpoint).connect(target, [...ALPN_PROTOCOL]);
    const stream = new IrohStream(connection, await connection.openBi());
    const exitListener = onExit(() => closeBeforeExit(stream));
    stream.closed.then(() => {
      exitListener[Symbol.dispose]();
      release();
    });
    signal?.removeEventListener("abort", release);
    await stream.write(new TextEncoder().encode(address.secret));
    return stream;
  } catch (error) {
    release();
    throw new Error(formatIrohError(error), { cause: error });
  }
}

/** Closes a connection while the process exits. Otherwise the hub would wait for its idle timeout of ten seconds. */
function closeBeforeExit(stream: IrohStream): void {
  stream.close();
  // A thread of the library notifies the hub. The exit would stop it, so this waits.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, EXIT_GRACE_MS);
}

/**
 * Returns an endpoint that connects only to this machine, or one that connects to any machine, perhaps through a relay.
 * Makes it if there is none.
 */
function acquireEndpoint(library: IrohLibrary, isLocalHub: boolean, relay: string | undefined): SharedEndpoint {
  const key = isLocalHub ? "this machine" : relay ?? "";
  const shared = endpoints.getOrInsertComputed(key, () => ({
    endpoint: bindEndpoint(library, { hostname: isLocalHub ? "127.0.0.1" : undefined, port: 0, relay }),
    referenceCount: 0,
  }));
  shared.referenceCount++;
  return shared;
}

/** Closes an endpoint that no connection uses any more. */
function releaseEndpoint(shared: SharedEndpoint): void {
  if (--shared.referenceCount > 0) return;
  for (const [key, other] of endpoints) if (other === shared) endpoints.delete(key);
  const closed = shared.endpoint.then((endpoint) => endpoint.close()).catch(() => {});
  closing = Promise.all([closing, closed]).then(() => {});
}

/** Resolves once the endpoints that no connection uses have closed. After an unfinished handshake, that takes 3 s. */
export function waitForEndpointsToClose(): Promise<void> {
  return closing;
}
