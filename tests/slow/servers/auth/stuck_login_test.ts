/** A login that never ends holds neither a connection nor unlimited memory. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { Access, Hub, serveHub } from "../../../../lib/servers/hub/mod.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { until } from "../../../support/deadline.ts";

for (
  const [megabytes, reason] of [[0, /^1013 the login cannot be checked/], [
    512,
    /^1013 the hub has no memory left for unprocessed messages/,
  ]] as const
) {
  Deno.test(`the hub disconnects a client that sends ${megabytes} MB during a login that never ends`, async () => {
    await using bus = new MemoryBus();
    const hub = new Hub(bus, { log() {}, memoryBytes: 512 * 1024 * 1024 });
    const closed = Promise.withResolvers<string>();
    const socket = { send() {}, close: (code?: number, reason?: string) => closed.resolve(`${code} ${reason}`) };
    hub.addConnection(socket, { access: new Promise(() => {}) });
    const frame = JSON.stringify({ type: "chat", payload: "x".repeat(1_000_000) });
    for (let i = 0; i < megabytes; i++) hub.receive(socket, frame);
    assert.match(await closed.promise, reason);
    await hub.close();
  });
}

Deno.test("the time of a check begins when the check does", async () => {
  await using cleanup = new AsyncDisposableStack();
  const bus = cleanup.use(new MemoryBus());
  const accept = (name: string) => Promise.resolve(Access.full({ name }));
  const hub = cleanup.use(await serveHub(bus, { port: 0, tokens: { authenticate: accept }, log() {} }));
  for (const token of [...Array(64).fill("stuck"), "ann"]) {
    const headers = { authorization: `Bearer ${token}` };
    await cleanup.use(await RawWebSocket.connect(Number(new URL(hub.url).port), { headers })).settled();
  }
  // The database answers about Ann only once the first checks have timed out.
  const othersClosed = until("the timeouts", () => hub.hub.connections.length <= 64);
  await hub.changeTokens({
    authenticate: (name) => name === "stuck" ? new Promise(() => {}) : othersClosed.then(() => accept(name)),
  });
  assert.deepEqual(hub.hub.connections.map(({ name }) => name), ["ann"]);
});
