/** Clients of a hub on a stream, if the clock of one publisher is behind or ahead. */
import assert from "node:assert/strict";
import { encodeHeaders, toMsgHdrs } from "../../../../lib/backends/nats/headers.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { formatTime } from "../../../../lib/platform/time/clock.ts";
import { HubBus } from "../../../../lib/backends/mod.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { Switchboard } from "../../../servers/hub/switchboard.ts";
import { until } from "../../../support/deadline.ts";
import { decodePayloads, take, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer } from "./nats_server.ts";

/** Publishes an event that is dated a minute ago, or at another distance from now in milliseconds. */
async function publishBehind(server: NatsServer, topic: string, payload: string, distance = -60_000): Promise<void> {
  const nats = await server.connect();
  const time = formatTime(BigInt(Date.now() + distance) * 1_000_000n);
  const headers = toMsgHdrs(encodeHeaders(`${time}-other`, {}));
  await nats.request(`ollie.${topic}`, payload, { timeout: 5000, headers });
  await nats.close();
}

Deno.test("a client that reconnects to a hub misses no event of a publisher whose clock is behind", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
  await bus.publish("n", "before");
  await using hub = await serveHub(bus, { port: 0 });
  const port = Number(new URL(hub.url).port);
  await using line = new Switchboard(port);
  await using client = new HubBus(`ws://127.0.0.1:${line.port}`);
  await using events = client.subscribe("n");
  await events.ready;
  // No server has this port.
  line.target = 1;
  line.disconnect();
  await publishBehind(server, "n", "1");
  await bus.publish("n", "2");
  line.target = port;
  assert.deepEqual(await takeTexts(events, 2), ["1", "2"]);
});

Deno.test("a cursor returns an unacknowledged event again if a clock is behind", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
  using directory = temporaryDirectory();
  const run = async (...handled: readonly string[]) => {
    const cursor = `${directory.path}/cursor`;
    await using subscription = bus.subscribe("n", { from: "now", until: "now", cursor, ack: "manual" });
    const events = await take(subscription, Infinity);
    for (const event of events) if (handled.includes(event.text())) await event.ack();
    return decodePayloads(events);
  };
  await bus.publish("n", "before");
  assert.deepEqual(await run(), []);
  await publishBehind(server, "n", "1");
  await bus.publish("n", "2");
  assert.deepEqual(await run("2"), ["1", "2"]);
  assert.deepEqual(await run(), ["1"]);
  assert.deepEqual(await run("1"), ["1"]);
  assert.deepEqual(await run(), []);
});

Deno.test("a state holds the last event of a stream, even if an earlier one has a later date", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
  await bus.publish("light", JSON.stringify("on"));
  await using hub = await serveHub(bus, { port: 0 });
  await using spoke = new Spoke(hub.url);
  const state = spoke.state("light");
  await state.ready;
  assert.equal(state.get("light")?.detail, "on");
  await publishBehind(server, "light", JSON.stringify("off"));
  await until("the change", () => state.get("light")?.detail === "off");
});

Deno.test("a client of a hub gets an unacknowledged event again, if a clock is behind", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
  await using hub = await serveHub(bus, { port: 0 });
  await using client = new HubBus(hub.url.replace("http", "ws"));
  using directory = temporaryDirectory();
  const run = async (...handled: readonly string[]) => {
    const options = {
      from: "start",
      until: "now",
      cursor: `${directory.path}/cursor`,
      ack: "manual",
    } as const;
    await using subscription = client.subscribe("n", options);
    const events = await take(subscription, Infinity);
    for (const event of events) if (handled.includes(event.text())) await event.ack();
    return decodePayloads(events);
  };
  await bus.publish("n", "unhandled");
  await publishBehind(server, "n", "behind");
  await bus.publish("n", "last");
  assert.deepEqual(await run("behind", "last"), ["unhandled", "behind", "last"]);
  assert.deepEqual(await run(), ["unhandled"]);
});

Deno.test("a cursor returns no event again if a clock is an hour ahead", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
  await using hub = await serveHub(bus, { port: 0 });
  await using client = new HubBus(hub.url.replace("http", "ws"));
  await bus.publish("n", "1");
  await publishBehind(server, "n", "ahead", 3_600_000);
  await publishBehind(server, "n", "behind");
  await bus.publish("n", "2");
  for (const reader of [bus, client]) {
    let saved: string | undefined;
    const cursor = { load: () => saved, save: (text: string) => void (saved = text) };
    const run = () => takeTexts(reader.subscribe("n", { from: "start", until: "now", cursor }), Infinity);
    assert.deepEqual(await run(), ["1", "ahead", "behind", "2"]);
    assert.deepEqual(await run(), []);
  }
});
