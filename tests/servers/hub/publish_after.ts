/** Finds out whether a hub lets the client of a port publish. */
import type { MemoryBus } from "../../../lib/backends/mod.ts";
import { Hub } from "../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";

/** Adds a client to a hub, and throws unless that client can then publish. */
export async function publishAfter(bus: MemoryBus, add: (hub: Hub, port: MessagePort) => unknown): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const hub = cleanup.adopt(new Hub(bus, { log() {} }), (hub) => hub.close());
  const { port1, port2 } = new MessageChannel();
  cleanup.defer(() => port1.close());
  const spoke = cleanup.use(new Spoke(port2));
  await add(hub, port1);
  await Promise.race([spoke.publish("secret", 1), spoke.subscribe("secret").ready]);
}
