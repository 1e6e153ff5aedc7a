/** A TCP proxy whose caller decides what passes between a client and the server. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** A running proxy. */
export interface TcpProxy extends Disposable {
  readonly port: number;
  /** Resolves when the next client connects. */
  waitForConnection(): Promise<unknown>;
  /** Closes all connections, and goes on listening. */
  closeConnections(): void;
}

/**
 * Starts a proxy for a port of this machine.
 *
 * @param forward passes on the bytes of one connection. If either socket closes, so does the other
 */
export async function startTcpProxy(
  serverPort: number,
  forward: (client: Socket, server: Socket) => void,
): Promise<TcpProxy> {
  const sockets = new Set<Socket>();
  const proxy = createServer((client) => {
    const server = connect(serverPort, "127.0.0.1");
    const close = () => [client, server].forEach((socket) => socket.destroy());
    for (const socket of [client, server]) sockets.add(socket.on("error", close).on("close", close));
    forward(client, server);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const closeConnections = () => sockets.forEach((socket) => socket.destroy());
  return {
    // A server on TCP has such an address.
    port: (proxy.address() as AddressInfo).port,
    waitForConnection: () => once(proxy, "connection"),
    closeConnections,
    [Symbol.dispose]() {
      closeConnections();
      proxy.close();
    },
  };
}
