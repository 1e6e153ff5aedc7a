/** Serves a chat with a login on Express. Start it with `node express_chat.mjs`. */
import express from "express";
import { WebSocketServer } from "ws";
import { hub, isAllowed } from "./hub.mjs";
import { logIn } from "./login.mjs";

const app = express().get("/", (_request, response) => response.send("my app"));
const server = app.listen(3000, "127.0.0.1", () => console.log("listening"));

// Do not await the login: an open socket drops the messages that come before addConnection. The hub holds them until
// the login has succeeded. If addConnection gets options, they must have `access`.
new WebSocketServer({ server, path: "/bus", verifyClient: ({ origin }) => isAllowed(origin) })
  .on("connection", (socket, request) => hub.addConnection(socket, { access: logIn(request.headers.cookie) }));
