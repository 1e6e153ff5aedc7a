/** The latest events of a Redis stream, whose hash of topics takes several commands to read. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { RedisServer } from "../../../../lib/backends/redis/redis_server.ts";
import { replyToText } from "../../../../lib/backends/redis/reply.ts";
import { REJECT_ON_LOSS } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { TestRedis } from "./redis_server.ts";

/** Whether a reply is a part of a scan, and not its last. */
function isPartOfScan(reply: unknown): boolean {
  return Array.isArray(reply) && Array.isArray(reply[1]) && /^[1-9]\d*$/.test(replyToText(reply[0]));
}

Deno.test("the position after the latest events passes no event that came during the scan of the topics", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const topics = Array.from({ length: 1500 }, (_, number) => `lamp.${number}`);
  const publishAll = (payload: string) => bus.publishBatch(topics.map((topic) => ({ topic, payload })));
  await publishAll("old");
  const { runWithRetry } = RedisServer.prototype;
  let change: Promise<unknown> | undefined;
  using _ = replaceMethod(RedisServer.prototype, "runWithRetry", async function (this: RedisServer, ...args) {
    const reply = await runWithRetry.bind(this)(...args);
    if (isPartOfScan(reply)) await (change ??= publishAll("new"));
    return reply;
  });

  const options = { ...REJECT_ON_LOSS, until: "now", resumable: true } as const;
  const latest = bus.subscribe("lamp.*", { ...options, from: "latest" });
  const events = await Array.fromAsync(latest);
  events.push(
    ...await Array.fromAsync(bus.subscribe("lamp.*", { ...options, from: { after: latest.position ?? "" } })),
  );
  assert.equal(new Set(events.filter((event) => event.text() === "new").map(({ topic }) => topic)).size, topics.length);
});
