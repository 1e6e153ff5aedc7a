/**
 * A handler as a guest in a program's own server of `node:http`, the host. The guest opens only the WebSockets below
 * its prefix, and no request to it throws an error into the host.
 *
 * @module
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Server, Socket } from "node:net";
import type { Duplex } from "node:stream";
import { Client, runFor } from "../../../platform/async/fair_share.ts";
import { errorStack } from "../../../platform/runtime/errors.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { createSizedResponse, isBelowPrefix } from "../app.ts";
import {
  MAX_PIPELINED_REQUESTS,
  refuseOtherProtocol,
  refuseUpgrade,
  sendResponse,
  toRequest,
} from "./node_messages.ts";
import { type Handler, isWebSocketUpgrade } from "./transport.ts";
import { WsConnections, type WsOptions } from "./ws.ts";
import type { WsSocket } from "./ws_socket.ts";

/** Options of {@linkcode MountedHandler}. */
export interface MountOptions extends Omit<WsOptions, "isSecure"> {
  /** The path under which the routes are, without a last slash. */
  readonly prefix: string;
  /** Responds to requests. */
  readonly handle: Handler<WsSocket>;
  /** Whether the handler has begun to close, and so opens no more WebSockets. */
  readonly isClosed: () => boolean;
}

/** A connection of the host. Only newer versions of `@types/node` declare `server`, as one of `node:net`. */
type HostSocket = Socket & { readonly server?: Server & { readonly headersTimeout?: number } | null };

/** Time for another listener to take an upgrade if the host has no `headersTimeout`, in milliseconds. */
const DEFAULT_TAKEOVER_TIMEOUT_MS = 60_000;

/** Passes the requests and upgrades of a host to a handler. */
export class MountedHandler {
  readonly #options: MountOptions;
  /** For each connection, the functions that resume the requests that wait for earlier responses. */
  readonly #waiting = new WeakMap<Socket, Set<() => void>>();
  #upgraded: WsConnections | undefined;

  constructor(options: MountOptions) {
    this.#options = options;
  }

  /** Responds to a request. The host keeps the connection. Never rejects. */
  async handleRequest(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
    const { handle, log } = this.#options;
    const { socket } = incoming;
    try {
      if (outgoing.socket === null && !outgoing.headersSent) await this.#waitForEarlierResponses(socket, outgoing);
      // A request that the host has answered, perhaps with a refusal, must have no effect.
      if (socket.destroyed || outgoing.headersSent) return;
      const disconnected = new AbortController();
      outgoing.on("close", () => disconnected.abort());
      const request = toRequest(incoming, false, disconnected.signal);
      const peer = { address: socket.remoteAddress, upgrade: refuseUpgrade };
      const response = request instanceof Request ? await runFor(new Client(), () => handle(request, peer)) : request;
      await sendResponse(response, outgoing, disconnected.signal);
      incoming.resume();
    } catch (error) {
      log(`internal error: ${errorStack(error)}`);
      outgoing.destroy();
    }
  }

  /**
   * Waits until a pipelined response gets the socket, or that closes. `node:http` would buffer any number of responses
   * for a client that reads none. Its order counts, since a middleware may pass on the requests in another one.
   */
  async #waitForEarlierResponses(socket: Socket, outgoing: ServerResponse): Promise<void> {
    if (socket.destroyed) return;
    const waiting = this.#waiting.get(socket) ?? this.#trackConnection(socket);
    if (waiting.size >= MAX_PIPELINED_REQUESTS) return void socket.destroy();
    const { promise, resolve } = Promise.withResolvers<void>();
    waiting.add(resolve);
    outgoing.once("socket", () => resolve());
    await promise;
    waiting.delete(resolve);
  }

  #trackConnection(socket: Socket): Set<() => void> {
    const waiting = new Set<() => void>();
    this.#waiting.set(socket, waiting);
    socket.once("close", () => waiting.forEach((resume) => resume()));
    return waiting;
  }

  /**
   * Opens a WebSocket below the prefix, and leaves any other upgrade to the host's other listeners.
   *
   * @param listener the guest's listener for `upgrade`. If the host has no other one, the guest refuses such an upgrade
   */
  handleUpgrade(incoming: IncomingMessage, stream: Duplex, head: Uint8Array, listener: unknown): void {
    const { url = "/", headers } = incoming;
    const socket: HostSocket = incoming.socket;
    if (socket.destroyed) return;
    const isWebSocket = isWebSocketUpgrade(headers.upgrade);
    // The host sees the path as it was sent, so `/x/../bus` must not count as `/bus`.
    if (isWebSocket && isBelowPrefix(url.split("?")[0], this.#options.prefix)) {
      this.#serveUpgrade(incoming, head, this.#options.handle);
    } else if (socket.server?.listeners("upgrade").every((other) => other === listener)) {
      this.#serveUpgrade(incoming, head, isWebSocket ? refuseOtherPath : refuseOtherProtocol);
    } else closeUnlessTaken(stream, socket);
  }

  #serveUpgrade(incoming: IncomingMessage, head: Uint8Array, handle: Handler<WsSocket>): void {
    if (this.#options.isClosed()) return void incoming.socket.destroy();
    this.#upgraded ??= new WsConnections({ ...this.#options, isSecure: false });
    this.#upgraded.serveUpgrade(incoming, head, handle);
  }

  /** Resolves when all WebSockets have closed. */
  async shutdown(): Promise<void> {
    await this.#upgraded?.shutdown();
  }
}

function refuseOtherPath(): Response {
  return createSizedResponse("cannot open a WebSocket: this path has none\n", { status: 404, headers: {} });
}

/**
 * Closes the connection of an upgrade unless another listener begins to read it in time. All listeners may leave it to
 * each other, and `node:http` has no timeout for it any more.
 */
function closeUnlessTaken(stream: Duplex, socket: HostSocket): void {
  const timer = realTime.setTimeout(() => {
    // Bun reads a WebSocket natively. Elsewhere, written bytes prove nothing: they may be an earlier response.
    const isTaken = stream.readableFlowing !== null || ("Bun" in globalThis && socket.bytesWritten > 0);
    if (!isTaken) socket.destroy();
  }, socket.server?.headersTimeout || DEFAULT_TAKEOVER_TIMEOUT_MS);
  socket.once("close", () => realTime.clearTimeout(timer));
}
