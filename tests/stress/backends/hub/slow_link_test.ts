/** Messages that take longer than each heartbeat allows, on a link of 128 kbit/s with deep buffers. */
import assert from "node:assert/strict";
import { sleep } from "../../../../lib/platform/async/timers.ts";
import { HubBus, type HubTransport, serveHub } from "../../../../lib/servers/hub/mod.ts";
import { Spoke, work } from "../../../../lib/spoke/mod.ts";
import { openBus } from "../../../../mod.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const BYTES_PER_MS = 16;
const PACKET_BYTES = 4000;

function throttle(): TransformStream<Uint8Array<ArrayBuffer>, Uint8Array<ArrayBuffer>> {
  return new TransformStream({
    async transform(chunk, controller) {
      for (let offset = 0; offset < chunk.length; offset += PACKET_BYTES) {
        const packet = chunk.subarray(offset, offset + PACKET_BYTES);
        await sleep(packet.length / BYTES_PER_MS);
        controller.enqueue(packet);
      }
    },
  });
}

/** Forwards each connection slowly. Rejects once one of them has closed. */
function forwardSlowly(listener: Deno.TcpListener, port: number): Promise<never> {
  const { promise, reject } = Promise.withResolvers<never>();
  Array.fromAsync(listener, async (client) => {
    const hub = await Deno.connect({ hostname: "127.0.0.1", port });
    for (const [from, to] of [[client, hub], [hub, client]]) {
      from.readable.pipeThrough(throttle()).pipeTo(to.writable)
        .then(() => reject(new Error("a connection was closed")), reject);
    }
  }).catch(reject);
  return promise;
}

async function checkTransfers(transport: HubTransport): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const bus = stack.use(await openBus(`sqlite:${stack.use(temporaryDirectory()).path}/bus`));
  for (let n = 0; n < 50; n++) await bus.publish("chat", "x".repeat(9000));
  const long = "x".repeat(600_000);
  await bus.publish("long", long);
  const hub = stack.use(await serveHub(bus, { port: 0, dashboard: false, transport }));
  const listener = stack.use(Deno.listen({ hostname: "127.0.0.1", port: 0 }));
  const url = `ws://127.0.0.1:${listener.addr.port}/`;
  const connectSpoke = () => stack.use(new Spoke(url));
  const transfers = Promise.all([
    connectSpoke().history("chat").then(({ events }) => assert.equal(events.length, 50)),
    connectSpoke().subscribe("long", { from: "start" }).next().then(({ value }) => assert(value?.detail === long)),
    work(connectSpoke(), "group", "long", { from: "start" }).next().then(({ value }) => value?.ack()),
    connectSpoke().publish("upload", long),
    stack.use(new HubBus(url)).publish("upload", long),
  ]);
  await Promise.race([transfers, forwardSlowly(listener, Number(new URL(hub.url).port))]);
  const uploads = bus.subscribe("upload", { from: "start", until: "now" });
  assert.deepEqual(await Array.fromAsync(uploads, (event) => event.text() === long), [true, true]);
}

Deno.test("a page of history, a long event, a job and an upload each complete on a slow link", async () => {
  await Promise.all([checkTransfers("deno"), checkTransfers("ws")]);
});
