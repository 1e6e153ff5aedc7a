/**
 * The listener of a server, over TCP or TLS. The server can replace its certificate while it runs.
 *
 * @module
 */
import { acceptFrom } from "./accept.ts";
import type { DuplexStream } from "./input.ts";
import { TlsConnections } from "./tls_connections.ts";

/** A certificate chain and its private key, both PEM. */
export interface Certificate {
  /** The certificate chain, which begins with the server's certificate. */
  readonly cert: string;
  /** The private key. */
  readonly key: string;
}

/** Options of a {@linkcode ServerListener}. */
export interface ListenOptions {
  /** Where to listen: a host name or an IP address, an IPv6 one without brackets. */
  readonly hostname: string;
  /** The port. 0 stands for any free port. */
  readonly port: number;
  /** With a certificate, clients must speak TLS. */
  readonly tls?: Certificate;
  /** The protocols over TLS that the server names to its clients. `@default` none, and a client may name any */
  readonly alpnProtocols?: string[];
  /**
   * Whether other servers may listen at the same port. All of them need this option.
   *
   * @default {false}
   */
  readonly reusePort?: boolean;
}

/**
 * Whether Deno can listen with `SO_REUSEPORT`. It needs `--unstable-net` for that, and exits without it. Other runtimes
 * load this module, too.
 */
const canSharePort = "Deno" in globalThis && "listenDatagram" in Deno;

/** Listens at one address until it is closed. */
export class ServerListener {
  readonly #options: ListenOptions;
  /** Where it listens. */
  readonly addr: Deno.NetAddr;
  #listener: Deno.TcpListener | Deno.TlsListener;
  readonly #encrypted = new TlsConnections();
  #isClosed = false;

  /**
   * Begins to listen.
   *
   * @param options the address, and the certificate if there is one
   * @throws {Deno.errors.AddrInUse} If another server listens there.
   */
  constructor(options: ListenOptions) {
    const { hostname, port, tls, reusePort = false } = options;
    if (reusePort && !canSharePort) throw new Error("Deno can share a port only with --unstable-net");
    this.#options = options;
    this.#listener = tls === undefined
      ? Deno.listen({ hostname, port, reusePort })
      // `freePort` fails if another server has the port. With `SO_REUSEPORT` alone, two servers of one user could share
      // it by mistake.
      : this.#listenWithTls(reusePort ? port : freePort(hostname, port), tls);
    this.addr = this.#listener.addr;
  }

  /** Number of connections that the server has closed, and that still have a file descriptor. */
  get closing(): number {
    return this.#isClosed ? 0 : this.#encrypted.closing;
  }

  /** Waits for the next connection. Resolves with `undefined` once this is closed. */
  async accept(): Promise<DuplexStream | undefined> {
    while (!this.#isClosed) {
      const connection = await acceptFrom<Deno.TcpConn | Deno.TlsConn>(this.#listener);
      // Another listener has replaced this one.
      if (connection === undefined) continue;
      if ("handshake" in connection) return this.#encrypted.add(connection);
      connection.setNoDelay();
      return connection;
    }
    return undefined;
  }

  /**
   * Replaces the certificate. Open connections stay.
   *
   * @param certificate for new connections
   * @throws {Error} If the certificate cannot be used. The old one then stays.
   */
  useCertificate(certificate: Certificate): void {
    if (this.#isClosed) throw new Error("the server is closed");
    if (this.#options.tls === undefined) throw new Error("the server was started without one");
    if (!canSharePort) throw new Error("Deno can change the certificate of a server only with --unstable-net");
    const next = this.#listenWithTls(this.addr.port, certificate);
    this.#listener.close();
    this.#listener = next;
  }

  /** Accepts no more connections. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#listener.close();
  }

  /**
   * Listens for TLS. Deno cannot change the certificate of a listener, so the server opens another listener at the same
   * port before it closes the first one. Linux then resets the connections that the first one has yet to accept, unless
   * `net.ipv4.tcp_migrate_req` is 1. While 20 clients connected without a pause, each change reset at most one of them,
   * and none with that setting.
   */
  #listenWithTls(port: number, certificate: Certificate): Deno.TlsListener {
    const { hostname, alpnProtocols } = this.#options;
    return Deno.listenTls({ hostname, port, ...certificate, alpnProtocols, reusePort: canSharePort });
  }
}

/**
 * Finds a free port.
 *
 * @param hostname the host name or address, an IPv6 one without brackets
 * @param port the required port; 0 stands for any port
 * @throws {Deno.errors.AddrInUse} If a server listens there.
 */
export function freePort(hostname: string, port: number): number {
  const listener = Deno.listen({ hostname, port });
  listener.close();
  return listener.addr.port;
}
