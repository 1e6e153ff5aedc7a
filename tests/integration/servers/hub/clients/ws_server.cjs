// Runs a hub in Node behind npm `ws`, from its source without a build. Prints the port.
const { WebSocketServer } = require("ws");

async function main() {
  const [{ Hub }, { MemoryBus }] = await Promise.all([
    import("../../../../../lib/servers/hub/hub.ts"),
    import("../../../../../lib/backends/memory/memory_bus.ts"),
  ]);
  const hub = new Hub(new MemoryBus(), { maxQueueBytes: 100_000 });
  await hub.ready;
  const server = new WebSocketServer({
    host: "127.0.0.1",
    port: 0,
  });
  server.on("connection", (socket) => hub.addConnection(socket));
  server.on("listening", () => console.log(server.address().port));
  await require("./port.cjs")(hub);
  process.stdin.on("end", async () => {
    await hub.close();
    console.log(JSON.stringify(hub.stats));
    server.close();
  }).resume();
}
main();
