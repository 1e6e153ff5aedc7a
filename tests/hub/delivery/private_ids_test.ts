/** A client that may not read every event learns nothing about the others. */
import assert from "node:assert/strict";
import { Access } from "../../../lib/auth/access.ts";
import { DirectoryBus, prune } from "../../../lib/backends/directory/mod.ts";
import { ReadablePositions } from "../../../lib/hub/delivery/readable_positions.ts";
import { HubBus } from "../../../lib/hub/mod.ts";
import { until, within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { eventIdOf, EventStream } from "../event_stream.ts";
import { HubProcess } from "../hub_process.ts";
import { RawWebSocket } from "../raw_websocket.ts";

const TOKENS = "reads-x carol sub=x\nreads-all alice\nis-bob bob sub=x\n";

const bearer = (token: string) => ({ Authorization: `Bearer ${token}` });

/** Creates a directory, and a hub on it with {@linkcode TOKENS}. */
async function hubOn(directory: string, ...args: readonly string[]): Promise<HubProcess> {
  Deno.writeTextFileSync(`${directory}/tokens`, TOKENS);
  return await HubProcess.start("--tokens", `${directory}/tokens`, ...args, `${directory}/bus`);
}

/** Returns a client that subscribes to `x`, and the first message that it receives. */
async function subscribed(hub: HubProcess, token: string | undefined, more: object, topic = "x") {
  const peer = await RawWebSocket.connect(hub.port, { headers: token === undefined ? {} : bearer(token) });
  await peer.say({ type: "__subscribe", payload: { topic, ...more } });
  return { peer, said: await peer.hear(), [Symbol.dispose]: () => peer[Symbol.dispose]() };
}

/** Returns the first position of a stream. */
async function firstId(hub: HubProcess, token: string, topic = "x"): Promise<string> {
  await using stream = await EventStream.open(`${hub.url}/sub/${topic}`, bearer(token));
  return eventIdOf(stream.lastId);
}

Deno.test("a position names the newest event that the client may read, and the client resumes there exactly", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  const first = await bus.publish("x", "1");
  for (let i = 0; i < 40; i++) await bus.publish("direct:bob", `old ${i}`);
  await using hub = await hubOn(directory.path);
  for (const token of ["reads-x", "reads-all"]) {
    using client = await subscribed(hub, token, { replay: 0 });
    assert.deepEqual(client.said.payload, { topic: "x", at: first.id, time: first.time });
    assert.equal(await firstId(hub, token), first.id);
  }
  // This also applies to live events.
  const direct = await bus.publish("direct:bob", "new");
  await until("the position after it", async () => {
    using bob = await subscribed(hub, "is-bob", { replay: 0 });
    return bob.said.payload.at === direct.id;
  });
  const second = await bus.publish("x", "2");
  for (let i = 0; i < 40; i++) await bus.publish("direct:bob", `newer ${i}`);
  for (const token of ["reads-x", "reads-all"]) {
    await until("the position after the second event", async () => await firstId(hub, token) === second.id);
  }
  const place = await subscribed(hub, "reads-x", { replay: 0 });
  assert.deepEqual(place.said.payload, { topic: "x", at: second.id, time: second.time });
  place.peer[Symbol.dispose]();

  await bus.publish("direct:bob", "newest");
  const third = await bus.publish("x", "3");
  using resumed = await subscribed(hub, "reads-x", { after: second.id });
  const { type, payload, at } = resumed.said as typeof resumed.said & { at: string };
  assert.deepEqual([type, payload, at], ["x", 3, third.id]);
  const told = await resumed.peer.hear();
  assert.deepEqual([told.type, told.payload.at], ["__subscribed", third.id]);
  assert.deepEqual(await resumed.peer.settled(), []);
  await using stream = await EventStream.open(`${hub.url}/sub/x`, { ...bearer("reads-x"), "Last-Event-ID": second.id });
  assert.equal(JSON.parse((await stream.event()).data).payload, 3);
  assert.equal(eventIdOf(stream.lastId), third.id);
});

Deno.test("to find a client's position, a hub does not read thousands of messages that are for other clients", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const first = await bus.publish("x", "1");
  for (let i = 0; i < 10_000; i++) {
    const time = `2999-05-08T12:34:56,${String(i).padStart(9, "0")}+00:00`;
    Deno.writeTextFileSync(`${directory.path}/events/${time}_direct:bob`, "");
  }
  let returned = 0;
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (...request) => {
    const subscription = subscribe(...request);
    const next = subscription.next.bind(subscription);
    subscription.next = () => (returned++, next());
    return subscription;
  };
  const positions = new ReadablePositions(bus, () => Promise.resolve());
  assert.deepEqual(await positions.of(new Access({ name: "alice" })), { id: first.id, time: first.time });
  assert(returned < 5000, `${returned} events were read`);
});

Deno.test("a client for which there is no event yet has the start as its position", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  await bus.publish("direct:bob", "old");
  await using hub = await hubOn(directory.path, "--anonymous");
  for (const token of ["reads-x", undefined]) {
    using client = await subscribed(hub, token, { replay: 0 });
    assert.deepEqual(client.said.payload, { topic: "x", at: null });
  }
  assert.equal(await firstId(hub, "reads-x"), "__start");
  using past = await subscribed(hub, "reads-x", { replay: "all" });
  assert.deepEqual(past.said.payload, { topic: "x", at: null });
  const first = await bus.publish("x", "1");
  using resumed = await subscribed(hub, "reads-x", { after: null });
  assert.equal((resumed.said as typeof resumed.said & { at: string }).at, first.id);
});

Deno.test("a client with restricted rights gets a gap without ids, and no error for an event that it may not read", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  const first = await bus.publish("x", "1");
  await bus.publish("x", "2");
  const { time } = await bus.publish("direct:bob", "secret");
  const last = await bus.publish("x", "3");
  await prune(path, { keep: 1 });
  const loops = ["direct:bob", "x"].map((topic) => `2999-05-08T12:34:56,123456789+00:00_${topic}`);
  for (const id of loops) Deno.symlinkSync(`${path}/events/${id}`, `${path}/events/${id}`);
  await using hub = await hubOn(directory.path);
  const gap = { reason: `events up to ${time} were removed before they were read`, after: null, at: "", time };
  using client = await subscribed(hub, "reads-all", { after: first.id }, ">");
  assert.deepEqual([client.said.type, client.said.payload], ["__gap", { ...gap, topic: ">" }]);
  const [event, unreadable] = await client.peer.take(2);
  assert.equal(event.payload, 3);
  assert.equal(unreadable.type, "__error");
  const { reason } = unreadable.payload;
  assert(reason.includes(`cannot read the event "${loops[1]}"`), reason);

  await using stream = await EventStream.open(`${hub.url}/sub/%3E`, {
    ...bearer("reads-all"),
    "Last-Event-ID": first.id,
  });
  const told = async () => {
    const { data, event, eventId } = await stream.event();
    return { data, event, eventId };
  };
  assert.deepEqual(await told(), { data: JSON.stringify(gap), event: "__gap", eventId: undefined });
  assert.equal((await stream.event()).eventId, last.id);
  assert.deepEqual(await told(), { data: JSON.stringify({ reason }), event: "__error", eventId: loops[1] });

  // Without tokens, a client may read every event, so its gap has the ids.
  await using open = await HubProcess.start(path);
  using all = await subscribed(open, undefined, { after: first.id }, ">");
  assert.match(all.said.payload.at, /_direct:bob$/);
});

Deno.test("only a client that may read every topic can read the counters", async () => {
  using directory = temporaryDirectory();
  await using hub = await hubOn(directory.path, "--anonymous");
  const status = async (headers: Record<string, string>) => {
    const response = await fetch(`${hub.url}/metrics`, { headers });
    await response.body?.cancel();
    return response.status;
  };
  assert.deepEqual([await status(bearer("reads-x")), await status(bearer("reads-all")), await status({})], [
    403,
    200,
    200,
  ]);
});

Deno.test("a client without an event resumes at the next hub, and receives each event once", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  await bus.publish("x", "old");
  await bus.publish("direct:bob", "old");
  let hub = await hubOn(directory.path);
  const { port } = hub;
  await using client = new HubBus(`ws://:reads-x@127.0.0.1:${port}`);
  await using events = client.subscribe("x");
  await events.ready;
  const next = async () => {
    for (;;) {
      const text = new TextDecoder().decode((await within(events.next(), "an event")).value?.payload);
      // The next hub may send events from the last seconds before the client subscribed.
      if (text !== "old") return text;
    }
  };
  for (const round of ["1", "2"]) {
    hub.running.signal("SIGKILL");
    await hub[Symbol.asyncDispose]();
    await bus.publish("direct:bob", `while away ${round}`);
    await bus.publish("x", `while away ${round}`);
    hub = await hubOn(directory.path, "--listen", `127.0.0.1:${port}`);
    assert.equal(await next(), `while away ${round}`);
    await bus.publish("x", `there ${round}`);
    assert.equal(await next(), `there ${round}`);
  }
  await hub[Symbol.asyncDispose]();
});

Deno.test("a client whose name looks like a filter gets no id of an event for another client", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const topic = "direct:bob.smith.secret";
  const event = { ...await bus.publish(topic, "x"), topic };
  const positions = new ReadablePositions(bus, () => Promise.resolve());
  for (const name of ["*", "bob.smith"]) {
    const access = new Access({ name, subscribe: ["x"] });
    assert.equal(await positions.of(access), null);
    positions.note(event);
    assert.equal(await positions.of(access), null);
  }
});

Deno.test("the position of a client is the event that arrived last, even with an earlier date", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const positions = new ReadablePositions(bus, () => Promise.resolve());
  const access = new Access({ name: "bob" });
  await positions.of(access);
  for (const [year, topic] of [["2030", "direct:bob"], ["2020", "x"], ["2010", "direct:bob"]]) {
    positions.note({ id: year, time: `${year}-01-01T00:00:00.000000000Z`, topic });
    assert.equal((await positions.of(access))?.id, year);
  }
});
