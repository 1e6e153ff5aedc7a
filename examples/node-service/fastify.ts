/**
 * Serves the hub in Fastify, beside a route that places orders.
 *
 *     npm install fastify && node fastify.ts
 *
 * A login in a hook does not see WebSockets. Give the hub `tokens`, which it checks on those, too.
 */
import { openBus } from "@ollie/ollie";
import { createHubHandler } from "@ollie/ollie/hub";
import Fastify from "fastify";
import { type Events, startWorkers } from "./shop.ts";

const bus = await openBus<Events>("sqlite:../service.db");
const hub = await createHubHandler(bus, { prefix: "/bus", anonymous: true });
startWorkers(bus);

const app = Fastify();
// The hub must get its requests before Fastify parses their bodies.
app.addHook("onRequest", async (request, reply) => {
  if (request.url.startsWith("/bus/")) await hub.handleRequest(request.raw, reply.hijack().raw);
});
app.server.on("upgrade", hub.handleUpgrade);
app.addHook("preClose", () => hub.close()); // otherwise Fastify waits for the hub's clients
app.addHook("onClose", () => bus.close());

app.post<{ Body: { cents: number } }>("/orders", async ({ body }) => {
  return await bus.publish(`order.placed:${crypto.randomUUID()}`, body);
});

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => app.close());
console.log(`listening on ${await app.listen({ port: 3000, host: "127.0.0.1" })}`);
