/**
 * The clients of `ollie hub --iroh`. The library of Iroh does not run in the hub's worker, so this process has their
 * connections, and the worker answers their requests.
 *
 * @module
 */
import type { DuplexStream } from "../../../platform/network/byte_stream.ts";
import type { ServedIroh, ServeIrohOptions } from "../../../servers/iroh/serve.ts";
import { UsageError } from "../../errors.ts";
import { importModule } from "../../modules.ts";
import type { OptionTable } from "../../options/command.ts";
import { parseListenPort } from "../../options/network.ts";
import { exposeStream } from "../../server/stream_port.ts";

/** The options of `ollie hub` for Iroh. */
export const IROH_OPTIONS = {
  iroh: {
    heading: "Iroh (peer-to-peer, for a hub without a public address)",
    help: "also accept clients over Iroh, and print the address that they connect to",
  },
  "iroh-key": { value: "FILE", help: "create or reuse a key in FILE, so that the address survives a restart" },
  "iroh-listen": { value: "[HOST:]PORT", help: "use this UDP port (default: the port of --listen, on all interfaces)" },
  "iroh-relay": {
    value: "URL",
    suggestions: ["default"],
    help: "use the relay at URL for clients that cannot connect directly; the word default selects the public relays",
  },
} as const satisfies OptionTable;

/** The parsed values of {@linkcode IROH_OPTIONS}. */
type IrohValues =
  & { readonly iroh: boolean }
  & { readonly [Name in Exclude<keyof typeof IROH_OPTIONS, "iroh">]?: string };

/**
 * Reads the options for Iroh.
 *
 * @returns `undefined` if the options do not enable Iroh
 * @throws {UsageError} If an option cannot be read, or stands without `--iroh`.
 */
export function parseIrohOptions(values: IrohValues, port: number): ServeIrohOptions | undefined {
  const { "iroh-key": keyFile, "iroh-listen": listen, "iroh-relay": relay } = values;
  if (!values.iroh) {
    const names = ["iroh-key", "iroh-listen", "iroh-relay"] as const;
    const dependentFlag = names.find((name) => values[name] !== undefined);
    if (dependentFlag !== undefined) throw new UsageError(`--${dependentFlag} needs --iroh`);
    return undefined;
  }
  if (relay !== undefined && relay !== "default" && !(/^https?:/.test(relay) && URL.canParse(relay))) {
    throw new UsageError(`--iroh-relay takes a URL such as https://relay.example, or default; not ${relay}`);
  }
  // Without a host, Iroh listens at every address.
  const address = parseListenPort("--iroh-listen", listen ?? String(port), "");
  return { hostname: address.hostname || undefined, port: address.port, keyFile, relay };
}

/**
 * Accepts clients over Iroh, and sends the hub's worker a port for each. Call it before the process drops its
 * permissions.
 *
 * @throws {BusError} As `serveIroh` does.
 */
export async function forwardIrohClients(worker: MessagePort, options: ServeIrohOptions): Promise<ServedIroh> {
  const { serveIroh }: typeof import("../../options/iroh.ts") = await importModule(
    new URL("../../options/iroh.ts", import.meta.url),
  );
  const accept = (stream: DuplexStream) => {
    const { port1, port2 } = new MessageChannel();
    exposeStream(stream, port1);
    worker.postMessage(stream.idleMs, [port2]);
  };
  return await serveIroh({ accept }, options);
}
