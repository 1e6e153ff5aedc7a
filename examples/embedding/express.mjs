/**
 * Serves the bus on the WebSockets of an Express server, without a login. Each client may do everything.
 *
 * Start it with `node express.mjs`. A client connects with `new Spoke("ws://127.0.0.1:3000/")`.
 */
import express from "express";
import { WebSocketServer } from "ws";
import { hub, isAllowed } from "./hub.mjs";

const app = express().get("/", (_request, response) => response.send("my app"));
const server = app.listen(3000, "127.0.0.1", () => console.log("listening"));
new WebSocketServer({ server, verifyClient: ({ origin }) => isAllowed(origin) })
  .on("connection", (socket) => hub.addConnection(socket));
