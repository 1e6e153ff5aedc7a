/**
 * Connects the NATS client to a server over TCP, and TLS if the server or the address requires it.
 *
 * WORKAROUND(@nats-io/transport-node 3.5.0): The client's own transport for Node checks the certificate of a server
 * with an IP address against the name `localhost`. So it refuses the right certificate, and accepts a wrong one. A
 * cluster announces its servers by such addresses.
 *
 * @module
 */
import { waitAtMost } from "../../platform/async/timers.ts";
import { concatBytes } from "../../platform/encoding/bytes.ts";
import { isIpAddress, stripBrackets } from "../../platform/network/address.ts";
import type { ByteStream } from "../../platform/network/byte_stream.ts";
import { explainCertificateError } from "../../platform/network/certificates.ts";
import { VERSION } from "../../platform/runtime/version.ts";
import { type Handshake, shakeHands } from "./handshake.ts";
import {
  type ConnectionOptions,
  type Deferred,
  deferred,
  errors,
  type NatsConnection,
  NatsConnectionImpl,
  ProtocolHandler,
  type Server,
  type Transport,
} from "./library.ts";

/** Maximum bytes of one read. An event in memory may keep the whole chunk. */
const CHUNK_BYTES = 16 * 1024;
/** Maximum time for sending the last frames when a connection is closed, in milliseconds. */
const CLOSE_TIMEOUT_MS = 500;

/** A connection to one server. */
export class TcpTransport implements Transport {
  /** The client's language and version, which it sends to the server. */
  readonly lang = "ollie";
  readonly version = VERSION;
  /** The reason why the connection was closed, if known. */
  closeError: Error | undefined;
  readonly #closed = Promise.withResolvers<void | Error>();
  readonly #buffer = new Uint8Array(CHUNK_BYTES);
  #connection: ByteStream | undefined;
  #isEncrypted = false;
  readonly #discarded = new AbortController();
  /** Chunks that were read while connecting. The client reads them first. */
  #handshakeChunks: Uint8Array[] = [];
  #outgoingFrames: Uint8Array[] = [];
  #sending: Promise<void> | undefined;
  #isConnected = false;
  readonly #caCerts: string[];
  readonly #seeds: readonly string[];

  /**
   * @param ca additional certificates to trust, in PEM format
   * @param seeds the servers that the user has named, as `HOST:PORT`
   */
  constructor(ca?: string, seeds: readonly string[] = []) {
    this.#seeds = seeds;
    this.#caCerts = ca === undefined ? [] : [ca];
  }

  get isClosed(): boolean {
    return this.#discarded.signal.aborted;
  }

  isEncrypted(): boolean {
    return this.#isEncrypted;
  }

  async connect(server: Server, options: ConnectionOptions): Promise<void> {
    try {
      const { stream, greeting, isEncrypted } = await this.#shakeHands(server, options);
      this.#connection = stream;
      this.#handshakeChunks = [greeting];
      this.#isEncrypted = isEncrypted;
      this.#isConnected = true;
    } catch (error) {
      this.discard();
      throw error;
    }
  }

  async *[Symbol.asyncIterator](): AsyncIterableIterator<Uint8Array> {
    try {
      yield* this.#handshakeChunks.splice(0);
      for (let chunk; (chunk = await this.#readChunk()) !== undefined;) yield chunk;
    } catch (error) {
      this.#end(error instanceof Error ? error : undefined);
    } finally {
      // The client stops reading if it cannot parse a chunk, but would notice only after 20 s that no answers come.
      this.#end();
    }
  }

  send(frame: Uint8Array): void {
    if (this.isClosed) return;
    this.#outgoingFrames.push(frame);
    this.#sending ??= this.#sendAll();
  }

  async close(error?: Error): Promise<void> {
    if (error === undefined && this.#sending !== undefined) await waitAtMost(CLOSE_TIMEOUT_MS, this.#sending);
    this.#end(error);
  }

  disconnect(): void {
    this.close();
  }

  closed(): Promise<void | Error> {
    return this.#closed.promise;
  }

  /** Closes the connection without notifying the client. */
  discard(): void {
    this.#discarded.abort();
    this.#connection = undefined;
  }

  /**
   * A cluster announces its nodes by IP addresses, which few certificates have. So as in other clients of NATS, such a
   * node may have a certificate for a host that the user has named.
   */
  async #shakeHands({ hostname, port, listen }: Server, options: ConnectionOptions): Promise<Handshake> {
    const attempt = (tlsName: string) =>
      shakeHands({ hostname, port, tlsName, caCerts: this.#caCerts }, options, this.#discarded.signal);
    const seeds = !this.#seeds.includes(listen) && isIpAddress(hostname) ? this.#seeds : [];
    for (const host of new Set(seeds.map((seed) => seed.replace(/:\d+$/, "")))) {
      if (isIpAddress(stripBrackets(host))) continue;
      try {
        return await attempt(host);
      } catch (error) {
        if (explainCertificateError(error) === undefined) throw error;
      }
    }
    return await attempt(hostname);
  }

  async #readChunk(): Promise<Uint8Array | undefined> {
    const count = await this.#connection?.read(this.#buffer) ?? null;
    // The client keeps parts of the chunk, so it needs a copy.
    return count === null ? undefined : this.#buffer.slice(0, count);
  }

  async #sendAll(): Promise<void> {
    try {
      while (this.#outgoingFrames.length > 0) {
        const bytes = concatBytes(this.#outgoingFrames.splice(0));
        for (let sent = 0; sent < bytes.length && this.#connection !== undefined;) {
          sent += await this.#connection.write(bytes.subarray(sent));
        }
      }
    } catch {
      // Reading fails, too, which notifies the client.
    } finally {
      this.#sending = undefined;
    }
  }

  #end(error?: Error): void {
    if (this.isClosed) return;
    this.closeError = error;
    this.discard();
    // The client waits for the end only after it has connected.
    if (this.#isConnected) this.#closed.resolve(error);
  }
}

/**
 * Connects to a server.
 *
 * The client creates a transport each time that it connects, by a factory that the whole process shares. If Ollie set
 * this factory, connections that the program makes itself would reconnect with Ollie's transport. The reverse would
 * happen, too, since `connect` and `wsconnect` of nats.js set the factory. No option sets a factory for one connection.
 * So this module leaves the factory alone, and replaces the one step of one connection that calls it. `library.ts`
 * lists the releases of the client that have this step.
 *
 * @param createTransport creates a transport; called for each attempt to connect
 * @throws {Error} If no server can be reached.
 */
export async function connect(options: ConnectionOptions, createTransport: () => Transport): Promise<NatsConnection> {
  // WORKAROUND(@nats-io/nats-core 3.5.0): The constructor is private, since the client chooses the transport itself.
  // With `resolve: false`, the transport looks up host names. The process may have set a function for that, which is
  // not for this connection.
  const connection: NatsConnectionImpl = Reflect.construct(NatsConnectionImpl, [{ ...options, resolve: false }]);
  const handler = new ProtocolHandler(connection.options, connection);
  Object.defineProperty(handler, "prepare", { value: () => prepare(handler, createTransport()) });
  await handler.dialLoop();
  connection.protocol = handler;
  return connection;
}

/** Replaces the client's step of the same name. Returns a promise for the server's first answer. */
function prepare(handler: ProtocolHandler, transport: Transport): Deferred<void> {
  handler.transport?.discard();
  handler.info = undefined;
  handler.resetOutbound();
  const firstPong = deferred<void>();
  // The promise may be rejected before the client awaits it.
  firstPong.catch(() => {});
  handler.pongs.unshift(firstPong);
  handler.connectError = (error) => firstPong.reject(error);
  handler.transport = transport;
  transport.closed().then(async () => {
    handler.connected = false;
    // A full server sends an error and closes the connection. The client would wait for its timeout.
    if (handler.lastError instanceof errors.ProtocolError) firstPong.reject(handler.lastError);
    if (!handler.isClosed()) await handler.disconnected(transport.closeError ?? handler.lastError);
  });
  return firstPong;
}
