/**
 * A Socket.IO server that shares its messages with others by Redis. Its arguments are the directory in which the
 * packages are installed, and the address of Redis. It sends each message `publish` to all other clients of all
 * servers.
 */
import { createRequire } from "node:module";
import { createServer } from "node:http";
import process from "node:process";

const [, , peers, url] = process.argv;
const require = createRequire(`${peers}/`);
const { createClient } = require("@redis/client");
const { createAdapter } = require("@socket.io/redis-streams-adapter");
const { Server } = require("socket.io");

const redis = createClient({ url });
await redis.connect();
const server = createServer();
const io = new Server(server, {
  adapter: createAdapter(redis),
  transports: ["websocket"],
  // Do not time out, since the load does not answer pings.
  pingInterval: 600_000,
});
io.on("connection", (socket) => socket.on("publish", (data) => socket.broadcast.emit("color", data)));
server.listen(0, "127.0.0.1", () => console.log(`listening on http://127.0.0.1:${server.address().port}`));
