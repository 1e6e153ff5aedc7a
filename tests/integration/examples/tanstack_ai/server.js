/** Serves the routes of examples/tanstack-ai, and sends its port to the parent process. */
import process from "node:process";
import "@ollie/ollie/nats";

// Only the test's project has these modules.
const { serve } = await import("@hono/node-server");
const routes = await import("./route.ts");

const respond = (request) => routes[request.method](request);
serve({ fetch: respond, hostname: "127.0.0.1", port: 0 }, ({ port }) => process.send(port));
process.on("disconnect", () => process.exit());
