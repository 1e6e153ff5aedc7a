/** A hub delivers thousands of events, and large ones. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../../lib/backends/mod.ts";
import { LocalHub } from "../../../../servers/hub/local_hub.ts";
import { type Heard, RawWebSocket } from "../../../../servers/hub/raw_websocket.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

Deno.test("a client's events are published in the order in which it sent them", async () => {
  using directory = temporaryDirectory();
  await using hub = await LocalHub.start(directory.path);
  using publisher = await RawWebSocket.connect(hub.port);
  using subscriber = await RawWebSocket.connect(hub.port);
  await subscriber.subscribe(">");
  const count = 1000;
  await publisher.say(...Array.from({ length: count }, (_, i) => ({ type: `n.${i % 7}`, payload: i })));
  assert.deepEqual(
    (await subscriber.take(count)).map(({ payload }) => payload),
    Array.from({ length: count }, (_, i) => i),
  );
});

Deno.test("a client that accepts batches receives the same events as one that does not", async () => {
  using directory = temporaryDirectory();
  await using hub = await LocalHub.start(directory.path);
  using plain = await RawWebSocket.connect(hub.port, { protocols: ["ollie.v1"] });
  using batch = await RawWebSocket.connect(hub.port, { protocols: ["basic", "ollie.v1"] });
  await batch.agree();
  using foreign = await RawWebSocket.connect(hub.port, { protocols: ["graphql-ws", "mqtt"] });
  using none = await RawWebSocket.connect(hub.port);
  assert.deepEqual(
    [plain, batch, foreign, none].map(({ protocol }) => protocol),
    ["ollie.v1", "ollie.v1", "graphql-ws", undefined],
  );
  const subscribe = { type: "__subscribe", payload: { topic: "n", replay: 0 } };
  await plain.say(subscribe);
  await plain.hear();
  await batch.say(subscribe);
  assert.equal((await batch.text()).split("\n").length, 1);
  // Payloads with newlines, in a string and between the tokens of JSON.
  const payloads = ["a\nb", '{\n  "a":\r\n  1\n}\n', ...Array.from({ length: 2000 }, (_, i) => String(i))];
  await using bus = new DirectoryBus(directory.path, { sync: false });
  const publishing = (async () => {
    for (const payload of payloads) await bus.publish("n", payload);
  })();
  const lines: string[] = [];
  let frames = 0;
  while (lines.length < payloads.length) {
    lines.push(...(await batch.text()).split("\n"));
    frames++;
  }
  await publishing;
  const single = [];
  for (let i = 0; i < payloads.length; i++) single.push(await plain.text());
  assert.deepEqual(lines, single);
  assert.deepEqual(lines.slice(0, 2).map((line) => JSON.parse(line).payload), ["a\nb", { a: 1 }]);
  assert(frames <= lines.length);

  // Stored events come in batches as well.
  await batch.say({ type: "__subscribe", payload: { topic: "n", replay: "all" } });
  const past: string[] = [];
  for (frames = 0; past.length <= payloads.length; frames++) past.push(...(await batch.text()).split("\n"));
  // The replay begins with its position, and has positions of its own.
  const withoutPosition = (line: string) => line.replace(/,"position":".*/, "");
  assert.deepEqual(past.slice(1, payloads.length + 1).map(withoutPosition), single.map(withoutPosition));
  assert(frames < payloads.length / 10, `${frames} frames`);
  // Without an agreement, the hub accepts one envelope in a frame.
  await plain.send({ opcode: 1, payload: '{"type":"n","payload":1}\n{"type":"n","payload":2}' });
  assert.match((await plain.hear()).payload.reason, /^this is not JSON/);
});

Deno.test("a client that reads receives all stored events, however large they are", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  const sizes: number[] = [];
  for (let i = 0; i < 200; i++) sizes.push(i % 20 === 19 ? 1_040_000 : 5000);
  for (const [i, size] of sizes.entries()) await bus.publish(`n.${i}`, "x".repeat(size));
  await using hub = await LocalHub.start(directory.path);
  for (const agrees of [false, true]) {
    using peer = await RawWebSocket.connect(hub.port);
    if (agrees) await peer.agree();
    await peer.say({ type: "__subscribe", payload: { topic: ">", replay: "all" } });
    const heard: Heard[] = [];
    while (!heard.some(({ type }) => type === "__subscribed")) {
      heard.push(...await peer.hearBatch());
    }
    assert.deepEqual(
      heard.slice(1, heard.findIndex(({ type }) => type === "__subscribed")).map((
        { type, payload },
      ) => [type, payload.length]),
      sizes.map((size, i) => [`n.${i}`, size]),
    );
  }
  assert.equal(await hub.metric("slow_consumers_total"), 0);
});
