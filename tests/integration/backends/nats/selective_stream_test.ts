/** A hub on a stream reads only the first segments that its clients want, and they miss nothing. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { EventStream } from "../../../servers/hub/event_stream.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { until } from "../../../support/deadline.ts";
import { NatsServer } from "./nats_server.ts";

const STREAM = { stream: "EVENTS" };

/** Starts a server, a hub on its stream, and a publisher. */
async function startScene(stack: AsyncDisposableStack) {
  const server = stack.use(await NatsServer.start({ jetStream: true }));
  const bus = stack.use(new NatsBus(server.url(), STREAM));
  const hub = stack.use(await serveHub(bus, { port: 0, dashboard: false }));
  const publisher = stack.use(new NatsBus(server.url(), STREAM));
  const connect = async () => stack.use(await RawWebSocket.connect(Number(new URL(hub.url).port)));
  const waitForSubjects = (...expected: string[]) =>
    server.administer((manager) =>
      until(`a consumer of ${expected}`, async () => {
        // NATS 2.9 lists a consumer that is being deleted as `null`.
        const all = (await Array.fromAsync(manager.consumers.list("EVENTS"))).filter(Boolean);
        return all.flatMap(({ config }) => config.filter_subjects ?? config.filter_subject).join() === expected.join();
      })
    );
  return { server, hub, publisher, connect, waitForSubjects };
}

/** Runs a test on the current server, and on one whose consumers have a single filter subject. */
function testHub(name: string, run: (scene: Awaited<ReturnType<typeof startScene>>, isOld: boolean) => Promise<void>) {
  for (const program of ["nats-server-current", "nats-server"]) {
    Deno.test(`${name} (${program})`, async () => {
      NatsServer.program = program;
      await using stack = new AsyncDisposableStack();
      await run(await startScene(stack), program === "nats-server");
    });
  }
}

/** Subscribes, and returns the payloads of the stored events with the position at which the live ones begin. */
async function subscribe(client: RawWebSocket, request: { topic: string; after?: string; replay?: 0 | "all" }) {
  await client.say({ type: "__subscribe", payload: request, ref: 1 });
  const stored = [];
  for (;;) {
    const { type, payload } = JSON.parse(new TextDecoder().decode((await client.frame())?.payload));
    assert(type !== "__gap" && type !== "__error", JSON.stringify(payload));
    if (type === (request.replay === 0 ? "__subscribed" : "__live")) return { stored, position: payload.position };
    if (!type.startsWith("__")) stored.push(payload);
  }
}

testHub("a hub's consumer has the first segments that its clients want", async (scene, isOld) => {
  const { hub, publisher, connect, waitForSubjects } = scene;
  await waitForSubjects("ollie.:.unused");
  const client = await connect();
  await client.subscribe("a.x", "a.*.y");
  await waitForSubjects("ollie.a.>");
  {
    await using stream = await EventStream.open(`${hub.url}/sub/b.x`);
    await waitForSubjects(...isOld ? ["ollie.>"] : ["ollie.a.>", "ollie.b.>"]);
    await publisher.publish("b.x", "1");
    assert.equal(JSON.parse((await stream.event()).data).type, "b.x");
  }
  client[Symbol.dispose]();
  await waitForSubjects("ollie.:.unused");
});

testHub("a hub reads all events when its clients want too many first segments", async (scene) => {
  const client = await scene.connect();
  await client.say({ type: "__subscribe", payload: { topic: Array.from({ length: 200 }, (_, i) => `t${i}.x`) } });
  await client.settled();
  await scene.waitForSubjects("ollie.>");
  await scene.publisher.publish("t199.x", "1");
  assert.equal((await client.hear()).type, "t199.x");
});

testHub("a later subscriber gets only later events, also when it resumes", async ({ publisher, connect }) => {
  for (const topic of ["a.x", "b.x"]) {
    const client = await connect();
    await publisher.publish(topic, "1");
    const { stored, position } = await subscribe(client, { topic, replay: 0 });
    await publisher.publish(topic, "2");
    assert.deepEqual([stored, (await client.hear()).payload], [[], 2]);
    assert.deepEqual((await subscribe(await connect(), { topic, after: position })).stored, [2]);
  }
});

testHub("a replay gets the events that the hub has passed, and its position is after them", async (scene) => {
  const { publisher, connect } = scene;
  const client = await connect();
  await client.subscribe("a.x");
  await publisher.publish("a.x", "0");
  await client.hear();
  const { position: after } = await subscribe(await connect(), { topic: "a.x", replay: 0 });
  await publisher.publish("b.x", "1");
  const { stored, position } = await subscribe(await connect(), { topic: "b.x", after });
  assert.deepEqual(stored, [1]);
  assert.deepEqual((await subscribe(await connect(), { topic: "b.x", after: position })).stored, []);
});

testHub("replays of new segments join a busy hub without a loss or a repeat", async ({ publisher, connect }) => {
  const topics = Array.from({ length: 12 }, (_, i) => `t${i}.x`);
  const readers = [];
  let rounds = 0;
  const publishRound = async () => {
    await Promise.all(topics.map((topic) => publisher.publish(topic, `${rounds}`)));
    rounds++;
  };
  for (const topic of topics) {
    const client = await connect();
    let isLive = false;
    const joining = subscribe(client, { topic, replay: "all" }).finally(() => isLive = true);
    while (!isLive) await publishRound();
    readers.push({ client, ...await joining });
  }
  await publishRound();
  for (const { client, stored } of readers) {
    const live = (await client.take(rounds - stored.length)).map(({ payload }) => payload);
    assert.deepEqual([...stored, ...live], Array.from({ length: rounds }, (_, i) => i));
  }
});

testHub("removed events of other segments are no gap when the filters change", async (scene) => {
  const { server, publisher, connect } = scene;
  await server.administer(({ streams }) => streams.update("EVENTS", { max_msgs: 5 }));
  const client = await connect();
  await client.subscribe("a.x");
  await Promise.all(Array.from({ length: 50 }, () => publisher.publish("b.x", "0")));
  await client.subscribe("b.x");
  await publisher.publish("a.x", "1");
  await publisher.publish("b.x", "2");
  assert.deepEqual((await client.take(2)).map(({ payload }) => payload), [1, 2]);
});

testHub("a client that subscribes while the server is away misses nothing", async ({ server, publisher, connect }) => {
  const client = await connect();
  await server.kill();
  await client.subscribe("a.x");
  await server.restart();
  await publisher.publish("a.x", "1");
  assert.equal((await client.hear()).payload, 1);
});

testHub("filters with halves of surrogate pairs do not disconnect other clients", async ({ publisher, connect }) => {
  const client = await connect();
  await client.subscribe("a.x");
  await (await connect()).subscribe("\ud800.x", "\ud801.x");
  await publisher.publish("a.x", "1");
  assert.equal((await client.hear()).payload, 1);
});
