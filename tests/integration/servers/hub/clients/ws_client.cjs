// Connects to a hub with npm `ws`. Follows a topic, publishes each line of its input, and prints each envelope.
const { createInterface } = require("node:readline");
const WebSocket = require("ws");

const [url, topic, ...protocols] = process.argv.slice(2);
// The fragments of a message make one line.
const print = (text) => process.stdout.write(text[0] === "+" ? text.slice(1) : `${text.replace(/^\./, "")}\n`);
const socket = new WebSocket(url, protocols);
socket.on("open", () => {
  console.error("protocol", socket.protocol);
  socket.send(JSON.stringify({ type: "__subscribe", payload: { topic } }));
  socket.send(JSON.stringify({ type: "__ping", payload: null }));
});
socket.on("message", (data) => print(String(data)));
socket.on("close", (code, reason) => console.log("closed", code, String(reason)));
createInterface({ input: process.stdin }).on("line", (line) => socket.send(line)).on("close", () => socket.close(1000));
