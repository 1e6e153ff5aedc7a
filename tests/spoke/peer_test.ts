/** Two Spokes without a hub. */
import assert from "node:assert/strict";
import type { parentPort, Worker as NodeWorker } from "node:worker_threads";
import { Spoke } from "../../lib/spoke/mod.ts";

/** Compiles only if a Spoke takes the types of Node, too. */
function connect(port: Worker | MessagePort | NodeWorker | NonNullable<typeof parentPort>): Spoke {
  return new Spoke(port);
}

Deno.test("a Spoke in a worker answers a request that was sent before the worker had loaded", async () => {
  using stack = new DisposableStack();
  const worker = new Worker(new URL("peer_worker.js", import.meta.url), { type: "module" });
  stack.defer(() => worker.terminate());
  await using spoke = connect(worker);
  assert.equal((await spoke.request("double", 21)).detail, 42);
});

Deno.test("a Spoke refuses the features of a hub when the other end is a Spoke", async () => {
  const { port1, port2 } = new MessageChannel();
  await using spoke = connect(port1);
  await using _peer = connect(port2);
  const refusal = { code: "unsupported", message: /use a Hub there/ };
  await assert.rejects(spoke.history("color"), refusal);
  await assert.rejects(spoke.subscribe("color", { from: "start" }).next(), refusal);
  await assert.rejects(spoke.presence("color").ready, refusal);
  await assert.rejects(spoke.publish("color", "red", { key: "1" }), refusal);
  await assert.rejects(spoke.work("group", "color", () => {}).ready, refusal);
});

Deno.test("a Spoke fails with the reason when its peer is closed at once", async () => {
  const { port1, port2 } = new MessageChannel();
  await using spoke = connect(port1);
  await connect(port2).close();
  await assert.rejects(spoke.publish("color", "red"), { message: /the peer has closed/ });
});
