/** A TCP proxy that loses an answer of its server, as a connection does that breaks at the worst moment. */
import { startTcpProxy, type TcpProxy } from "./tcp_proxy.ts";

/** A running proxy. */
export interface LossyProxy extends TcpProxy {
  /** Closes the connection in place of the next chunk of the server, once `beforeClose` has finished. */
  loseAnswer(beforeClose?: () => unknown): void;
}

/** Starts a proxy for a port of this machine. */
export async function startLossyProxy(serverPort: number): Promise<LossyProxy> {
  const losses: (() => unknown)[] = [];
  const proxy = await startTcpProxy(serverPort, (client, server) => {
    client.pipe(server);
    server.on("data", async (chunk) => {
      const beforeClose = losses.shift();
      if (beforeClose === undefined) return void client.write(chunk);
      server.pause();
      await beforeClose();
      client.destroy();
      server.destroy();
    });
  });
  return { ...proxy, loseAnswer: (beforeClose = () => {}) => void losses.push(beforeClose) };
}
