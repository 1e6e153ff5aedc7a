/** The memory of a hub under large inputs and stalled clients. */
import assert from "node:assert/strict";
import { yieldToEventLoop } from "../../../../lib/platform/async/event_loop.ts";
import { HeldSocket, memoryHub } from "../../../servers/hub/held_socket.ts";
import { until } from "../../../support/deadline.ts";
import { measuredBy } from "../../../support/garbage.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("clients that read nothing have 256 MiB of the hub's memory together", async () => {
  await using scene = await memoryHub();
  const { hub } = scene;
  const payload = "x".repeat(45_000);
  const sockets = Array.from({ length: 350 }, () => new HeldSocket());
  for (const socket of sockets) {
    hub.addConnection(socket);
    // Each client may have 1 MiB.
    for (let i = 0; i < 22; i++) socket.say({ type: "__ping", payload });
    await yieldToEventLoop();
  }
  await until("free memory", () => hub.stats.slowConsumers > 0 && hub.stats.queuedBytes < 256 * 1024 * 1024);
  const { connections } = hub.stats;
  assert(connections > 200, `${connections}`);
  const ended = sockets.find((socket) => socket.ended !== undefined)?.ended;
  assert.deepEqual(ended, [1013, "all clients together have too much to read, and this one has the most"]);
});

Deno.test("a replay holds no event that its client has been sent", async () => {
  using directory = temporaryDirectory();
  const program = `
    await using bus = new DirectoryBus(${JSON.stringify(`${directory.path}/bus`)});
    const hub = new Hub(bus);
    await hub.ready;
    for (let i = 0; i < 30; i++) {
      await bus.publish("n" + i, "x".repeat(3_000_000));
      await new Promise((resolve) => {
        // It reports that it has yet to send the event, so the replay waits.
        const send = ({ length }) => length > 1000 && resolve(socket.bufferedAmount = length);
        const socket = { bufferedAmount: 0, send, close() {} };
        hub.addConnection(socket);
        hub.receive(socket, JSON.stringify({ type: "__subscribe", payload: { topic: "n" + i, after: null } }));
      });
    }
    console.log(await heldBytes());
    await hub.close();`;
  const held = await measuredBy(program);
  assert(held < 60_000_000, `${held} bytes are held after events of 90,000,000 bytes`);
});

Deno.test("a hub refuses a filter or a topic of ten million characters", async () => {
  await using scene = await memoryHub({ maxMessageBytes: 11_000_000 });
  const { hub } = scene;
  const socket = new HeldSocket();
  hub.addConnection(socket);
  const long = `a${".a".repeat(5_000_000)}`;
  socket.subscribe(long);
  await until("the answer", () => socket.envelopes.length === 1);
  socket.drain();
  socket.say({ type: long, payload: 1 });
  await until("the second answer", () => socket.envelopes.length === 2);
  const [filter, topic] = socket.envelopes.map(({ payload }) => payload.reason);
  assert.match(filter, /^the filter "a\.a\.[a.]+\.\.\." has 10000001 characters, and \d+ are allowed$/);
  assert.match(topic, /has 10000001 characters: it must be at most 200 bytes long as a file name$/);
  assert.equal(socket.ended, undefined);
});
