// Runs a hub in Bun, behind Bun.serve. Bun's server sockets have no listeners, so its handlers call the hub. Prints the
// port.
// @ts-nocheck: Bun's types are not among Deno's.
import { MemoryBus } from "../../../../../lib/backends/memory/memory_bus.ts";
import { Hub } from "../../../../../lib/servers/hub/hub.ts";
import port from "./port.cjs";

const hub = new Hub(new MemoryBus(), { maxQueueBytes: 100_000 });
await hub.ready;
const server = Bun.serve({
  hostname: "127.0.0.1",
  port: 0,
  fetch(request, server) {
    if (!server.upgrade(request)) {
      return new Response("a WebSocket, please", { status: 426 });
    }
  },
  websocket: {
    open: (socket) => hub.addConnection(socket),
    message: (socket, data) => hub.receive(socket, data),
    close: (socket) => hub.removeConnection(socket),
  },
});
console.log(server.port);
await port(hub);
process.stdin.on("end", async () => {
  await hub.close();
  console.log(JSON.stringify(hub.stats));
  server.stop();
}).resume();
