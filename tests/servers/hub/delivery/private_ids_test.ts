/** A client that may not read every event learns nothing about the others. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { type ServeHubOptions, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { EventStream } from "../event_stream.ts";
import { LocalHub } from "../local_hub.ts";
import { RawWebSocket } from "../raw_websocket.ts";

const TOKENS = "reads-x carol sub=x\nreads-all alice all\nis-bob bob sub=x\n";

const bearer = (token: string) => ({ Authorization: `Bearer ${token}` });

/** Creates a directory, and a hub on it with {@linkcode TOKENS}. */
async function serveWithTokens(directory: string, options: ServeHubOptions = {}): Promise<LocalHub> {
  return await LocalHub.start(`${directory}/bus`, { tokens: await Tokens.parse(TOKENS), ...options });
}

/** Returns a client that subscribes to `x`, and the first message that it receives. */
async function subscribed(hub: LocalHub, token: string | undefined, more: object, topic = "x") {
  const peer = await RawWebSocket.connect(hub.port, { headers: token === undefined ? {} : bearer(token) });
  await peer.say({ type: "__subscribe", payload: { topic, ...more } });
  return { peer, said: await peer.hear(), [Symbol.dispose]: () => peer[Symbol.dispose]() };
}

/** Returns the first position of a stream. */
async function firstId(hub: LocalHub, token: string, topic = "x"): Promise<string> {
  await using stream = await EventStream.open(`${hub.url}/sub/${topic}`, bearer(token));
  return stream.lastId;
}

Deno.test("no position names a topic, and a client resumes there exactly", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  await bus.publish("x", "1");
  await bus.publish("direct:bob", "old");
  await using hub = await serveWithTokens(directory.path);
  const positions = [await firstId(hub, "reads-x")];
  for (const start of [{ replay: 0 }, { replay: "all" }, { replay: "latest" }, { replay: 5 }, { since: "1h" }]) {
    using peer = await RawWebSocket.connect(hub.port, { headers: bearer("reads-all") });
    await peer.say({ type: "__subscribe", payload: { topic: ">", ...start } });
    let text;
    do {
      text = await peer.text();
      assert.doesNotMatch(text, /direct|bob/);
    } while (!text.includes(start.replay === 0 ? "__subscribed" : "__live"));
    positions.push(JSON.parse(text).payload.position);
  }
  using witness = await subscribed(hub, "reads-x", { replay: 0 });
  await bus.publish("direct:bob", "new");
  const { id } = await bus.publish("x", "2");
  // Until the hub has noticed the event, a client that resumes gets it as a live one.
  await witness.peer.hear();
  for (const after of positions) {
    assert.doesNotMatch(after, /direct|bob/);
    using resumed = await subscribed(hub, "reads-x", { after });
    assert.deepEqual([resumed.said.at, (await resumed.peer.hear()).type], [id, "__subscribed"]);
    await using stream = await EventStream.open(`${hub.url}/sub/x`, { ...bearer("reads-x"), "Last-Event-ID": after });
    assert.equal((await stream.event()).eventId, id);
  }
});

Deno.test("a client gets no gap for removed events that it may not receive", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  await using hub = await serveWithTokens(directory.path);
  const after = await firstId(hub, "reads-all", "%3E");
  using witness = await subscribed(hub, "reads-x", { replay: 0 });
  await bus.publish("direct:bob", "secret");
  const { id } = await bus.publish("x", "1");
  await witness.peer.hear();
  await pruneDirectory(path, { keep: 1 });
  using client = await subscribed(hub, "reads-all", { after }, ">");
  assert.equal(client.said.at, id);
  await using stream = await EventStream.open(`${hub.url}/sub/%3E`, { ...bearer("reads-all"), "Last-Event-ID": after });
  assert.equal((await stream.event()).eventId, id);
});

Deno.test("a client with restricted rights gets a gap without ids, and no error for an event that it may not read", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  const first = await bus.publish("x", "1");
  await bus.publish("x", "2");
  const { time } = await bus.publish("direct:bob", "secret");
  const last = await bus.publish("x", "3");
  await pruneDirectory(path, { keep: 1 });
  const loops = ["direct:bob", "x"].map((topic) => `2999-05-08T12:34:56,123456789+00:00_${topic}`);
  for (const id of loops) Deno.symlinkSync(`${path}/events/${id}`, `${path}/events/${id}`);
  await using hub = await serveWithTokens(directory.path);
  const gap = { reason: `events up to ${time} were removed before they were read`, after: null, at: "", time };
  using client = await subscribed(hub, "reads-all", { after: first.id }, ">");
  const { position } = client.peer;
  assert.equal(typeof position, "string");
  assert.deepEqual([client.said.type, client.said.payload], ["__gap", { ...gap, topics: ["x"], position, topic: ">" }]);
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
    const { data, event, id } = await stream.event();
    assert.doesNotMatch(id ?? assert.fail("it has no position"), /direct|bob/);
    return { data, event };
  };
  assert.deepEqual(await told(), { data: JSON.stringify(gap), event: "__gap" });
  assert.equal((await stream.event()).eventId, last.id);
  assert.deepEqual(await told(), { data: JSON.stringify({ code: "unreadable", reason }), event: "__error" });

  // Without tokens, a client may read every event, so its gap has the ids.
  await using open = await LocalHub.start(path);
  using all = await subscribed(open, undefined, { after: first.id }, ">");
  assert.match(all.said.payload.at, /_direct:bob$/);
});

Deno.test("only a client that may read every topic can read the counters", async () => {
  using directory = temporaryDirectory();
  await using hub = await serveWithTokens(directory.path, { anonymous: true });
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
