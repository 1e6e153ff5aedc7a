/** Events that expire between a server and the code of its client. */
import assert from "node:assert/strict";
import { NinepClient } from "../../lib/backends/ninep/client.ts";
import { HubBus, SqliteBus } from "../../lib/backends/mod.ts";
import { hub as hubAccess, ninep as ninepAccess } from "../../lib/conformance/backend.ts";
import { within } from "../../lib/conformance/support/deadline.ts";
import { take, takeJob, takeTexts } from "../../lib/conformance/support/reading.ts";
import type { RawBus } from "../../lib/core/bus/bus.ts";
import { link } from "../../lib/core/link/link.ts";
import { serveHub } from "../../lib/servers/hub/mod.ts";
import { serveNinep } from "../../lib/servers/ninep/mod.ts";
import { Spoke, type SpokeEvent, type State } from "../../lib/spoke/mod.ts";
import { secondsLater } from "../support/clock.ts";
import { temporaryDirectory } from "../support/temporary.ts";
import { skipTime } from "../support/turns.ts";
import { RawWebSocket } from "./hub/raw_websocket.ts";

const ttlMs = 600_000;

function openBus(stack: AsyncDisposableStack): SqliteBus {
  return stack.use(new SqliteBus(`${stack.use(temporaryDirectory()).path}/bus`, { sync: false }));
}

function waitForDelete(state: State): Promise<SpokeEvent> {
  return within(new Promise((resolve) => state.addEventListener("delete", resolve, { once: true })), "a delete");
}

/** Links two buses after a value was replaced by one that has expired since. */
async function checkLinkedState(stack: AsyncDisposableStack, store: RawBus, source: RawBus): Promise<void> {
  const target = openBus(stack);
  const headers = { retain: "true" };
  await store.publish("valve", "open", { headers });
  await store.publish("valve", "closed", { headers, ttlMs });
  // This event must not return to the target, although it has expired.
  await store.publish("pump", "off", { ttlMs, via: [await target.identity()] });
  await store.publish("end", "end");
  using _ = secondsLater(1000);
  await using ends = target.subscribe("end");
  await ends.ready;
  await using _link = await link(source, target, { cursor: `${stack.use(temporaryDirectory()).path}/cursor` });
  await take(ends, 1);
  const read = (from: "start" | "latest" | "retained") => target.subscribe(">", { from, until: "now" });
  assert.deepEqual(await takeTexts(read("start"), Infinity), ["open", "end"]);
  assert.deepEqual(await takeTexts(read("latest"), Infinity), ["end"]);
  assert.deepEqual(await takeTexts(read("retained"), Infinity), []);
  const stored = await take(target.subscribe(">", { from: "start", until: "now", includeExpired: true }), Infinity);
  assert.deepEqual(stored.map(({ topic }) => topic), ["valve", "valve", "end"]);
}

Deno.test("a link from a SQLite bus leaves no value that an expired event has replaced", async () => {
  await using stack = new AsyncDisposableStack();
  const bus = openBus(stack);
  await checkLinkedState(stack, bus, bus);
});

for (const [name, access] of [["a hub", hubAccess], ["a 9P server", ninepAccess]] as const) {
  Deno.test(`a link from ${name} leaves no value that an expired event has replaced`, async () => {
    await using stack = new AsyncDisposableStack();
    const bus = openBus(stack);
    const server = stack.adopt(await access.serve(bus, 0), async (server) => void await server.close());
    await using client = access.connect(bus, server.port);
    await checkLinkedState(stack, bus, client);
  });

  Deno.test(`the client of ${name} counts the time that remains on its monotonic clock`, async () => {
    await using stack = new AsyncDisposableStack();
    const bus = openBus(stack);
    const server = stack.adopt(await access.serve(bus, 0), async (server) => void await server.close());
    await using client = access.connect(bus, server.port);
    for (const text of ["in time", "late"]) await bus.publish("a", text, { ttlMs });
    await bus.publish("a", "stays");
    using _aged = secondsLater(500);
    await using events = client.subscribe("a", { from: "start" });
    await events.ready;
    // The events of the first subscription arrive before those of a later one.
    await take(client.subscribe("a", { from: "start", until: "now" }), Infinity);

    using _wrongClock = secondsLater(1000);
    assert.deepEqual(await takeTexts(events, 1), ["in time"]);
    skipTime(100_000);
    assert.deepEqual(await takeTexts(events, 1), ["stays"]);
  });
}

Deno.test("a hub reports the time that remains with a job, and with a page of history", async () => {
  await using stack = new AsyncDisposableStack();
  const bus = openBus(stack);
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await bus.publish("a", "", { ttlMs });
  using _ = secondsLater(500);
  await using client = new HubBus(hub.url);
  await using jobs = client.work("g", "a");
  const { deadline = Infinity } = await takeJob(jobs);
  assert(deadline - performance.now() <= 100_000);
  using socket = await RawWebSocket.connect(Number(new URL(hub.url).port));
  await socket.say({ type: "__history", payload: { topic: "a" }, ref: 1 });
  assert(JSON.parse(await socket.text()).payload.events[0].expires_in_ms <= 100_000);
});

Deno.test("a state drops a topic when its last event expires", async () => {
  await using stack = new AsyncDisposableStack();
  const bus = openBus(stack);
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using spoke = new Spoke(hub.url);
  for (const topic of ["pump", "valve"]) await bus.publish(topic, "open", { ttlMs });
  using state = spoke.state(">");
  await state.ready;
  // The first has expired when the hub reads it, and the second expires in the state.
  for (const [topic, ttlMs] of [["pump", 0], ["valve", 50]] as const) {
    const deleted = waitForDelete(state);
    await bus.publish(topic, "closed", { ttlMs });
    assert.deepEqual([(await deleted).topic, state.has(topic)], [topic, false]);
  }
});

Deno.test("a state hides an expired event before its timer fires", async () => {
  await using stack = new AsyncDisposableStack();
  const bus = openBus(stack);
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using spoke = new Spoke(hub.url);
  await bus.publish("valve", "open", { ttlMs });
  using state = spoke.state(">");
  await state.ready;
  assert.equal(state.size, 1);
  skipTime(ttlMs);
  assert.deepEqual([state.get("valve"), state.size, [...state]], [undefined, 0, []]);
});

Deno.test("a state drops a topic whose last event has come and expired during an outage", async () => {
  await using stack = new AsyncDisposableStack();
  const bus = openBus(stack);
  const first = await hubAccess.serve(bus, 0);
  await bus.publish("valve", "open");
  await using spoke = new Spoke(`ws://127.0.0.1:${first.port}`);
  using state = spoke.state(">");
  await state.ready;
  await first.close();
  await bus.publish("valve", "closed", { ttlMs: 0 });
  const deleted = waitForDelete(state);
  await using hub = await serveHub(bus, { port: first.port, dashboard: false });
  assert.equal((await deleted).detail, "open");
  const response = await fetch(`${hub.url}/last/valve`);
  await response.body?.cancel();
  assert.equal(response.status, 404);
});

Deno.test("topics/ of a 9P server drops a topic whose last event has expired on arrival", async () => {
  await using stack = new AsyncDisposableStack();
  const bus = openBus(stack);
  await using server = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
  await using client = await NinepClient.connect(server.addresses[0]);
  const listTopics = async () => (await client.list("topics")).map(({ name }) => name);
  await bus.publish("valve", "open");
  assert.deepEqual(await listTopics(), ["valve"]);
  await using file = await client.open("event", "read");
  await bus.publish("valve", "closed", { ttlMs: 0 });
  await bus.publish("pump", "on");
  await file.read();
  assert.deepEqual(await listTopics(), ["pump"]);
});
