/** The conformance suite on Redis. */
import { RedisBus } from "../../../../lib/backends/redis/mod.ts";
import { defineStoringBackend } from "../../../../lib/conformance/backend.ts";
import { testEvents } from "../../../../lib/conformance/events.ts";
import { testGaps } from "../../../../lib/conformance/gaps.ts";
import { testModel } from "../../../../lib/conformance/model/property.ts";
import { testPeriods } from "../../../../lib/conformance/periods.ts";
import { testRetained, testRetainedAfterRemoval } from "../../../../lib/conformance/retained.ts";
import { TestRedis } from "./redis_server.ts";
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
testModel(redis);
testRetained(redis);
testRetainedAfterRemoval(redis, { hasDelayedEvents: false });
