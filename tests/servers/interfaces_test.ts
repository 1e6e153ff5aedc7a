/** Files, 9P and WebSocket are interfaces of one bus. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/mod.ts";
import { ACCESSES, connectThrough, hub, ninep } from "../../lib/conformance/backend.ts";
import { nameAt } from "../backends/directory/bus_files.ts";
import { moveEvent, moveOversizedEvent } from "../backends/directory/move_event.ts";
import { awaitReady, take, takeTexts } from "../support/reading.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("an event that is published on one interface is read on every other, with the same topic", async () => {
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(temporaryDirectory());
  // Each server opens the directory for itself, as its own process would.
  const open = () => stack.use(new DirectoryBus(path, { sync: false }));
  const buses = [open(), await connectThrough(ninep, open(), stack), await connectThrough(hub, open(), stack)];
  const subscriptions = await Promise.all(buses.map((bus) => awaitReady(bus.subscribe("mail:*"))));
  for (const bus of buses) {
    const event = { topic: "mail:ann@example.com", payload: Uint8Array.of(0, 255, 10) };
    const { id, time } = await bus.publish(event.topic, event.payload);
    assert.match(id, /_mail:ann@example\.com$/);
    for (const events of subscriptions) assert.deepEqual({ ...(await take(events, 1))[0] }, { ...event, id, time });
  }
});

for (const [name, access] of Object.entries(ACCESSES)) {
  Deno.test(`${name}: a subscriber gets an error that names an oversized event, and then the next event`, async () => {
    await using stack = new AsyncDisposableStack();
    const { path } = stack.use(temporaryDirectory());
    moveOversizedEvent(path, nameAt(1));
    moveEvent(path, nameAt(2), "next");
    const bus = await connectThrough(access, stack.use(new DirectoryBus(path)), stack);
    const errors: string[] = [];
    const events = bus.subscribe("n", { from: "start", onUnreadable: ({ message }) => errors.push(message) });
    assert.deepEqual(await takeTexts(events, 1), ["next"]);
    assert.deepEqual(errors.map((message) => message.includes(nameAt(1))), [true], errors.join());
  });
}
