/** An event that expires while the server holds it for a fid. */
import assert from "node:assert/strict";
import { NinepClient } from "../../../../lib/backends/ninep/client.ts";
import { secondsLater } from "../../../support/clock.ts";
import { within } from "../../../support/deadline.ts";
import { serve } from "../transcript.ts";

const ttlMs = 600_000;
const decode = (bytes: Uint8Array) => new TextDecoder().decode(bytes);
const encode = (text: string) => new TextEncoder().encode(text);

/** Returns a fid whose read was cancelled, and for which the server holds an event that has expired since. */
async function holdExpiredEvent(stack: AsyncDisposableStack, request: string) {
  const { bus, path } = stack.use(serve());
  const client = stack.use(await NinepClient.connect(`unix:${path}`));
  const file = stack.use(await client.open("event", "readwrite"));
  const witness = stack.use(await client.open("event", "read"));
  await file.write(encode(request));
  await file.read({ count: 0 });
  const cancel = new AbortController();
  const cancelled = assert.rejects(file.read({ signal: cancel.signal }));
  await client.stat("event");
  cancel.abort();
  await cancelled;
  await bus.publish("a", "expires", { ttlMs });
  await witness.read();
  await bus.publish("a", "stays");
  stack.use(secondsLater(1000));
  return { bus, file };
}

for (const [request, expected] of [["a", "a stays"], ["a expired=include", "a expires"]]) {
  Deno.test(`a fid for "${request}" reads "${expected}" after a cancelled read and an expiry`, async () => {
    await using stack = new AsyncDisposableStack();
    const { file } = await holdExpiredEvent(stack, request);
    assert.equal(decode(await file.read()), `${expected}\n`);
  });
}

Deno.test("the expiry of an unread event does not apply to the events of the next request", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, file } = await holdExpiredEvent(stack, "a");
  await file.write(encode("b expired=include"));
  await file.read({ count: 0 });
  await bus.publish("b", "new");
  assert.equal(decode(await within(file.read(), "the event")), "b new\n");
});

Deno.test("a fid reads the rest of an event that expires after its first bytes", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  await using file = await client.open("event", "read");
  await served.bus.publish("a", "expires", { ttlMs });
  await served.bus.publish("a", "stays");
  assert.equal(decode(await file.read({ count: 4 })), "a ex");
  using _ = secondsLater(1000);
  assert.equal(decode(await file.read()), "pires\n");
});
