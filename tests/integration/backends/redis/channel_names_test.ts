/** The channel of an event is its `type:id` as GraphQL Yoga writes it, whatever the id is. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createRedisEventTarget } from "@graphql-yoga/redis-event-target";
import { Redis } from "ioredis";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { typeAndIdToTopic } from "../../../../lib/core/event/topic.ts";
import { isPortableJson } from "../../../../lib/platform/encoding/json.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { IDS } from "../../../servers/hub/application_ids.ts";
import { EDGE_VALUES, jsonValue } from "../../../servers/hub/json_payloads.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { until, within } from "../../../support/deadline.ts";
import { REJECT_ON_LOSS, take } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";
import * as fc from "fast-check";

/** Starts Redis with Yoga's event target, and a hub on its channels with one client. */
async function start() {
  const stack = new AsyncDisposableStack();
  const server = stack.use(await TestRedis.start());
  const connect = () => stack.adopt(new Redis(server.port), (client) => client.disconnect());
  const [publishClient, subscribeClient] = [connect(), connect()];
  await subscribeClient.ping();
  const yoga = createRedisEventTarget({ publishClient, subscribeClient });
  const bus = stack.use(new RedisBus(server.url("")));
  const { url } = stack.adopt(await serveHub(bus, { port: 0 }), (hub) => hub.close());
  const client = stack.use(await RawWebSocket.connect(Number(new URL(url).port)));
  return {
    server,
    publishClient,
    subscribeClient,
    yoga,
    bus,
    client,
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

Deno.test("a client of a hub receives the events of Yoga that have its id, and no others", async () => {
  await using parts = await start();
  const { yoga, client } = parts;
  for (const [at, id] of IDS.entries()) {
    await client.say(...[`k${at}:${id}`, "end:"].map((topic) => ({ type: "__subscribe", id: "", payload: { topic } })));
    await client.settled();
    for (const type of [...IDS.map((other) => `k${at}:${other}`), "end"]) {
      yoga.dispatchEvent(new CustomEvent(type, { detail: 1 }));
    }
    assert.deepEqual(await client.take(2), [{ type: `k${at}`, id, payload: 1 }, { type: "end", id: "", payload: 1 }]);
  }
  assert.equal(await parts.server.run("PUBSUB", "NUMPAT"), "0");
});

Deno.test("Yoga receives the events of its id from channels and from a stream", async () => {
  await using parts = await start();
  await using stream = new RedisBus(parts.server.url(), { channels: true });
  await using stored = stream.subscribe(">");
  await stored.ready;
  const heard: string[] = [];
  for (const id of IDS) parts.yoga.addEventListener(`k:${id}`, ({ detail }) => heard.push(`${id} ${detail}`));
  await parts.subscribeClient.ping();
  for (const id of IDS) {
    for (const bus of [parts.bus, stream]) await bus.publish(typeAndIdToTopic({ type: "k", id }), "now");
  }
  await stream.publish("k:Living%20Room", "last");
  await until("the last event", () => heard.includes("Living Room last"));
  assert.deepEqual(heard, [...IDS.flatMap((id) => [`${id} now`, `${id} now`]), "Living Room last"]);
});

Deno.test("property: each JSON payload crosses unchanged between Yoga and a client of a hub", async () => {
  await using parts = await start();
  const { yoga, client } = parts;
  let heard = Promise.withResolvers<unknown>();
  yoga.addEventListener("out:1", ({ detail }) => heard.resolve(detail));
  await parts.subscribeClient.ping();
  await client.subscribe("in:1");
  await fc.assert(
    fc.asyncProperty(jsonValue, async (payload) => {
      heard = Promise.withResolvers();
      await client.say({ type: "out", id: "1", payload });
      assert.deepEqual(await within(heard.promise, "the event"), payload);
      yoga.dispatchEvent(new CustomEvent("in:1", { detail: payload }));
      const frame = await client.hear();
      const json = JSON.stringify(payload);
      if (isPortableJson(json)) assert.deepEqual(frame, { type: "in", id: "1", payload });
      else assert.equal(frame.payload_base64, new TextEncoder().encode(json).toBase64());
    }),
    { examples: EDGE_VALUES.map((value) => [value]), numRuns: 200, endOnFailure: true },
  );
});

Deno.test("a message whose channel has no topic is reported to the subscribers that want it", async () => {
  await using parts = await start();
  const { bus, client, publishClient } = parts;
  await using users = bus.subscribe("user:*", REJECT_ON_LOSS);
  await using others = bus.subscribe("other", REJECT_ON_LOSS);
  await Promise.all([users.ready, others.ready, client.subscribe("user:*")]);
  for (const channel of [`user:${"a.".repeat(5000)}`, Buffer.from("user:\xff", "latin1")]) {
    await publishClient.publish(channel, "1");
    await assert.rejects(users.next(), /^UnreadableEventError: cannot read a message of the channel "user:/);
    assert.equal((await client.hear()).type, "__error");
  }
  for (const channel of ["user:a.b", "other"]) await publishClient.publish(channel, "1");
  assert.equal((await take(users, 1))[0].topic, "user:a.b");
  assert.equal((await take(others, 1))[0].topic, "other");
});
