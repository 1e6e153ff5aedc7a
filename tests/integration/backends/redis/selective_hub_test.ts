/** Hubs on the channels of a Redis server. Each reads only the events that its connections want, and none is missed. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { ChurnClient, ChurnPublisher } from "../../../servers/hub/churn.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { until } from "../../../support/deadline.ts";
import { testSelectiveHubs } from "../../servers/hub/selective_hubs.ts";
import { TestRedis } from "./redis_server.ts";

testSelectiveHubs({
  start: () => TestRedis.start(),
  open: (server) => new RedisBus(server.url("")),
  sentBytes: async (server) => {
    const [, bytes] = /total_net_output_bytes:(\d+)/.exec(await server.run("INFO", "stats")) ?? [];
    return Number(bytes);
  },
  subscriptions: async (server) => (await server.run("PUBSUB", "CHANNELS")).split("\n").filter(Boolean).length,
});

Deno.test("while connections to Redis are lost, clients that subscribe and reconnect at random get each event or a gap", async () => {
  await using stack = new AsyncDisposableStack();
  const server = stack.use(await TestRedis.start());
  const hub = stack.use(
    await serveHub(stack.use(new RedisBus(server.url(""))), { port: 0, dashboard: false, log() {} }),
  );
  const connect = async () => stack.use(await RawWebSocket.connect(Number(new URL(hub.url).port)));
  const events = new ChurnPublisher(stack.use(new RedisBus(server.url(""))), 8);
  const clients = Array.from({ length: 8 }, (_, i) => new ChurnClient(connect, events.topics, 200 + i));
  const running = Promise.all(clients.map((client) => client.run(50)));
  let isDone = false;
  const gaps = () => clients.reduce((sum, client) => sum + client.gaps, 0);
  const kill = async () => {
    await until("the first subscription", async () => await server.run("PUBSUB", "CHANNELS") !== "");
    for (let kills = 0; kills < 4 && !isDone; kills++) {
      const before = gaps();
      await server.run("CLIENT", "KILL", "TYPE", "pubsub");
      await until("a gap", () => isDone || gaps() > before);
    }
  };
  await Promise.all([running.then(() => isDone = true), events.run(running), kill()]);
  assert(gaps() > 0);
});

Deno.test("a filter that Redis refuses is refused to its client, and other clients notice nothing", async () => {
  await using stack = new AsyncDisposableStack();
  const server = stack.use(await TestRedis.start());
  await server.run("ACL", "SETUSER", "me", "on", ">x", "&color", "&a.*", "+@connection", "+@pubsub");
  const bus = stack.use(new RedisBus(server.url("", "me:x@")));
  const hub = stack.use(await serveHub(bus, { port: 0, dashboard: false, log() {} }));
  const connect = async () => stack.use(await RawWebSocket.connect(Number(new URL(hub.url).port)));
  const [client, other] = [await connect(), await connect()];
  await other.subscribe("color", "a.>");
  for (let round = 0; round < 2; round++) {
    await client.say({ type: "__subscribe", payload: { topic: ["color", "secret.*"], replay: 0 }, ref: 7 });
    const [{ type, payload }, ...more] = await client.settled();
    assert.deepEqual([type, payload.ref, payload.refused, more], ["__error", 7, true, []]);
    assert.match(payload.reason, /cannot subscribe to "secret\.\*" .* add the rights \+@pubsub and "&secret\.\*"$/);
  }
  await bus.publish("color", "red");
  assert.equal((await other.hear()).payload, "red");
  assert.deepEqual(await client.settled(), [], "the client has none of the filters");
  // The operator follows the advice.
  await server.run("ACL", "SETUSER", "me", "+@pubsub", "&secret.*");
  await client.subscribe("secret.*");
  await server.run("PUBLISH", "secret.a", "1");
  assert.equal((await client.hear()).type, "secret.a");
});
