/**
 * The listener of a server, over TCP or TLS. The server can replace its certificate while it runs.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";
import { isDeno } from "../runtime/system.ts";
import { acceptConnection } from "./accept.ts";
import type { DuplexStream } from "./byte_stream.ts";
import { setListenerNoDelay } from "./socket_calls.ts";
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

/** Accepts connections at one address until it is closed. */
export interface Listener {
  /** The address at which the server listens. */
  readonly addr: Pick<ListenOptions, "hostname" | "port">;
  /** Number of connections that the server has closed, and that still have a file descriptor. */
  readonly closingCount: number;
  /** Waits for the next connection. Resolves with `undefined` once this is closed. */
  accept(): Promise<DuplexStream | undefined>;
  /** Replaces the certificate for new connections. Throws if it cannot be used. */
  useCertificate(certificate: Certificate): void;
  /** Accepts no more connections. */
  close(): void;
}

/**
 * Whether Deno can listen with `SO_REUSEPORT`. It needs `--unstable-net` for that, and exits without it. Other runtimes
 * load this module, too. WORKAROUND(Deno 2.9.6): Outside Linux, Deno ignores the option.
 */
const canSharePort = isDeno && Deno.build.os === "linux" && "listenDatagram" in Deno;

/** Returns the error of an action that needs `SO_REUSEPORT`, where Deno cannot use that. */
function createSharingError(action: string, alternative: string): Error {
  const condition = Deno.build.os === "linux" ? "with --unstable-net" : `on Linux; ${alternative}`;
  return new Error(`Deno can ${action} only ${condition}`);
}

/** Options of `Deno.listen`, `Deno.listenTls` and `Deno.serve`. */
type BindOptions = TcpOptions | TcpOptions & Certificate;
type TcpOptions = Required<Pick<ListenOptions, "hostname" | "port" | "reusePort">>;

/**
 * Listens at one address, with one listener after another. WORKAROUND(Deno 2.9.6): Deno cannot change the certificate
 * of a listener, so this opens another one at the same port before it closes the first. Linux then resets the
 * connections that the first one has yet to accept, unless `net.ipv4.tcp_migrate_req` is 1.
 */
export class ReplaceableListener<Bound extends { readonly addr: Deno.NetAddr; close(): void }> {
  /** The address at which the server listens. */
  readonly addr: Deno.NetAddr;
  readonly #bind: (options: BindOptions) => Bound;
  #options: BindOptions;
  #listener: Bound;
  #isClosed = false;

  /**
   * Starts listening.
   *
   * @param bind opens a listener
   * @throws {Deno.errors.AddrInUse} If another server listens there.
   */
  constructor({ hostname, port, tls, reusePort = false }: ListenOptions, bind: (options: BindOptions) => Bound) {
    if (reusePort && !canSharePort) throw createSharingError("share a port", "leave out --reuse-port, or reusePort");
    // A trial listener fails if another server has the port. With `SO_REUSEPORT` alone, two servers of one user could
    // share it by mistake. For port 0, the system chooses one that no server has.
    if (tls !== undefined && !reusePort && port !== 0) Deno.listen({ hostname, port }).close();
    const options = tls === undefined
      ? { hostname, port, reusePort }
      : { hostname, port, reusePort: canSharePort, ...tls };
    this.#bind = bind;
    this.#listener = bind(options);
    this.addr = this.#listener.addr;
    this.#options = { ...options, port: this.addr.port };
    if (tls !== undefined) setListenerNoDelay(this.addr);
  }

  /** The current listener; `undefined` once this is closed. */
  protected get listener(): Bound | undefined {
    return this.#isClosed ? undefined : this.#listener;
  }

  /**
   * Replaces the TLS certificate for new connections. Open connections stay.
   *
   * @throws {Error} If the certificate cannot be used. The old one then stays.
   */
  useCertificate(certificate: Certificate): void {
    if (this.#isClosed) throw new Error("the server is closed");
    if (!("cert" in this.#options)) throw new Error("the server was started without TLS");
    if (!canSharePort) throw createSharingError("change the certificate of a server", "restart the server");
    this.#replace({ ...this.#options, ...certificate });
  }

  /** Replaces a listener that has failed, unless this is closed. */
  reopen(): void {
    if (!this.#isClosed) this.#replace(this.#options);
  }

  #replace(options: BindOptions): void {
    const next = this.#bind(options);
    this.#listener.close();
    this.#listener = next;
    this.#options = options;
    if ("cert" in options) setListenerNoDelay(this.addr);
  }

  /** Accepts no more connections. */
  close(): void {
    this.listener?.close();
    this.#isClosed = true;
  }
}

/** The {@linkcode Listener} of Deno. */
export class ServerListener extends ReplaceableListener<Deno.TcpListener | Deno.TlsListener> implements Listener {
  readonly #tlsConnections = new TlsConnections();

  /**
   * Starts listening.
   *
   * @throws {Deno.errors.AddrInUse} If another server listens there.
   */
  constructor(options: ListenOptions) {
    const { alpnProtocols } = options;
    super(
      options,
      (bindOptions) =>
        "cert" in bindOptions ? Deno.listenTls({ ...bindOptions, alpnProtocols }) : Deno.listen(bindOptions),
    );
  }

  get closingCount(): number {
    return this.listener === undefined ? 0 : this.#tlsConnections.closingCount;
  }

  async accept(): Promise<DuplexStream | undefined> {
    while (this.listener !== undefined) {
      const connection = await acceptConnection<Deno.TcpConn | Deno.TlsConn>(this.listener);
      // Another listener has replaced this one.
      if (connection === undefined) continue;
      if ("handshake" in connection) return this.#tlsConnections.add(connection);
      // On macOS, this fails if the client has reset the connection. The first read then ends it.
      tryOrUndefined(() => connection.setNoDelay());
      return connection;
    }
    return undefined;
  }
}
