/**
 * The listener of a server in Node and Bun, over TCP or TLS.
 *
 * @module
 */
import { on, once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { createSecureContext, TLSSocket } from "node:tls";
import type { Certificate, Listener, ListenOptions } from "./listener.ts";
import { adaptNodeSocket } from "./node_stream.ts";

/**
 * Begins to listen.
 *
 * @throws {Error} If another server listens there, or the certificate cannot be used.
 */
export async function listenOnNode({ hostname, port, tls, reusePort }: ListenOptions): Promise<Listener> {
  let secureContext = tls && createSecureContext(tls);
  const server = createServer({ allowHalfOpen: true, noDelay: true, pauseOnConnect: true });
  await once(server.listen({ host: hostname, port, reusePort }), "listening");
  const listenForSockets = () => on(server, "connection", { close: ["close"] });
  let sockets = listenForSockets();
  // Only a server on a path has another kind of address.
  const bound = server.address() as AddressInfo;
  return {
    addr: { hostname: bound.address, port: bound.port },
    closingCount: 0,
    async accept() {
      const { done, value } = await sockets.next().catch((error) => {
        // An error ends the iterator, but the server listens on.
        sockets = listenForSockets();
        throw error;
      });
      if (done) return undefined;
      const [socket] = value;
      if (secureContext === undefined) return adaptNodeSocket(socket);
      // A server of `node:tls` reports a connection only after its handshake, so no limit would count a silent client.
      return adaptNodeSocket(new TLSSocket(socket, { isServer: true, secureContext }));
    },
    useCertificate(certificate: Certificate) {
      if (secureContext === undefined) throw new Error("the server was started without TLS");
      secureContext = createSecureContext(certificate);
    },
    close: () => void server.close(),
  };
}
