/**
 * The transport `deno`: `Deno.serve` and `Deno.upgradeWebSocket`. It speaks HTTP/2 over TLS. It limits neither the size
 * of a message nor the time for a request, so it is for clients that the operator trusts.
 *
 * @module
 */
import { Client, runFor } from "../../../platform/async/fair_share.ts";
import { waitAtMost } from "../../../platform/async/timers.ts";
import type { ByteStream } from "../../../platform/network/byte_stream.ts";
import { createDropLog, type DropLog } from "../../../platform/network/drop_log.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { type Certificate, ReplaceableListener } from "../../../platform/network/listener.ts";
import { errorReason, isOutOfDescriptors } from "../../../platform/runtime/errors.ts";
import { isDeno } from "../../../platform/runtime/system.ts";
import { throttleLog } from "../../../platform/runtime/throttle_log.ts";
import {
  type HttpServer,
  type HttpServerOptions,
  IDLE_TIMEOUT_MS,
  type Peer,
  PING_TIMEOUT_REASON,
} from "./transport.ts";

/** Time until the server listens again after an error, in milliseconds. */
const RETRY_DELAY_MS = 100;

/**
 * Returns the client of a request to `Deno.serve`.
 *
 * @param request the original request of `Deno.serve`; Deno cannot upgrade a copy
 * @param info the second argument of a handler of `Deno.serve`
 */
export function createDenoPeer(request: Request, info?: Pick<ByteStream, "remoteAddr">): Peer<WebSocket> {
  return {
    address: info?.remoteAddr?.hostname,
    upgrade(protocol, onSocket) {
      if (!isDeno) {
        throw new HttpError(
          501,
          "cannot upgrade a fetch Request to a WebSocket outside Deno; use the hub's handleUpgrade",
        );
      }
      // WORKAROUND(Deno 2.9.6): Deno would report nothing, and the client would wait for ever.
      if (isCopiedRequest(request)) {
        throw new HttpError(
          500,
          "cannot open a WebSocket: the hub got a copy of the request; pass the original, as with Hono's replaceRequest: false",
        );
      }
      // WORKAROUND(Deno 2.9.6): Deno finds no subprotocol in a list that has other separators than a comma and a space.
      const isProtocolRecognized = request.headers.get("sec-websocket-protocol")?.split(", ").includes(protocol ?? "");
      const { socket, response } = Deno.upgradeWebSocket(request, {
        protocol: isProtocolRecognized ? protocol : undefined,
        idleTimeout: IDLE_TIMEOUT_MS / 1000,
      });
      if (protocol !== undefined && !isProtocolRecognized) response.headers.set("sec-websocket-protocol", protocol);
      onSocket(socket);
      return response;
    },
  };
}

/**
 * Logs why Deno closes a WebSocket by itself: its client is silent or breaks the protocol. Only the event `error` has
 * the reason.
 */
function logDrops(socket: WebSocket, address: string | undefined, logDrop: DropLog): WebSocket {
  socket.addEventListener("error", (event) => {
    const message = event instanceof ErrorEvent ? event.message : "";
    if (/from ping/.test(message)) logDrop({ address }, PING_TIMEOUT_REASON);
    else if (/invalid|frame|reserved|fragment/i.test(message)) {
      logDrop({ address }, `the client broke a rule or a limit of WebSocket: ${message}`, "protocol");
    }
  });
  return socket;
}

/** Whether a request is a copy. Only the headers of an original request of `Deno.serve` are immutable. */
function isCopiedRequest({ headers }: Request): boolean {
  try {
    headers.delete("x-absent");
    return true;
  } catch {
    return false;
  }
}

/**
 * Starts a server. WORKAROUND(Deno 2.9.6): `Deno.serve` ends when the process runs out of file descriptors. This one
 * then serves again, and its WebSockets stay open. Otherwise, Deno cannot stop listening without closing the WebSockets
 * with code 1001: it does so when the server shuts down, and when it gets a new certificate.
 *
 * @throws {Deno.errors.AddrInUse} If another server listens there.
 */
export function serveOnDeno({ handle, log, ...address }: HttpServerOptions<WebSocket>): HttpServer {
  const warn = throttleLog(log);
  const logDrop = createDropLog(log);
  const stopping = Promise.withResolvers<void>();
  const runningServers = new Set<Promise<void>>();
  const listener = new ReplaceableListener(address, (options) => {
    const server = Deno.serve({ ...options, onListen() {} }, (request, info) => {
      const { address, upgrade } = createDenoPeer(request, info);
      const peer: Peer<WebSocket> = {
        address,
        upgrade: (protocol, onSocket) => upgrade(protocol, (socket) => onSocket(logDrops(socket, address, logDrop))),
      };
      return runFor(new Client(), () => handle(request, peer));
    });
    let hasFailed = false;
    const finished: Promise<void> = server.finished.catch((error) => {
      hasFailed = true;
      return restartServer(error);
    }).finally(() => runningServers.delete(finished));
    runningServers.add(finished);
    // `shutdown` would close the WebSockets of a server that has failed.
    return { addr: server.addr, close: () => void (hasFailed || server.shutdown().catch(() => {})) };
  });

  async function restartServer(error: unknown): Promise<void> {
    const reason = isOutOfDescriptors(error)
      ? "too many open files; raise the limit (ulimit -n, or LimitNOFILE= of a systemd unit)"
      : errorReason(error);
    warn(reason, `cannot accept a connection: ${reason}`);
    await waitAtMost(RETRY_DELAY_MS, stopping.promise);
    try {
      listener.reopen();
    } catch (error) {
      await restartServer(error);
    }
  }

  return {
    addr: listener.addr,
    useCertificate: (certificate: Certificate) => listener.useCertificate(certificate),
    async shutdown() {
      listener.close();
      stopping.resolve();
      await Promise.all(runningServers);
    },
  };
}
