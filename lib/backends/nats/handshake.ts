/**
 * Opens a connection to a NATS server, up to its `INFO` line and the TLS handshake. Most servers send that line first.
 * One with `handshake_first` waits for the handshake, and no address shows which kind a server is.
 *
 * @see https://docs.nats.io/running-a-nats-service/configuration/securing_nats/tls
 * @module
 */
import { waitAtMost } from "../../platform/async/timers.ts";
import { concatBytes } from "../../platform/encoding/bytes.ts";
import { type ByteStream, closeStream } from "../../platform/network/byte_stream.ts";
import { explainCertificateError } from "../../platform/network/certificates.ts";
import { connectTcp } from "../../platform/network/tcp_client.ts";
import { checkOptions, type ConnectionOptions, type ServerInfo } from "./library.ts";

/** The first line from a server. */
const INFO_LINE_PATTERN = /^INFO\s+([^\r\n]+)\r\n/;
/** Maximum length of the server's `INFO` line, in bytes. It lists all servers of a cluster. */
const MAX_INFO_BYTES = 1024 * 1024;
const CHUNK_BYTES = 4096;
/** Time without an `INFO` line after which a server may be waiting for the handshake, in milliseconds. */
const SILENCE_MS = 200;

/** A server, and how to check its certificate. */
export interface Peer {
  readonly hostname: string;
  readonly port: number;
  /** The host for which the certificate must be valid. */
  readonly tlsName: string;
  /** Additional certificates to trust, in PEM format. */
  readonly caCerts: string[];
}

/** A connection that is ready for the client's `CONNECT`. */
export interface Handshake {
  readonly stream: ByteStream;
  /** The bytes that the server has sent so far. */
  readonly greeting: Uint8Array;
  readonly isEncrypted: boolean;
}

/**
 * Connects to a server.
 *
 * @param signal aborts the attempt, or closes the connection
 * @throws {Error} If the server cannot be reached, is not trusted, or does not fit the options.
 */
export async function shakeHands(peer: Peer, options: ConnectionOptions, signal: AbortSignal): Promise<Handshake> {
  const { stream, startTls } = await connectTcp(peer.hostname, peer.port, signal);
  const reading = readInfo(stream, options.tls ? "" : "; if it has handshake_first, write tls:// in place of nats://");
  const encrypted = !options.tls ? undefined : await encryptIfSilent(peer, reading, signal).catch((error) => {
    closeStream(stream);
    throw error;
  });
  if (encrypted !== undefined) {
    closeStream(stream);
    return { stream: encrypted, greeting: (await readInfo(encrypted)).greeting, isEncrypted: true };
  }
  const { info, greeting } = await reading;
  // The client's own check. Its rule is to encrypt whenever the server supports it.
  checkOptions(info, options);
  if (!info.tls_required && !info.tls_available) return { stream, greeting, isEncrypted: false };
  return { stream: await startTls(peer.caCerts, peer.tlsName), greeting, isEncrypted: true };
}

/**
 * Begins with the handshake if a server is silent. That takes a second connection, since the server may only be slow.
 *
 * @param reading the wait for the `INFO` line on the first connection
 * @returns `undefined` if the first connection is the one to use
 */
async function encryptIfSilent(peer: Peer, reading: Promise<unknown>, signal: AbortSignal) {
  let isSilent = true;
  await waitAtMost(SILENCE_MS, reading.then(() => isSilent = false));
  if (!isSilent) return undefined;
  signal.throwIfAborted();
  const second = new AbortController();
  signal.addEventListener("abort", () => second.abort());
  const encrypting = connectTcp(peer.hostname, peer.port, second.signal)
    .then(({ startTls }) => startTls(peer.caCerts, peer.tlsName))
    .catch((error) => explainCertificateError(error) === undefined ? undefined : Promise.reject(error));
  // The server closes the first connection when its time for a handshake is over.
  const encrypted = await Promise.race([encrypting, reading.then(() => undefined, () => encrypting)]);
  if (encrypted === undefined) second.abort();
  return encrypted;
}

/** @param remedy the end of the error for a server that sends nothing */
async function readInfo(stream: ByteStream, remedy = ""): Promise<{ info: ServerInfo; greeting: Uint8Array }> {
  const buffer = new Uint8Array(CHUNK_BYTES);
  for (let greeting: Uint8Array = new Uint8Array(); greeting.length < MAX_INFO_BYTES;) {
    const count = await stream.read(buffer);
    if (count === null) throw new Error(`the server has closed the connection${remedy}`);
    greeting = concatBytes([greeting, buffer.slice(0, count)]);
    const received = new TextDecoder().decode(greeting);
    const [, json] = INFO_LINE_PATTERN.exec(received) ?? [];
    if (json !== undefined) return { info: JSON.parse(json), greeting };
    if (received.length >= 4 && !received.startsWith("INFO")) break;
  }
  throw new Error("it is not a NATS server");
}
