/** Serves the bus on the WebSockets of `Bun.serve`, without a login. Start it with `bun bun.mjs`. */
import { hub, isAllowed } from "./hub.mjs";

Bun.serve({
  hostname: "127.0.0.1",
  port: 3000,
  fetch(request, server) {
    if (!isAllowed(request.headers.get("origin"))) return new Response(null, { status: 403 });
    if (!server.upgrade(request)) return new Response("my app");
  },
  // Bun's sockets have no listeners, so these handlers call the hub.
  websocket: {
    open: (socket) => hub.addConnection(socket),
    message: (socket, data) => hub.receive(socket, data),
    close: (socket) => hub.removeConnection(socket),
  },
});
console.log("listening");
