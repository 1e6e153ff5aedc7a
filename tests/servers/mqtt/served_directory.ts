/** An MQTT server in the process of a test. */
import { DirectoryBus, MemoryBus, type RawBus, SqliteBus } from "../../../lib/backends/mod.ts";
import { type Served, serveMqtt, type ServeMqttOptions } from "../../../lib/servers/mqtt/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

type ServedBus = Served & { readonly bus: RawBus; readonly port: string };

/** Serves a directory on a free port. */
export async function serveDirectory(options: ServeMqttOptions = {}): Promise<ServedBus & { readonly path: string }> {
  const held = new AsyncDisposableStack();
  const { path } = held.use(temporaryDirectory());
  return { ...await serve(new DirectoryBus(path), options, held), path };
}

/** Serves a SQLite bus on a free port. */
export function serveSqlite(options: ServeMqttOptions = {}): Promise<ServedBus> {
  const held = new AsyncDisposableStack();
  return serve(new SqliteBus(`${held.use(temporaryDirectory()).path}/bus.db`), options, held);
}

/** Serves a bus in memory on a free port. */
export function serveMemory(options: ServeMqttOptions = {}): Promise<ServedBus> {
  return serve(new MemoryBus(), options, new AsyncDisposableStack());
}

async function serve(bus: RawBus, options: ServeMqttOptions, held: AsyncDisposableStack): Promise<ServedBus> {
  held.use(bus);
  const served = held.use(await serveMqtt(bus, { port: 0, ...options }));
  return { ...served, bus, port: served.url.replace(/^.*:/, ""), [Symbol.asyncDispose]: () => held.disposeAsync() };
}
