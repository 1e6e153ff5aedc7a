/**
 * The part of `ollie serve9p` that parses clients' messages. It runs in a worker that may use only the bus.
 *
 * @module
 */
import { formatNinepAddress, type NinepAddress } from "../../../ninep/address.ts";
import { listen, type Listening } from "../../../ninep/server/listen.ts";
import { serveListening } from "../../../ninep/serve.ts";
import type { NinepServerOptions } from "../../../ninep/server/server.ts";
import { printable } from "../../../internal/text/printable.ts";
import { listenOrNameOwner, serveSandboxed } from "../../sandbox/worker.ts";
import { logLine, printError } from "../../output/failure.ts";

/** Settings of the server, beside its bus. */
export interface NinepSettings {
  /** Where to listen. */
  readonly listen: readonly NinepAddress[];
  /** Maximum number of connections. */
  readonly maxConnections: number;
  /** Maximum number of fids of a connection. */
  readonly maxFids: number;
  /** Whether to print each message on standard error. */
  readonly debug: boolean;
}

serveSandboxed<NinepSettings>(
  "ollie serve9p",
  async ({ listen: addresses, debug, ...limits }, supervisor) => {
    const bus = await supervisor.openBus();
    const trace = debug ? await traceOnStandardError() : undefined;
    const places: Listening[] = [];
    for (const address of addresses) {
      const at = address.transport === "tcp" ? address : undefined;
      places.push(await listenOrNameOwner(formatNinepAddress(address), at, () => listen(address)));
    }
    const log = (message: string) => logLine("ollie serve9p", message, { level: "warning" });
    await using serving = serveListening(bus, places, { ...limits, trace, log });
    supervisor.listening(serving.addresses);
    await supervisor.stopped;
  },
);

async function traceOnStandardError(): Promise<NinepServerOptions["trace"]> {
  const { formatMessage } = await import("../../../ninep/protocol/text.ts");
  return (connection, direction, message) => {
    const marked = direction === "<-" ? `<-${connection}-` : `-${connection}->`;
    printError(`${marked} ${printable(formatMessage(message))}`);
  };
}
