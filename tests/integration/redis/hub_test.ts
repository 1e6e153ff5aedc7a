/** Two hubs on one Redis stream. */
import assert from "node:assert/strict";
import { HubBus } from "../../../lib/hub/mod.ts";
import { take } from "../../support/reading.ts";
import { within } from "../../support/deadline.ts";
import { startHub } from "../../hub/running_hub.ts";
import { TestRedis } from "./redis_server.ts";

Deno.test("a client of one hub receives each event of another one while Redis is killed 20 times", async () => {
  await using server = await TestRedis.start();
  await using one = await startHub(server.url());
  await using other = await startHub(server.url());
  await using publisher = new HubBus(one.url);
  await using subscriber = new HubBus(other.url);
  assert.equal(await publisher.identity(), await subscriber.identity());
  const gaps: string[] = [];
  await using events = subscriber.subscribe("n", { onGap: ({ message }) => gaps.push(message) });
  await events.ready;
  const published: Promise<unknown>[] = [];
  for (let kills = 0; kills < 20; kills++) {
    for (let i = 0; i < 20; i++) published.push(publisher.publish("n", `${published.length}`));
    await Promise.race(published.slice(-20));
    await server.kill();
    published.push(publisher.publish("n", `${published.length}`));
    await server.restart();
  }
  await within(Promise.all(published), "the acknowledgements");
  const received = await within(take(events, published.length), "the events");
  assert.deepEqual(received.map((event) => event.text()), [...published.keys()].map(String));
  assert.deepEqual(gaps, []);
});
