/** Thousands of subscriptions to a bus on a server. The servers of this test are real. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import type { RawBus } from "../../../../lib/backends/mod.ts";
import { within } from "../../../support/deadline.ts";
import { decodePayloads, take } from "../../../support/reading.ts";
import { NatsServer } from "../../backends/nats/nats_server.ts";
import { TestRedis } from "../../backends/redis/redis_server.ts";

const COUNT = 5000;

/**
 * Checks that few subscriptions return an event in the turn in which it comes, and that each returns all events in
 * order.
 */
async function checkTurns(bus: RawBus): Promise<void> {
  const subscriptions = Array.from({ length: COUNT }, () => bus.subscribe("n"));
  await Promise.all(subscriptions.map(({ ready }) => ready));
  let returned = 0;
  const first = Promise.withResolvers<void>();
  const received = Promise.all(subscriptions.map(async (subscription) => {
    const [event] = await take(subscription, 1);
    returned++;
    first.resolve();
    return [event, ...await take(subscription, 2)];
  }));
  const published = bus.publish("n", "0");
  await within(first.promise, "the first event");
  // The event loop begins its next turn only when no promise is left to handle.
  for (let i = 0; i < 1000; i++) await undefined;
  assert(returned < COUNT / 5, `${returned} subscriptions returned the event in one turn`);
  await published;
  for (const text of ["1", "2"]) await bus.publish("n", text);
  for (const events of await within(received, "the events")) assert.equal(decodePayloads(events).join(), "0,1,2");
}

for (const key of ["ollie", ""]) {
  const kind = key === "" ? "channels" : "a stream";
  Deno.test(`thousands of subscriptions to ${kind} of Redis share several turns`, async () => {
    await using server = await TestRedis.start();
    await using bus = new RedisBus(server.url(key));
    await checkTurns(bus);
  });
}

Deno.test("thousands of subscriptions to NATS share several turns", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url());
  await checkTurns(bus);
});
