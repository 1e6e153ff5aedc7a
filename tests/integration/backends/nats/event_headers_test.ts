/** Headers, times and names of events on a real server, as Ollie and other NATS clients see them. */
import assert from "node:assert/strict";
import { toMsgHdrs } from "../../../../lib/backends/nats/headers.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { RawEvent, type RawPublishOptions } from "../../../../lib/backends/mod.ts";
import { RefusedEventError } from "../../../../mod.ts";
import { REJECT_ON_LOSS, take, takeTexts } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" } as const;

testOnNats("an event keeps its headers", STREAM, async (bus) => {
  const events = bus.subscribe(">", REJECT_ON_LOSS);
  await events.ready;
  const headers = {
    "content-type": "text/plain",
    "x-name": "名前 é 🌍",
    "ce-id": "a: b, c",
    "empty": "",
  };
  await bus.publish("a", "1", { headers: { ...headers, "X-Upper": "Yes" } });
  await bus.publish("a", "2", { headers: {} });
  const [first, second] = await take(events, 2);
  assert.deepEqual({ ...first.headers }, { ...headers, "x-upper": "Yes" });
  assert(!("headers" in second));
});

testOnNats("other NATS clients can send headers, and receive those of events", STREAM, async (bus, server) => {
  const nats = await server.connect();
  const events = bus.subscribe(">", REJECT_ON_LOSS);
  await events.ready;
  const raw = (text: string) => toMsgHdrs(new TextEncoder().encode(`NATS/1.0\r\n${text}\r\n\r\n`));
  nats.publish("ollie.a", "1", { headers: raw("Content-Type: image/png\r\nTraceparent:00-é") });
  nats.publish("ollie.a", "2", { headers: raw("Bad Name: x") });
  const [first, second] = await take(events, 2);
  assert.deepEqual({ ...first.headers }, { "content-type": "image/png", "traceparent": "00-é" });
  assert.equal(second.text(), "2");
  const heard = nats.subscribe("ollie.>", { max: 1 });
  await nats.flush();
  await bus.publish("b", "3", { headers: { "Content-Type": "a/b" } });
  for await (const { headers } of heard) assert.equal(headers?.get("content-type"), "a/b");
  await nats.close();
});

testOnNats("a copy has its own time, and that of its original", STREAM, async (bus) => {
  const events = bus.subscribe(">", REJECT_ON_LOSS);
  await events.ready;
  const copy: RawPublishOptions = { time: "2020-01-01T00:00:00Z", key: "x" };
  const { time } = await bus.publish("a", "1", copy);
  const [event] = await take(events, 1);
  assert.deepEqual([event.time, event.originalTime], [time, "2020-01-01T00:00:00.000000000Z"]);
  assert(Math.abs(Date.parse(time) - Date.now()) < 60_000);
  assert.equal(new RawEvent(event).originalTime, event.originalTime);
});

testOnNats("headers and times that cannot be sent are refused", STREAM, async (bus) => {
  await assert.rejects(bus.publish("a", "", { headers: { "Nats-Rollup": "all" } }), RefusedEventError);
  await assert.rejects(bus.publish("a", "", { headers: { "a b": "" } }), RefusedEventError);
  await assert.rejects(bus.publish("a", "", { time: "yesterday" }), /"yesterday" is not a time/);
});

Deno.test("an event arrives after one with 9,000 headers", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url());
  const nats = await server.connect();
  await using events = bus.subscribe(">", REJECT_ON_LOSS);
  await events.ready;
  // A stream refuses more than 64 KiB of headers.
  const lines = Array.from({ length: 9000 }, (_, i) => `${i}:\r\n`).join("");
  nats.publish("ollie.a", "1", { headers: toMsgHdrs(new TextEncoder().encode(`NATS/1.0\r\n${lines}\r\n`)) });
  nats.publish("ollie.a", "2");
  await nats.flush();
  await nats.close();
  assert.deepEqual(await takeTexts(events, 2), ["1", "2"]);
});

Deno.test("an event that is published twice with one name is stored once, and both calls return its id", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  await using other = new NatsBus(server.url(), STREAM);
  const key = "order 1/é";
  const first = await bus.publish("a", "1", { key });
  await bus.publish("a", "2");
  assert.deepEqual(await bus.publish("a", "3", { key }), { ...first, duplicate: true });
  assert.deepEqual(await other.publish("a", "4", { key }), { ...first, duplicate: true });
  const events = await take(bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start", until: "now" }), Infinity);
  assert.deepEqual(events.map((event) => event.text()), ["1", "2"]);
  assert.deepEqual([events[0].id, events[0].time], [first.id, first.time]);
});
