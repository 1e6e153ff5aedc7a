/** Serves the page, and a hub below /bus/, and runs the workers in the same process. */
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { openBus } from "@ollie/ollie";
import { createHubHandler } from "@ollie/ollie/hub";
import { type Events, startWorkers } from "./shop.ts";

// The file lies outside the project, where no dev server opens it.
const bus = await openBus<Events>("sqlite:../service.db");
// Each client may do everything. Before production, pass the `tokens` of tokens.ts instead.
const hub = await createHubHandler(bus, { prefix: "/bus", anonymous: true, dashboard: true });
startWorkers(bus);

const server = createServer((request, response) => {
  if (request.url?.startsWith("/bus/")) hub.handleRequest(request, response);
  else response.setHeader("content-type", "text/html").end(readFileSync("index.html"));
});
server.on("upgrade", hub.handleUpgrade);
server.listen(3000, "127.0.0.1", () => {
  console.log("open http://127.0.0.1:3000/");
  process.send?.("ready"); // for PM2
});

async function stop() {
  await hub.close();
  setTimeout(() => server.closeAllConnections(), 5000);
  await new Promise((resolve) => server.close(resolve)); // waits for the open requests, 5 seconds at most
  await bus.close(); // waits for the running jobs, up to closeTimeoutMs
  process.exit();
}
// Not process.once: under npm start, one Ctrl-C arrives twice, and the second would kill the process.
let stopping: Promise<void> | undefined;
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => stopping ??= stop());
