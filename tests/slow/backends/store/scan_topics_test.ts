/** A scan of the topics has the counts of their summary, also across its pages. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import type { ListedTopic } from "../../../../lib/core/bus/catalog.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const TOPICS = 9000;

Deno.test("a scan counts each topic once, without pruned and expired events", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`, { sync: false });
  const publishRound = (payload: string, step: number, options = {}) =>
    Promise.all(Array.from({ length: TOPICS / step }, (_, at) => bus.publish(`t.${at * step}`, payload, options)));
  await publishRound("a", 1);
  await publishRound("bb", 2);
  await publishRound("late", 3, { time: "2020-01-01T00:00:00Z" });
  await bus.prune({ keep: 16_000 });
  await publishRound("expired", 5, { ttlMs: 1 });
  const publishedAt = Date.now();
  await until("the expiry", () => Date.now() > publishedAt + 10);
  for (const filters of [[">"], ["t.*", "t.8999"], ["t.2", "t.8998"], ["none"]]) {
    const scanned: ListedTopic[] = [];
    await bus.scanTopics?.(filters, (page) => scanned.push(...page));
    const expected = (await bus.summary?.(filters) ?? []).map(({ first: _, ...count }) => count);
    const sort = (topics: ListedTopic[]) => topics.sort((a, b) => a.topic < b.topic ? -1 : 1);
    assert.deepEqual(sort(scanned), sort(expected));
    if (filters[0] === ">") assert.equal(scanned.reduce((sum, { events }) => sum + events, 0), 16_000);
  }
});
