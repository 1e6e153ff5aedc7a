/** The transport of the hubs that a test file starts. Each isolate has its own copy of this module. */
import type { HubTransport } from "../../../lib/servers/hub/mod.ts";

let chosen: HubTransport | undefined;

/** Makes the helpers start all further hubs on a transport. */
export function useTransport(transport: HubTransport): void {
  chosen = transport;
}

/** Returns the option of `serveHub`. */
export function transportOption(): { readonly transport?: HubTransport } {
  return { transport: chosen };
}

/** Returns the arguments of `ollie hub`. */
export function transportArguments(): string[] {
  return chosen === undefined ? [] : ["--transport", chosen];
}
