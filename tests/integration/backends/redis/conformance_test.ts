/** The conformance suite on Redis. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { ACCESSES, connectThrough, defineStoringBackend } from "../../../../lib/conformance/backend.ts";
import { testEvents } from "../../../../lib/conformance/events.ts";
import { testGaps } from "../../../../lib/conformance/gaps.ts";
import { testLatest } from "../../../../lib/conformance/latest.ts";
import { testModel } from "../../../../lib/conformance/model/property.ts";
import { testPeriods } from "../../../../lib/conformance/periods.ts";
import { testRetained, testRetainedAfterRemoval } from "../../../../lib/conformance/retained.ts";
import { TestRedis } from "./redis_server.ts";
import { storedTexts } from "../../../support/reading.ts";
import { wrapInHub } from "../../../support/served_backends.ts";

const redis = defineStoringBackend("a Redis stream", async (stack) => {
  const server = stack.use(await TestRedis.start());
  let buses = 0;
  return () => {
    const key = `bus${++buses}`;
    return {
      open: () => new RedisBus(server.url(key)),
      remove: (ids, count) => server.run("XDEL", key, ...ids.slice(0, count)),
    };
  };
});

testEvents(redis);
testPeriods(redis);
testPeriods(wrapInHub(redis));
testGaps(redis);
testLatest(redis);
testModel(redis);
testRetained(redis);
testRetainedAfterRemoval(redis, { hasDelayedEvents: false });

for (const [name, access] of Object.entries(ACCESSES)) {
  if (access === undefined) continue;
  Deno.test(`Redis has no schedules, but takes a producer's overdue event (${name})`, async () => {
    await using stack = new AsyncDisposableStack();
    const server = stack.use(await TestRedis.start());
    const bus = await connectThrough(access, stack.use(new RedisBus(server.url("bus"))), stack);
    await bus.ping();
    await bus.publish("n", "overdue", { due: "2020-01-01T00:00:00Z", producer: { id: "p", sequence: 0, oldest: 0 } });
    assert.deepEqual(await storedTexts(bus), ["overdue"]);
  });
}
