/**
 * Lets a server close its TLS connections, even if their clients do nothing.
 *
 * WORKAROUND(Deno 2.9.6): After `close()`, Deno keeps a TLS connection open until the handshake has ended and all
 * written bytes are sent. It sets no time limit to either (https://github.com/denoland/rustls-tokio-stream). So clients
 * that send nothing, or read nothing, could take all file descriptors for ever. This module shuts such connections down
 * with a system call, where it can.
 *
 * `node:tls` needs no such call, but each write takes three times as long.
 *
 * @module
 */
import { realTime } from "../time/clock.ts";
import { MAX_CLOSING_CONNECTIONS } from "./accept.ts";
import { closeStream, type DuplexStream } from "./byte_stream.ts";
import { type Endpoints, shutDown } from "./socket_calls.ts";

/** Time for a client to read the last bytes of a closed connection, in milliseconds. It may get up to twice as long. */
const LINGER_MS = 5000;

/**
 * Time for which aborted handshakes are batched for one scan of the file descriptors, in milliseconds. With thousands
 * of files, a scan takes milliseconds.
 */
const SHUTDOWN_BATCH_DELAY_MS = 100;

/** The TLS connections of one server. */
export class TlsConnections {
  /**
   * The last connection between each two addresses. A client may use a port again before the server has closed its end.
   */
  readonly #newestByEndpoints = new Map<string, Endpoints>();
  /** Closed connections whose handshakes have not ended. */
  readonly #abortedHandshakes = new Set<Endpoints>();
  /** Closed connections that wait for a scan: during their handshakes, and after them. */
  readonly #pendingShutdowns: Endpoints[] = [];
  readonly #lingering: Endpoints[] = [];

  /** Number of connections that the server has closed during their handshakes, and that are still open. */
  get closingCount(): number {
    return this.#abortedHandshakes.size;
  }

  /**
   * Begins the handshake of a connection.
   *
   * @param connection a connection that the server has just accepted
   * @returns the connection. Its first read waits for the handshake, so the server's limits for silent clients apply
   */
  add(connection: Deno.TlsConn): DuplexStream {
    const { localAddr, remoteAddr } = connection;
    const endpoints = { localAddr, remoteAddr };
    this.#newestByEndpoints.set(toEndpointsKey(endpoints), endpoints);
    let state: "handshake" | "open" | "closed" = "handshake";
    const isOpen = Promise.withResolvers<boolean>();
    connection.handshake().then(() => true, () => false).then((hasSucceeded) => {
      if (this.#abortedHandshakes.delete(endpoints)) return closeStream(connection);
      state = "open";
      isOpen.resolve(hasSucceeded);
    });
    return {
      remoteAddr,
      read: async (buffer) => await isOpen.promise ? connection.read(buffer) : null,
      write: (bytes) => connection.write(bytes),
      closeWrite: () => connection.closeWrite(),
      close: () => {
        if (state === "handshake") {
          isOpen.resolve(false);
          this.#abortHandshake(endpoints);
        } else if (state === "open") {
          closeStream(connection);
          this.#linger(endpoints);
        }
        state = "closed";
      },
    };
  }

  #abortHandshake(endpoints: Endpoints): void {
    this.#abortedHandshakes.add(endpoints);
    const flushShutdowns = () => this.#shutDown(this.#pendingShutdowns.splice(0));
    const count = this.#pendingShutdowns.push(endpoints);
    if (count === 1) setUnrefTimeout(SHUTDOWN_BATCH_DELAY_MS, flushShutdowns);
    // Flush at once: the accept loop may now be waiting for these file descriptors.
    else if (count === MAX_CLOSING_CONNECTIONS) realTime.queueMicrotask(flushShutdowns);
  }

  /**
   * Shuts a closed connection down after the linger time, since Deno does not report whether its socket is still open.
   */
  #linger(endpoints: Endpoints): void {
    if (this.#lingering.push(endpoints) > 1) return;
    setUnrefTimeout(LINGER_MS, () => {
      const closed = this.#lingering.splice(0);
      setUnrefTimeout(LINGER_MS, () => this.#shutDown(closed));
    });
  }

  #shutDown(closed: readonly Endpoints[]): void {
    const newest = closed.filter((endpoints) => this.#newestByEndpoints.get(toEndpointsKey(endpoints)) === endpoints);
    for (const endpoints of newest) this.#newestByEndpoints.delete(toEndpointsKey(endpoints));
    if (newest.length > 0) shutDown(newest);
  }
}

/** Calls back after a time, also if the server has stopped. This timer does not keep the process running. */
function setUnrefTimeout(milliseconds: number, callback: () => void): void {
  Deno.unrefTimer(realTime.setTimeout(callback, milliseconds));
}

function toEndpointsKey({ localAddr, remoteAddr }: Endpoints): string {
  return `${localAddr.hostname} ${remoteAddr.hostname} ${remoteAddr.port}`;
}
