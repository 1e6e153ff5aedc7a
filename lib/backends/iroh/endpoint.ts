/**
 * The endpoint of a process in Iroh: the UDP sockets and the key that its connections share.
 *
 * @module
 */
import { isLoopback, joinHostPort } from "../../platform/network/address.ts";
import type { DuplexStream } from "../../platform/network/byte_stream.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import type { BidirectionalStream, Connection, Endpoint, IrohLibrary } from "./library.ts";

/**
 * The ALPN identifier. The protocol is HTTP/1.1 on the only stream of a connection, after the secret of the address.
 */
export const ALPN_PROTOCOL: readonly number[] = Array.from(new TextEncoder().encode("ollie-hub/1"));

/** Options of {@linkcode bindEndpoint}. */
export interface EndpointOptions {
  /**
   * An IP address to use, an IPv6 one without brackets. In the other address family, the endpoint uses only the
   * loopback address. `undefined` stands for all addresses.
   */
  readonly hostname?: string;
  /** The UDP port. 0 stands for any free port. */
  readonly port: number;
  /** The secret key, 32 bytes; a new one if it is not given. */
  readonly key?: Uint8Array;
  /** URL of a relay for peers that cannot connect directly, or `default` for the public relays of Iroh. */
  readonly relay?: string;
}

/**
 * Opens an endpoint. It asks no server for the addresses of peers, and reports its own to none.
 *
 * @throws If the port is in use. {@linkcode formatIrohError} reads the error.
 */
export async function bindEndpoint(library: IrohLibrary, options: EndpointOptions): Promise<Endpoint> {
  const { hostname, port, key, relay } = options;
  const bind = (...addresses: readonly string[]) => {
    const builder = library.Endpoint.builder();
    builder.applyMinimal();
    builder.relayMode(toRelayMode(library, relay));
    builder.alpns([[...ALPN_PROTOCOL]]);
    if (key !== undefined) builder.secretKey([...key]);
    for (const address of addresses) builder.bindAddr(address);
    return builder.bind();
  };
  const primaryAddress = joinHostPort(hostname ?? "0.0.0.0", port);
  const otherFamilyHost = hostname === undefined ? "::" : hostname.includes(":") ? "127.0.0.1" : "::1";
  try {
    return await bind(primaryAddress, joinHostPort(otherFamilyHost, port));
  } catch {
    // Another program may use the port in the other address family. So use any free port there. If the port of
    // `primaryAddress` is in use, all attempts fail.
  }
  try {
    return await bind(primaryAddress, joinHostPort(otherFamilyHost, 0));
  } catch {
    // A container often lacks IPv6. The library then uses its default for IPv6, which no peer can reach.
    return await bind(primaryAddress);
  }
}

function toRelayMode({ RelayMode }: IrohLibrary, relay: string | undefined): object {
  if (relay === undefined) return RelayMode.disabled();
  return relay === "default" ? RelayMode.defaultMode() : RelayMode.customFromUrls([relay]);
}

/** Whether an address of an endpoint, such as `127.0.0.1:8080`, is one that no other machine can reach. */
export function isLoopbackAddress(address: string): boolean {
  return isLoopback(address.replace(/:\d+$/, ""));
}

/**
 * Returns the reason in an error of the library. Its message is a chain of causes, with locations in the source of the
 * library, and a backtrace.
 */
export function formatIrohError(error: unknown): string {
  const [chain] = errorMessage(error).split(/\n\s*stack backtrace/i);
  const causes = chain.split("\n").map((line) => line.replace(/ \(\S+:\d+:\d+\)$/, "").trim());
  const cause = causes.findLast((line) => line !== "" && line !== "Caused by:") ?? "unknown";
  return cause.replace(/ \(os error \d+\)$/, "").replace(/^[A-Z](?=[a-z]+ )/, (letter) => letter.toLowerCase());
}

/**
 * Maximum bytes of a read or a write. The library takes and returns arrays of numbers, of which each takes eight bytes.
 */
const MAX_CHUNK_BYTES = 64 * 1024;

/** A stream of bytes to a peer. */
export class IrohStream implements DuplexStream {
  /** How long the peer may send nothing, in milliseconds. The library reports a killed peer only after 35 s. */
  readonly idleMs = 10_000;
  /** Resolves once the connection has closed. To close the endpoint earlier would replace the peer's reason. */
  readonly closed: Promise<void>;
  readonly #connection: Connection;
  readonly #send: BidirectionalStream["send"];
  readonly #receive: BidirectionalStream["recv"];
  /** The reason for which the connection has closed. */
  #closeReason: string | undefined;

  /** @param connection the connection, which closes with the stream */
  constructor(connection: Connection, stream: BidirectionalStream) {
    this.#connection = connection;
    this.#send = stream.send;
    this.#receive = stream.recv;
    this.closed = connection.closed().then((reason) => {
      this.#closeReason = reason;
    }, () => {});
  }

  /** Reads some bytes. Returns how many, or `null` at the end. */
  async read(buffer: Uint8Array): Promise<number | null> {
    const bytes = await this.#translateErrors(this.#receive.read(Math.min(buffer.length, MAX_CHUNK_BYTES)));
    buffer.set(bytes);
    return bytes.length === 0 ? null : bytes.length;
  }

  /** Writes some bytes. Returns how many. */
  async write(bytes: Uint8Array): Promise<number> {
    const chunk = Array.from(bytes.subarray(0, MAX_CHUNK_BYTES));
    await this.#translateErrors(this.#send.writeAll(chunk));
    return chunk.length;
  }

  /** Half-closes the stream. */
  async closeWrite(): Promise<void> {
    await this.#translateErrors(this.#send.finish());
  }

  /** Closes the connection at once. Bytes that the peer has not received are lost. */
  close(): void {
    this.#connection.close(0n, []);
  }

  async #translateErrors<Value>(result: Promise<Value>): Promise<Value> {
    try {
      return await result;
    } catch (error) {
      throw new Error(this.#closeReason ?? this.#connection.closeReason() ?? formatIrohError(error), { cause: error });
    }
  }
}
