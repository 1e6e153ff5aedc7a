/** `ollie hub --iroh` as a process, which only this machine can reach. */
import { type Running, startListening } from "../../support/ollie.ts";

/** A hub that is running. */
export interface IrohHub extends AsyncDisposable {
  /** Its process. */
  readonly running: Running;
  /** Where it listens for browsers, such as `http://127.0.0.1:8080`. */
  readonly url: string;
  /** Its address over Iroh. */
  readonly address: string;
}

/**
 * Starts a hub and waits until it listens.
 *
 * @param args the rest of its command line
 * @param port its UDP port; any free one if it is not given
 */
export async function startIrohHub(args: readonly string[], port = 0): Promise<IrohHub> {
  const local = ["--listen", "127.0.0.1:0", "--iroh", "--iroh-listen", `127.0.0.1:${port}`];
  const { running, address: url } = await startListening("hub", [...local, ...args]);
  const address = await running.stdout.next() ?? "";
  return { running, url, address, [Symbol.asyncDispose]: () => running[Symbol.asyncDispose]() };
}

/** Uses a UDP port until the end of the block. */
export function takeUdpPort(): Disposable & { readonly port: number } {
  const socket = Deno.listenDatagram({ transport: "udp", hostname: "127.0.0.1", port: 0 });
  const port = socket.addr.transport === "udp" ? socket.addr.port : 0;
  return { port, [Symbol.dispose]: () => socket.close() };
}
