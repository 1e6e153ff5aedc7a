/** Serves the chat of express_chat.mjs on Hono. Start it with `node hono_chat.mjs`. */
import { serve, upgradeWebSocket } from "@hono/node-server";
import { Hono } from "hono";
import { WebSocketServer } from "ws";
import { hub, isAllowed } from "./hub.mjs";
import { logIn } from "./login.mjs";

const app = new Hono().get(
  "/bus",
  (c, next) => isAllowed(c.req.header("origin")) ? next() : c.body(null, 403),
  upgradeWebSocket((c) => ({
    onOpen: (_event, { raw }) => hub.addConnection(raw, { access: logIn(c.req.header("cookie")) }),
  })),
);
const websocket = { server: new WebSocketServer({ noServer: true }) };
serve({ fetch: app.fetch, websocket, hostname: "127.0.0.1", port: 3000 }, () => console.log("listening"));
