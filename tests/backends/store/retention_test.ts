/** The loop that keeps any store within its limits. */
import assert from "node:assert/strict";
import { RetentionLoop } from "../../../lib/backends/store/retention/retention.ts";
import { until } from "../../support/deadline.ts";

Deno.test("retention is behind, and logs that once, after events take a store above 3 times its limit", async () => {
  const removed = { bytes: 0, orphans: 0, ahead: 0, unfinished: 0, blockingGroups: [], retained: 0, latest: 0 };
  // The first run finds an old backlog.
  const totals = [9000, 2900, 3100, 9000, 1500];
  const [states, log]: [boolean[], string[]] = [[], []];
  const retention: RetentionLoop = new RetentionLoop({
    name: "bus",
    exists: () => true,
    readVersion: () => undefined,
    async prune([rule]) {
      const total = await Promise.resolve(totals.shift() ?? 1000);
      states.push(retention.isBehind);
      return {
        removed: { ...removed, events: total - 1000 },
        rules: [{ rule, total, remaining: 1000 }],
        scanMs: 0,
        hasUnread: false,
        fullQuotas: [],
      };
    },
    close() {},
  }, { policy: { keep: 1000 }, log: (message) => log.push(message) });
  await until("six runs", () => states.length >= 6).finally(() => retention.close());
  assert.deepEqual(states.slice(1, 6), [false, false, true, true, true]);
  assert.deepEqual(log.map((line) => line.split(",")[0]), ["bus: retention is behind"]);
});
