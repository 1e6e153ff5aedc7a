/** Hubs on a NATS server without a stream. Each reads only the events that its connections want, and none is missed. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { testSelectiveHubs } from "../../servers/hub/selective_hubs.ts";
import { NatsServer } from "./nats_server.ts";

testSelectiveHubs({
  start: () => NatsServer.start(),
  open: (server) => new NatsBus(server.url()),
  sentBytes: async (server) => (await server.clients()).reduce((sum, { out_bytes }) => sum + out_bytes, 0),
  subscriptions: async (server) => (await server.clients()).reduce((sum, { subscriptions }) => sum + subscriptions, 0),
});

Deno.test("in a cluster, a subscription is answered when the other servers know it, too", async () => {
  await using stack = new AsyncDisposableStack();
  const servers = await NatsServer.startCluster();
  for (const server of servers) stack.use(server);
  const bus = stack.use(new NatsBus(`nats://${servers.map(({ port }) => `127.0.0.1:${port}`).join(",")}/ollie`));
  const hub = stack.use(await serveHub(bus, { port: 0, dashboard: false }));
  const client = stack.use(await RawWebSocket.connect(Number(new URL(hub.url).port)));
  const publishers = servers.map((server) => stack.use(new NatsBus(server.url())));
  // The servers may have yet to connect to each other.
  await client.subscribe("first");
  for (const [number, publisher] of publishers.entries()) {
    const repeating = setInterval(() => publisher.publish("first", `${number}`), 10);
    let payload: unknown;
    do payload = (await client.hear()).payload; while (payload !== number);
    clearInterval(repeating);
    await client.settled();
  }
  for (let round = 0; round < 300; round++) {
    await client.say({ type: "__subscribe", payload: { topic: `new.${round}` } });
    await client.settled();
    await publishers[round % 2].publish(`new.${round}`, "x");
    // Events of the topic `first` may still arrive. Skip them.
    let type: string;
    do type = (await client.hear()).type; while (type !== `new.${round}`);
  }
});

/** Starts a server with a configuration, and a hub on it. */
async function startHub(stack: AsyncDisposableStack, config: string, login = "") {
  const server = stack.use(await NatsServer.start({ config }));
  const bus = stack.use(new NatsBus(server.url().replace("//", `//${login}`)));
  const hub = stack.use(await serveHub(bus, { port: 0, dashboard: false, log() {} }));
  const connect = async () => stack.use(await RawWebSocket.connect(Number(new URL(hub.url).port)));
  return { bus, connect };
}

Deno.test("a filter that NATS refuses is refused to its client, and other clients notice nothing", async () => {
  await using stack = new AsyncDisposableStack();
  const permissions = `permissions: { publish: ">", subscribe: { allow: ">", deny: "ollie.secret.>" } }`;
  const config = `authorization { users = [{ user: me, password: x, ${permissions} }] }`;
  const { bus, connect } = await startHub(stack, config, "me:x@");
  const [client, other] = [await connect(), await connect()];
  await other.subscribe("color");
  for (let round = 0; round < 2; round++) {
    await client.say({ type: "__subscribe", payload: { topic: ["color", "secret.a"], replay: 0 }, ref: 7 });
    const [{ type, payload }, ...more] = await client.settled();
    assert.deepEqual([type, payload.ref, payload.refused, more], ["__error", 7, true, []]);
    assert.match(payload.reason, /does not send events: .*ollie\.secret\.a/);
  }
  await bus.publish("color", "red");
  assert.equal((await other.hear()).payload, "red");
  assert.deepEqual(await client.settled(), [], "the client has none of the filters");
});

Deno.test("a hub reads all events when NATS allows it no more subscriptions", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, connect } = await startHub(stack, "max_subscriptions: 5");
  const client = await connect();
  const topics = Array.from({ length: 10 }, (_, i) => `topic.${i}`);
  await client.say({ type: "__subscribe", payload: { topic: topics } });
  assert.equal((await client.hear()).type, "__gap");
  await client.subscribe("late", "*.0");
  for (const topic of [...topics, "late"]) await bus.publish(topic, "x");
  assert.deepEqual((await client.take(11)).map(({ type }) => type), [...topics, "late"]);
  assert.deepEqual(await client.settled(), []);
});

Deno.test("a hub does not start if NATS does not let it read every event", async () => {
  const permissions = `permissions: { publish: ">", subscribe: ["ollie.a.>", "_INBOX.>"] }`;
  await using server = await NatsServer.start({
    config: `authorization { users = [{ user: me, password: x, ${permissions} }] }`,
  });
  await using bus = new NatsBus(server.url().replace("//", "//me:x@"));
  await assert.rejects(serveHub(bus, { port: 0, dashboard: false }), /does not send events: .*ollie\.>/i);
  // Other subscriptions need only the rights for their own events.
  await using events = bus.subscribe("a.*");
  await events.ready;
  await bus.publish("a.b", "x");
  assert.equal((await events.next()).value?.text(), "x");
  await assert.rejects(bus.subscribe("b").ready, /does not send events/);
});
