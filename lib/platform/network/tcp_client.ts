/**
 * Connects to a server over TCP in Deno, Node and Bun, for a protocol that begins TLS after its greeting.
 *
 * @module
 */
import { isDeno } from "../runtime/system.ts";
import { stripBrackets } from "./address.ts";
import { type ByteStream, closeStream, type TcpConnection } from "./byte_stream.ts";

/**
 * Connects to a server, without Nagle's algorithm.
 *
 * @param signal aborts the attempt, or closes the connection
 */
export async function connectTcp(host: string, port: number, signal: AbortSignal): Promise<TcpConnection> {
  const hostname = stripBrackets(host);
  if (!isDeno) return await (await import("./node_tcp_client.ts")).connectOnNode(hostname, port, signal);
  const stream = closeOnAbort(await Deno.connect({ hostname, port, signal }), signal);
  stream.setNoDelay();
  return {
    stream,
    async startTls(caCerts, name) {
      const encrypted = closeOnAbort(await Deno.startTls(stream, { hostname: name, caCerts }), signal);
      await encrypted.handshake();
      return encrypted;
    },
  };
}

function closeOnAbort<Stream extends ByteStream>(stream: Stream, signal: AbortSignal): Stream {
  if (signal.aborted) closeStream(stream);
  signal.throwIfAborted();
  signal.addEventListener("abort", () => closeStream(stream));
  return stream;
}
