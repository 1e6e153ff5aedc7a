/** An MQTT server in the process of a test. */
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { type ServedMqtt, serveMqtt, type ServeMqttOptions } from "../../lib/mqtt/mod.ts";
import type { Bus } from "../../mod.ts";
import { temporaryDirectory } from "../support/temporary.ts";

/** Serves a directory on a free port. */
export async function serveDirectory(
  options: ServeMqttOptions = {},
): Promise<ServedMqtt & { readonly bus: Bus; readonly port: string }> {
  const held = new AsyncDisposableStack();
  const directory = held.use(temporaryDirectory());
  const bus = held.use(new DirectoryBus(directory.path));
  const served = held.use(await serveMqtt(bus, { port: 0, ...options }));
  return { ...served, bus, port: served.url.replace(/^.*:/, ""), [Symbol.asyncDispose]: () => held.disposeAsync() };
}
