/** A Spoke over channels that the program has opened. */
import assert from "node:assert/strict";
import { HUB_SUBPROTOCOL } from "../../../lib/protocols/hub/agreement.ts";
import { Hub } from "../../../lib/servers/hub/mod.ts";
import { Spoke, type SpokeTransport } from "../../../lib/spoke/mod.ts";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { BusError } from "../../../mod.ts";
import { checkBasicProtocol } from "../../servers/hub/basic_client.ts";
import { ScriptedHub } from "../../servers/hub/scripted_hub.ts";
import { until, within } from "../../support/deadline.ts";

/** Publishes an event over a Spoke that listens for it. Returns what the listener receives. */
async function echo(transport: SpokeTransport): Promise<unknown> {
  await using spoke = new Spoke(transport);
  const heard = new Promise((resolve) => spoke.addEventListener("color.*", ({ detail }) => resolve(detail)));
  await within(spoke.ready, "readiness");
  assert(spoke.connected);
  assert.equal(spoke.url, "");
  spoke.dispatchEvent(new CustomEvent("color.wall", { detail: "red" }));
  return await within(heard, "the event");
}

Deno.test("a Spoke uses a MessagePort, or an object with one, such as a SharedWorker", async () => {
  await using bus = new MemoryBus();
  const hub = new Hub(bus);
  for (const toTransport of [(port: MessagePort) => port, (port: MessagePort) => ({ port })]) {
    const { port1, port2 } = new MessageChannel();
    hub.addConnection(port1);
    assert.equal(await echo(toTransport(port2)), "red");
    await until("the end of the subscription", () => hub.stats.subscriptions === 0);
    hub.removeConnection(port1);
    port1.close();
  }
  await hub.close();
});

Deno.test("a Spoke uses a Worker with a hub, and does not terminate it", async (t) => {
  const urls = ["../../../lib/servers/hub/mod.ts", "../../../mod.ts"].map((path) =>
    JSON.stringify(import.meta.resolve(path))
  );
  const program = `import { Hub } from ${urls[0]};
    import { openBus } from ${urls[1]};
    const bus = await openBus("mem:");
    self.postMessage("loaded");
    new Hub(bus).addConnection(self);`;
  const worker = new Worker(`data:text/javascript,${encodeURIComponent(program)}`, { type: "module" });
  // On a busy machine, it takes longer to load the modules than a client waits for an answer.
  await within(new Promise((resolve) => worker.addEventListener("message", resolve, { once: true })), "the worker");
  await t.step("a basic client uses it first", () => checkBasicProtocol(worker, (text) => worker.postMessage(text)));
  assert.equal(await echo(worker), "red");
  assert.equal(await echo(worker), "red");
  worker.terminate();
});

Deno.test("a Spoke with an open WebSocket is closed when the socket closes", async () => {
  await using hub = new ScriptedHub();
  const socket = new WebSocket(hub.url, HUB_SUBPROTOCOL);
  const peer = await hub.next();
  await using spoke = new Spoke(socket);
  spoke.addEventListener("n", () => {});
  await peer.accept("p0");
  await within(spoke.ready, "readiness");
  const refused = new Promise((resolve) =>
    spoke.addEventListener("__error", ({ detail: { reason, topic } }) => topic && resolve({ reason, topic }))
  );
  const disconnected = new Promise((resolve) =>
    spoke.addEventListener("__disconnected", ({ detail }) => resolve(detail))
  );
  spoke.dispatchEvent(new CustomEvent("n", { detail: 1 }));
  await peer.next();
  peer.close(1001, "the hub is ending");
  assert.deepEqual(await within(disconnected, "the end"), { reason: "the hub is ending", code: 1001 });
  const message = "cannot use the given WebSocket any more: the hub is ending; open another connection";
  assert.deepEqual(await within(refused, "the event that was not acknowledged"), {
    reason: `${message}; the event may or may not be stored`,
    topic: "n",
  });
  await assert.rejects(spoke.ready, { name: "BusError", message });
  assert.throws(() => spoke.dispatchEvent(new CustomEvent("n")), BusError);
  assert(!spoke.connected);
});

Deno.test("a Spoke with a closed WebSocket reports that it cannot connect", async () => {
  await using hub = new ScriptedHub();
  const socket = new WebSocket(hub.url);
  const closed = new Promise((resolve) => socket.addEventListener("close", resolve));
  (await hub.next()).close();
  await within(closed, "the end of the connection");
  await using spoke = new Spoke(socket);
  const reason = new Promise((resolve) => spoke.addEventListener("__error", ({ detail }) => resolve(detail.reason)));
  assert.equal(await within(reason, "the reason"), "cannot connect to the given WebSocket: it is closed");
});
