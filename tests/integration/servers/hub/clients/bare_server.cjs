// A server on npm `ws` that knows only the basic protocol. Prints its port, and then each event.
const { WebSocketServer } = require("ws");

const server = new WebSocketServer({ host: "127.0.0.1", port: 0 });
server.on("listening", () => console.log(server.address().port));
server.on("connection", (socket) => {
  socket.topics = new Set();
  socket.on("message", (data) => {
    const { type, id, payload } = JSON.parse(data);
    if (type === "__subscribe") return socket.topics.add(payload.topic);
    if (type === "__unsubscribe") return socket.topics.delete(payload.topic);
    console.log(`${data}`);
    for (const client of server.clients) if (client.topics.has(`${type}:${id}`)) client.send(`${data}`);
  });
});
