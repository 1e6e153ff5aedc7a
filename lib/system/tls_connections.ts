/**
 * Lets a server close its TLS connections, whatever their clients do.
 *
 * After `close()`, Deno keeps a TLS connection open until the handshake has ended and all written bytes are sent. It sets
 * no time limit to either (https://github.com/denoland/rustls-tokio-stream). So clients that send nothing, or read nothing,
 * could take all file descriptors for ever. This module shuts such connections down with a system call, where it can.
 *
 * `node:tls` needs no such call, but it works only in new releases of Deno, and each write takes three times as long.
 *
 * @module
 */
import { closeStream, type DuplexStream } from "./input.ts";
import type { Endpoints } from "./linux/shut_down.ts";
import { systemCalls } from "./linux/system_calls.ts";

/** Time for a client to read the last bytes of a closed connection, in milliseconds. It may get up to twice as long. */
const LINGER_MS = 5000;

/** The TLS connections of one server. */
export class TlsConnections {
  /** Closed connections whose handshakes have not ended. */
  readonly #abandoned = new Set<Endpoints>();
  /** Other closed connections, by their addresses: those since the last sweep, and those for the next one. */
  #closed = new Map<string, Endpoints>();
  #overdue = new Map<string, Endpoints>();
  readonly #sweeps = setInterval(() => this.#sweep(), LINGER_MS);
  #soon: ReturnType<typeof setTimeout> | undefined;

  /** Number of connections that the server has closed during their handshakes, and that are still open. */
  get closing(): number {
    return this.#abandoned.size;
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
    // A client may use the port of a closed connection again.
    for (const earlier of [this.#closed, this.#overdue]) earlier.delete(keyOf(endpoints));
    let state: "handshake" | "open" | "closed" = "handshake";
    const isOpen = Promise.withResolvers<boolean>();
    connection.handshake().then(() => true, () => false).then((hasSucceeded) => {
      if (this.#abandoned.delete(endpoints)) return closeStream(connection);
      state = "open";
      isOpen.resolve(hasSucceeded);
    });
    return {
      remoteAddr,
      read: async (into) => await isOpen.promise ? connection.read(into) : null,
      write: (bytes) => connection.write(bytes),
      closeWrite: () => connection.closeWrite(),
      close: () => {
        if (state === "handshake") {
          isOpen.resolve(false);
          this.#abandon(endpoints);
        } else if (state === "open") {
          closeStream(connection);
          this.#closed.set(keyOf(endpoints), endpoints);
        }
        state = "closed";
      },
    };
  }

  /** Stops the sweeps. Call it when the server stops. */
  close(): void {
    clearInterval(this.#sweeps);
  }

  /** The connections of one turn share a search among the open files. */
  #abandon(endpoints: Endpoints): void {
    this.#abandoned.add(endpoints);
    this.#soon ??= setTimeout(() => {
      this.#soon = undefined;
      systemCalls.shutDown([...this.#abandoned]);
    });
  }

  /** Deno does not report whether it has closed a connection. Most of these are closed, and the system call ignores them. */
  #sweep(): void {
    if (this.#overdue.size > 0) systemCalls.shutDown([...this.#overdue.values()]);
    this.#overdue = this.#closed;
    this.#closed = new Map();
  }
}

function keyOf({ localAddr, remoteAddr }: Endpoints): string {
  return `${localAddr.hostname} ${remoteAddr.hostname} ${remoteAddr.port}`;
}
