// The same client as ws_client.cjs, but with the WebSocket of the runtime, Node or Bun, as in a browser.
import { createInterface } from "node:readline";

const [url, topic, ...protocols] = process.argv.slice(2);
// The fragments of a message make one line.
const print = (text) => process.stdout.write(text[0] === "+" ? text.slice(1) : `${text.replace(/^\./, "")}\n`);
const socket = new WebSocket(url, protocols);
socket.addEventListener("open", () => {
  console.error("protocol", socket.protocol);
  socket.send(JSON.stringify({ type: "__subscribe", payload: { topic } }));
  socket.send(JSON.stringify({ type: "__ping", payload: null }));
});
socket.addEventListener("message", ({ data }) => print(data));
socket.addEventListener("close", ({ code, reason }) => console.log("closed", code, reason));
createInterface({ input: process.stdin }).on("line", (line) => socket.send(line)).on("close", () => socket.close(1000));
