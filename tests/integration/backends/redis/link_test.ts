/** Links between streams of Redis. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { link } from "../../../../mod.ts";
import { takeTexts } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";

Deno.test("each event is on each bus once if every bus is linked with all others", async () => {
  await using server = await TestRedis.start();
  await using opened = new AsyncDisposableStack();
  const buses = ["a", "b", "c", "d"].map((key) => opened.use(new RedisBus(server.url(key))));
  const subscriptions = buses.map((bus) => opened.use(bus.subscribe(">")));
  await Promise.all(subscriptions.map(({ ready }) => ready));
  for (const from of buses) {
    for (const to of buses) if (from !== to) opened.use(await link(from, to));
  }
  for (const [at, bus] of buses.entries()) {
    await bus.publish("n", `${at}`);
    // Events with the same payload are not copies of each other.
    await bus.publish("n", `${at}`);
  }
  for (const subscription of subscriptions) {
    assert.deepEqual((await takeTexts(subscription, 8)).sort(), ["0", "0", "1", "1", "2", "2", "3", "3"]);
  }
  // The links have copied all events before this one.
  await buses[0].publish("n", "last");
  for (const subscription of subscriptions) assert.deepEqual(await takeTexts(subscription, 1), ["last"]);
});
