/** A TCP proxy that loses an answer of its server, as a connection does that breaks at the worst moment. */
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { once } from "node:events";

/** A running proxy. */
export interface LossyProxy extends Disposable {
  readonly port: number;
  /** Closes the connection in place of the next chunk of the server, once `beforeClose` has finished. */
  loseAnswer(beforeClose?: () => unknown): void;
}

/** Starts a proxy for a port of this machine. */
export async function startLossyProxy(serverPort: number): Promise<LossyProxy> {
  const sockets = new Set<Socket>();
  const losses: (() => unknown)[] = [];
  const proxy = createServer((client) => {
    const server = connect(serverPort, "127.0.0.1");
    const close = () => [client, server].forEach((socket) => socket.destroy());
    for (const socket of [client, server]) sockets.add(socket.on("error", close).on("close", close));
    client.pipe(server);
    server.on("data", async (chunk) => {
      const beforeClose = losses.shift();
      if (beforeClose === undefined) return void client.write(chunk);
      server.pause();
      await beforeClose();
      close();
    });
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  return {
    // A server on TCP has such an address.
    port: (proxy.address() as AddressInfo).port,
    loseAnswer: (beforeClose = () => {}) => void losses.push(beforeClose),
    [Symbol.dispose]() {
      for (const socket of sockets) socket.destroy();
      proxy.close();
    },
  };
}
