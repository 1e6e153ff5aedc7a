/** Redis counts the lasting keys of restricted users. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import "../../../../lib/backends/redis/mod.ts";
import { checkKeyQuota } from "../../../servers/auth/key_quota.ts";
import { until } from "../../../support/deadline.ts";
import { TestRedis } from "./redis_server.ts";

Deno.test("Redis limits the lasting keys of each restricted user, also after a restart", async () => {
  await using redis = await TestRedis.start();
  await checkKeyQuota(() => openRawBus(redis.url("app")));
});

Deno.test("Redis counts a key until it has expired", async () => {
  await using redis = await TestRedis.start();
  await using bus = await openRawBus(redis.url("app"));
  const keyQuota = { user: "ann", limit: 2 };
  const publish = (key: string, keyForMs: number) => bus.publish("file", "", { key, keyForMs, keyQuota });
  await publish("a", 3_600_000);
  await publish("b", 1);
  await until("room for a key", () => publish("c", 3_600_000).then(() => true, () => false));
  await assert.rejects(publish("d", 3_600_000), { code: "overloaded" });
});
