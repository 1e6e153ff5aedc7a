/**
 * A service in Node or Bun with a hub. Its arguments are `alone` or `express`, and the hub's options as JSON. It prints
 * the hub's URL, takes a new certificate from each line of its input, and closes the hub at the end of that.
 */
import { once } from "node:events";
import process from "node:process";
import { createInterface } from "node:readline";
import { openBus } from "@ollie/ollie";
import { createHubHandler, serveHub, Tokens } from "@ollie/ollie/hub";

/** Adds the service's own WebSocket, which echoes. The hub closes other upgrades after a short time. */
async function addChat(server) {
  const { WebSocketServer } = await import("ws");
  const chat = new WebSocketServer({ noServer: true });
  server.headersTimeout = 500;
  server.on("upgrade", (request, socket, head) => {
    if (request.url !== "/chat") return;
    chat.handleUpgrade(request, socket, head, (client) => client.on("message", (data) => client.send(`${data}`)));
  });
}

async function mountInExpress(bus, { chat, ...options }) {
  const { default: express } = await import("express");
  const { default: compression } = await import("compression");
  const hub = await createHubHandler(bus, { ...options, prefix: "/bus", dashboard: true });
  const app = express().use(compression()).use("/bus/pub/parsed", express.json()).use("/bus", hub.handleRequest);
  const server = app.listen(0, "127.0.0.1").on("upgrade", hub.handleUpgrade);
  await once(server, "listening");
  if (chat) await addChat(server);
  return { url: `http://127.0.0.1:${server.address().port}/bus`, close: () => hub.close().then(() => server.close()) };
}

const { address = "mem:", tokens, ...options } = JSON.parse(process.argv[3]);
const bus = await openBus(address);
try {
  if (tokens) options.tokens = await Tokens.parse(tokens);
  const isMounted = process.argv[2] === "express";
  const hub = isMounted ? await mountInExpress(bus, options) : await serveHub(bus, { port: 0, ...options });
  console.log(hub.url);
  for await (const line of createInterface({ input: process.stdin })) {
    hub.changeCertificate(JSON.parse(line));
    console.log("changed");
  }
  await hub.close();
} catch (error) {
  console.log(`${error.name}: ${error.message}`);
}
await bus.close();
