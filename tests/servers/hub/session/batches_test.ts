/** Frames in which a client sends several messages. */
import assert from "node:assert/strict";
import { OFFER } from "../../../../lib/protocols/hub/agreement.ts";
import { Access, ClientLimiter, Hub, type HubConnection } from "../../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { type BatchEvent, MemoryBus } from "../../../../lib/backends/mod.ts";
import { until } from "../../../support/deadline.ts";
import { take } from "../../../support/reading.ts";
import { LocalHub } from "../local_hub.ts";
import { HeldSocket } from "../held_socket.ts";
import { OPCODE, RawWebSocket, type SentFrame } from "../raw_websocket.ts";
import { ScriptedHub } from "../scripted_hub.ts";

function createBatch(...messages: readonly unknown[]): SentFrame {
  return {
    opcode: OPCODE.text,
    payload: messages.map((message) => JSON.stringify(message)).join("\n"),
  };
}

Deno.test("a hub checks each message of a batch by itself", async () => {
  await using hub = await LocalHub.start("mem:", { maxMessageBytes: 200 });
  using client = await RawWebSocket.connect(hub.port);
  await client.agree();
  const events = ["x".repeat(100), "é".repeat(100), undefined, "é"].map((payload, ref) => ({
    type: "n",
    payload,
    ref,
  }));
  await client.send(createBatch(...events));
  const answers: string[] = [];
  while (answers.length < 4) {
    for (const { type, payload } of await client.hearBatch()) {
      for (const [ref] of payload.receipts ?? [[payload.ref]]) answers.push(`${ref} ${payload.code ?? type}`);
    }
  }
  assert.deepEqual(answers.sort(), ["0 __published", "1 refused", "2 invalid", "3 __published"]);
});

/** A bus that records the size of each batch. */
class CountingBus extends MemoryBus {
  readonly sizes: number[] = [];

  override publishBatch(events: readonly BatchEvent[]): ReturnType<MemoryBus["publishBatch"]> {
    this.sizes.push(events.length);
    return super.publishBatch(events);
  }
}

Deno.test("a hub publishes a frame as one batch with one answer, as far as the client's rate allows", async () => {
  await using bus = new CountingBus();
  await using events = bus.subscribe(">");
  // The burst is two and a half events, so the fourth one must wait.
  const hub = new Hub(bus, { limiter: new ClientLimiter({ events: 0.5 }) });
  await hub.ready;
  const socket = new HeldSocket();
  hub.addConnection(socket, { access: new Access({ name: "ann", publish: ["n"] }) });
  const headers = { "published-by": "bob" };
  const messages = ["n", "n", "secret", "n", "n"].map((type, ref) => ({ type, payload: ref, headers, ref }));
  hub.receive(socket, OFFER);
  hub.receive(socket, createBatch(...messages).payload);
  await until("the answers", () => socket.envelopes.length === 3);
  const published = await take(events, 3);
  assert.deepEqual(bus.sizes, [3]);
  assert.deepEqual(published.map(({ headers }) => headers), Array(3).fill({ "published-by": "ann" }));
  const [, refusal, answer] = socket.envelopes.map(({ payload }) => payload);
  assert.deepEqual([refusal.ref, refusal.code], [2, "forbidden"]);
  assert.deepEqual(answer.receipts, published.map((event) => [Number(event.text()), event.id, event.time]));
  await hub.close();
});

Deno.test("a hub refuses a batch that has too many messages or characters", async () => {
  await using hub = await LocalHub.start();
  using client = await RawWebSocket.connect(hub.port);
  await client.agree();
  for (const [count, payload] of [[65, ""], [2, "x".repeat(16_384)]] as const) {
    await client.send(createBatch(...Array(count).fill({ type: "n", payload })));
    const answers = [...await client.hearBatch(), ...await client.settled()];
    assert.deepEqual(answers.map(({ payload }) => payload.code), ["invalid"]);
    assert.match(answers[0].payload.reason, /64 messages and 32768 characters/);
  }
});

Deno.test("a hub drops the rest of a batch once it has closed the connection", async () => {
  const onSubscribe = ({ socket }: HubConnection, filter: string) => {
    if (filter === "forbidden") hub.changeAccess(socket, undefined, "é".repeat(100));
  };
  await using bus = new MemoryBus();
  const hub = new Hub(bus, { onSubscribe });
  await hub.ready;
  const reasons: string[] = [];
  const client = { send() {}, close: (_code: number, reason: string) => reasons.push(reason) };
  hub.addConnection(client);
  hub.receive(client, OFFER);
  await using events = bus.subscribe("n");
  const messages = [{ type: "__subscribe", payload: { topic: "forbidden" } }, { type: "n", payload: "dropped" }];
  hub.receive(client, createBatch(...messages).payload);
  // The hub cuts a reason that is too long for a close frame, but not within a character.
  assert.deepEqual(reasons, [`${"é".repeat(58)}...`]);
  await hub.publish("n", "next");
  assert.equal((await take(events, 1))[0].text(), "next");
  await hub.close();
});

Deno.test("a burst of short and long events arrives in order", async () => {
  await using hub = await LocalHub.start();
  await using spoke = new Spoke(hub.wsUrl);
  const events = spoke.subscribe("n");
  await events.ready;
  const lengths = [...Array(200).keys(), 100_000, ...Array.from({ length: 150 }, (_, i) => [1, 32_450 + i]).flat()];
  const payloads = lengths.map((length) => "\n".padEnd(length, "x"));
  await Promise.all(payloads.map((payload) => spoke.publish("n", payload)));
  for (const payload of payloads) assert.equal((await events.next()).value?.detail, payload);
});

Deno.test("a client sends waiting events in one frame, until the server refuses its size", async () => {
  await using hub = new ScriptedHub();
  await using spoke = new Spoke(hub.url);
  const published = Promise.all([1, 2, 3].map((n) => spoke.publish("n", n)));
  const first = await hub.next();
  await first.next();
  assert.equal(first.largestBatch, 3);
  first.close(1009);
  const second = await hub.next();
  for (const n of [1, 2, 3]) assert.equal(await second.publish(), n);
  assert.equal(second.largestBatch, 1);
  await published;
});
