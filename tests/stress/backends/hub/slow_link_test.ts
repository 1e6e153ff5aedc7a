/** Messages that take longer than each heartbeat allows, on a link of 128 kbit/s with deep buffers. */
import assert from "node:assert/strict";
import { HubBus, openRawBus } from "../../../../lib/backends/mod.ts";
import { type HubTransport, serveHub } from "../../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { forwardSlowly } from "../../../support/slow_link.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const BYTES_PER_MS = 16;

async function checkTransfers(transport: HubTransport): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const bus = stack.use(await openRawBus(`sqlite:${stack.use(temporaryDirectory()).path}/bus`));
  for (let n = 0; n < 50; n++) await bus.publish("chat", "x".repeat(9000));
  const long = "x".repeat(600_000);
  await bus.publish("long", long);
  const hub = stack.use(await serveHub(bus, { port: 0, dashboard: false, transport }));
  const listener = stack.use(Deno.listen({ hostname: "127.0.0.1", port: 0 }));
  const url = `ws://127.0.0.1:${listener.addr.port}/`;
  const connectSpoke = () => stack.use(new Spoke(url));
  const handled: boolean[] = [];
  const transfers = Promise.all([
    connectSpoke().history("chat").then(({ events }) => assert.equal(events.length, 50)),
    connectSpoke().subscribe("long", { from: "start" }).next().then(({ value }) => assert(value?.detail === long)),
    connectSpoke().work("group", "long", (job) => handled.push(job.detail === long), { from: "start" }).drain(),
    connectSpoke().publish("upload", long),
    stack.use(new HubBus(url)).publish("upload", long),
  ]);
  await Promise.race([transfers, forwardSlowly(listener, Number(new URL(hub.url).port), BYTES_PER_MS)]);
  assert.deepEqual(handled, [true]);
  const uploads = bus.subscribe("upload", { from: "start", until: "now" });
  assert.deepEqual(await Array.fromAsync(uploads, (event) => event.text() === long), [true, true]);
}

Deno.test("a page of history, a long event, a job and an upload each complete on a slow link", async () => {
  await Promise.all([checkTransfers("deno"), checkTransfers("ws")]);
});
