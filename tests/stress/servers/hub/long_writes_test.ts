/**
 * Connections whose clients do not read long frames or bodies. All connections of a server share a memory for these.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { NodeStream } from "../../../../lib/platform/network/node_stream.ts";
import { SendBufferBudget } from "../../../../lib/platform/runtime/memory_budget.ts";
import { BytesReader } from "../../../servers/hub/bytes_reader.ts";
import { until, within } from "../../../support/deadline.ts";

/** Length of a write. The buffers of the system hold much less. */
const LONG = 32_000_000;

/** Opens a connection. Returns both its ends. */
async function connect(unread: SendBufferBudget) {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const client = await Deno.connect({ hostname: "127.0.0.1", port: listener.addr.port });
  const stream = new NodeStream(await listener.accept(), unread);
  return { reader: new BytesReader(client), stream, [Symbol.dispose]: () => (stream.destroy(), client.close()) };
}

Deno.test("if the memory for long writes is full, the client that has read nothing for longest is disconnected", async () => {
  const unread = new SendBufferBudget(2.5 * LONG);
  using first = await connect(unread);
  using second = await connect(unread);
  using third = await connect(unread);
  first.stream.write(new Uint8Array(LONG));
  second.stream.write(new Uint8Array(LONG));
  // The system takes the beginning of both, and more of the first one once its client reads.
  await until("the beginning of the second write", () => second.stream.bytesSent > 0);
  await first.reader.take(LONG / 4);
  await until("more of the first write", () => first.stream.bytesSent - second.stream.bytesSent > LONG / 8);

  third.stream.write(new Uint8Array(LONG));
  await within(once(second.stream, "close"), "the end of the second connection");
  assert(await first.reader.take(LONG - LONG / 4));
  assert(await third.reader.take(LONG));
  await until("free memory", () => unread.bytes === 0);
});

Deno.test("a long write that many clients receive takes its memory once", async () => {
  const unread = new SendBufferBudget(1.5 * LONG);
  using clients = new DisposableStack();
  const all = [];
  for (let i = 0; i < 5; i++) all.push(clients.use(await connect(unread)));
  const bytes = new Uint8Array(LONG);
  for (const { stream } of all) stream.write(bytes);
  assert.equal(unread.bytes, LONG);
  for (const { reader } of all) assert(await reader.take(LONG));
  await until("free memory", () => unread.bytes === 0);
});
