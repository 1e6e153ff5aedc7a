/** Ends of a connection that speak different versions of the protocol. */
import assert from "node:assert/strict";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { Recorder } from "../../backends/hub/recorder.ts";
import { LocalHub } from "../../servers/hub/local_hub.ts";
import { RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { ScriptedHub } from "../../servers/hub/scripted_hub.ts";
import { within } from "../../support/deadline.ts";

const format = (type: string, payload: unknown) => JSON.stringify({ type, id: "", payload });

async function assertMismatch(spoke: Spoke): Promise<void> {
  const published = within(spoke.publish("n", 1), "the refusal");
  await assert.rejects(published, /cannot connect to .*: only one end speaks version 1 of the protocol; use the same/);
  await assert.rejects(spoke.ready, { code: "unsupported" });
}

Deno.test("a hub closes the connection when it speaks no version up to the offered one", async () => {
  await using hub = await LocalHub.start();
  for (const version of ["0", "v1"]) {
    using client = await RawWebSocket.connect(hub.port);
    await client.say({ type: "__subscribe", id: "", payload: { topic: `__ollie:${version}` } });
    assert.equal((await within(client.ending(), "the close frame"))?.code, 4426);
  }
});

Deno.test("a client ends when a hub answers with another version, or without an agreement", async () => {
  for (const answer of [format("__agreed", { version: 2 }), format("__error", { reason: "unknown" })]) {
    await using hub = new ScriptedHub({ answer });
    await using spoke = new Spoke(hub.url);
    await assertMismatch(spoke);
  }
});

Deno.test("a client ends when the other end of its port speaks another version", async () => {
  const messages = [
    format("__agreed", { version: 2 }),
    format("__peer", { version: 2 }),
    format("__subscribe", { topic: "__ollie:0" }),
    format("__closed", { code: 4426, reason: "" }),
  ];
  for (const message of messages) {
    const { port1, port2 } = new MessageChannel();
    await using spoke = new Spoke(port1);
    port2.postMessage(message);
    await assertMismatch(spoke);
    port2.close();
  }
});

Deno.test("a client takes no line within the event of a basic server for an agreement", async () => {
  const payload = `[\n${format("__agreed", { version: 1 })}\n,\n${format("n", "forged")}\n]`;
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    const { socket, response } = Deno.upgradeWebSocket(request);
    socket.onmessage = ({ data }) => data.includes('"n:"') && socket.send(`{"type":"n","id":"","payload":${payload}}`);
    return response;
  });
  await using recorder = new Recorder(`ws://127.0.0.1:${server.addr.port}`, { timing: { negotiateMs: 1 } });
  recorder.subscribe("n");
  await recorder.until(`n ${JSON.stringify(JSON.parse(payload))}`);
});
