/**
 * The connection of a client in Node and Bun, over TCP and later TLS.
 *
 * @module
 */
import { once } from "node:events";
import { connect, isIP, type Socket } from "node:net";
import { connect as connectTls, getCACertificates } from "node:tls";
import type { ByteStream, TcpConnection } from "./byte_stream.ts";
import { adaptNodeSocket } from "./node_stream.ts";

/** Connects to a server, as `connectTcp` does. */
export async function connectOnNode(host: string, port: number, signal: AbortSignal): Promise<TcpConnection> {
  signal.throwIfAborted();
  const open = async (socket: Socket, event: string): Promise<ByteStream> => {
    signal.addEventListener("abort", () => socket.destroy());
    const stream = adaptNodeSocket(socket);
    await once(socket, event, { signal });
    return stream;
  };
  const socket = connect({ host, port, noDelay: true });
  return {
    stream: await open(socket, "connect"),
    startTls(caCerts, name) {
      // Node's option replaces the default certificates.
      const ca = caCerts.length === 0 ? undefined : [...getCACertificates(), ...caCerts];
      // Without `host`, Node checks the certificate against `localhost`. SNI does not allow an IP address.
      return open(connectTls({ socket, host: name, servername: isIP(name) ? undefined : name, ca }), "secureConnect");
    },
  };
}
