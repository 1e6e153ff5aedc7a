/** What a client sends again after a reconnect, and when it reports that the hub may have stored an event. */
import assert from "node:assert/strict";
import { HubBus } from "../../../lib/backends/mod.ts";
import { sleep } from "../../../lib/platform/async/timers.ts";
import { loadWs } from "../../../lib/platform/network/ws_loader.ts";
import { CLOSE_UNAUTHORIZED } from "../../../lib/protocols/hub/close_codes.ts";
import { toRecord } from "../../../lib/protocols/hub/envelope.ts";
import { type Asked, getTime, ScriptedHub } from "../../servers/hub/scripted_hub.ts";
import { until } from "../../support/deadline.ts";
import { Recorder } from "./recorder.ts";

const ENVELOPE = JSON.stringify({ type: "n", id: "", payload: 1 });

/** Returns the error code of each call; `false` for one that succeeds. */
async function listCodes(calls: readonly Promise<unknown>[]): Promise<unknown[]> {
  return (await Promise.allSettled(calls)).map((result) => result.status === "rejected" && result.reason.code);
}

Deno.test("a retry has the sequence of its first attempt, the time since then, and the hub's last answer", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  const published = recorder.client.events.publish("n", ENVELOPE);
  let peer = await hub.next();
  let asked = await peer.next();
  const { producer } = asked;
  const receivedAt = Date.now();
  await until("a later time", () => Date.now() > receivedAt);
  for (let retries = 0; retries < 2; retries++) {
    const minAgeMs = Date.now() - receivedAt;
    peer.close(1001);
    peer = await hub.next();
    asked = await peer.next();
    const { age_ms: ageMs, ...sequence } = toRecord(asked.producer);
    assert.deepEqual([sequence, Number(ageMs) >= minAgeMs], [producer, true]);
  }
  peer.send({ type: "__published", payload: { receipts: [[asked.ref, "1", getTime(0), true]] } });
  assert.deepEqual(await published, { id: "1", time: getTime(0), duplicate: true });
});

Deno.test("a client passes on the producer of another publisher, and that its event is a retry", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  const producer = { id: "other", sequence: 7, oldest: 5 };
  const published = recorder.client.events.publish("n", ENVELOPE, {
    producer: { ...producer, firstSentAt: Date.now() },
  });
  const peer = await hub.next();
  const asked = await peer.next();
  peer.send({ type: "__error", payload: { ref: asked.ref, code: "failed", reason: "the database is locked" } });
  await assert.rejects(published, { code: "unknown-outcome" });
  const { age_ms: ageMs, ...passed } = toRecord(asked.producer);
  assert.deepEqual([passed, typeof ageMs], [producer, "number"]);
});

Deno.test("a refused login is an unknown outcome only for an event that an earlier connection has sent", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  const publish = () => recorder.client.events.publish("n", ENVELOPE);
  const retried = publish();
  const first = await hub.next();
  await first.next();
  first.close(1001);
  const peer = await hub.next();
  const codes = listCodes([retried, publish()]);
  for (let n = 0; n < 2; n++) await peer.next();
  peer.send({ type: "__refused", payload: {} });
  peer.close(CLOSE_UNAUTHORIZED);
  assert.deepEqual(await codes, ["unknown-outcome", "forbidden"]);
});

Deno.test("an unknown outcome fails the rest of its series, and is unknown only for the events in flight", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  const series = {};
  // The third event exceeds the bytes that may be in flight.
  const codes = listCodes(["1", "2", "x".repeat(300_000)].map((payload) => bus.enqueue("n", payload, {}, series)));
  const peer = await hub.next();
  const [{ ref }] = [await peer.next(), await peer.next()];
  peer.send({ type: "__error", payload: { ref, code: "unknown-outcome", reason: "the disk has failed" } });
  assert.deepEqual(await codes, ["unknown-outcome", "unknown-outcome", "failed"]);
  const next = bus.publish("n", "3");
  assert.equal(await peer.publish(), 3);
  await next;
});

Deno.test("a client does not send an event again to a server without extensions", async () => {
  await using hub = new ScriptedHub({ answer: null, echoes: true });
  await using recorder = new Recorder(hub.url, { timing: { negotiateMs: 1 } });
  // The socket closes while its buffer seems to have the event.
  const { prototype } = (await loadWs()).WebSocket;
  const { get } = Object.getOwnPropertyDescriptor(prototype, "bufferedAmount") ?? {};
  Object.defineProperty(prototype, "bufferedAmount", { get: () => 1 });
  try {
    const published = recorder.client.events.publish("n", ENVELOPE);
    const peer = await hub.next();
    await peer.next();
    // The client looks at the buffer meanwhile.
    await sleep(20);
    peer.close(1001);
    await assert.rejects(published, { code: "unknown-outcome", message: /may have arrived/ });
  } finally {
    Object.defineProperty(prototype, "bufferedAmount", { get });
  }
});

Deno.test("a failure after a lost answer is an unknown outcome, also for the rest of a series", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  const series = {};
  const codes = listCodes([
    bus.enqueue("n", "1", {}, series),
    bus.enqueue("n", "2", {}, series),
    bus.publish("n", "3"),
  ]);
  const first = await hub.next();
  for (let n = 0; n < 3; n++) await first.next();
  first.close(1001);
  const peer = await hub.next();
  const [locked, , refused] = [await peer.next(), await peer.next(), await peer.next()];
  peer.send({ type: "__error", payload: { ref: locked.ref, code: "failed", reason: "the database is locked" } });
  peer.send({ type: "__error", payload: { ref: refused.ref, code: "forbidden", reason: "no", refused: true } });
  assert.deepEqual(await codes, Array(3).fill("unknown-outcome"));
});

Deno.test("a client sends no event 1024 beyond the oldest unanswered one", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  const published = Array.from({ length: 1025 }, () => bus.publish("n", ""));
  const peer = await hub.next();
  const acknowledge = ({ ref }: Asked) => peer.send({ type: "__published", payload: { receipts: [[ref, "1", ""]] } });
  const first = await peer.next();
  const second = await peer.next();
  assert.deepEqual(second.producer, { ...first.producer, sequence: 1, oldest: 0 });
  acknowledge(second);
  for (let n = 2; n < 1024; n++) await peer.publish();
  await published[1023];
  acknowledge(first);
  const last = await peer.next();
  acknowledge(last);
  assert.deepEqual(last.producer, { ...first.producer, sequence: 1024, oldest: 1024 });
  await Promise.all(published);
});

Deno.test("a client sends a lasting key with its duration", async () => {
  await using hub = new ScriptedHub();
  await using recorder = new Recorder(hub.url);
  const published = recorder.client.events.publish("n", ENVELOPE, { key: "k", keyForMs: 1000 });
  const peer = await hub.next();
  const asked = await peer.next();
  const { key, key_for } = toRecord(asked);
  assert.deepEqual([key, key_for], ["k", "1000ms"]);
  peer.send({ type: "__published", payload: { receipts: [[asked.ref, "1", getTime(0)]] } });
  await published;
});
