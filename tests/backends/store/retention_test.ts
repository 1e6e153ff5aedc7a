/** The loop that keeps any store within its limits. */
import assert from "node:assert/strict";
import { RetentionLoop } from "../../../lib/backends/store/retention/retention.ts";
import { NOTHING_PRUNED } from "../../../lib/core/bus/upkeep.ts";
import { until } from "../../support/deadline.ts";

Deno.test("retention is behind, and logs that once, after events take a store above 3 times its limit", async () => {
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
        removed: { ...NOTHING_PRUNED, events: total - 1000 },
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

Deno.test("retention runs as often as its shortest limit of age needs when no events arrive", async () => {
  let runs = 0;
  const startedAt = performance.now();
  const retention = new RetentionLoop({
    name: "bus",
    exists: () => true,
    readVersion: () => 1,
    prune() {
      runs++;
      return Promise.resolve({ removed: NOTHING_PRUNED, rules: [], scanMs: 0, hasUnread: false, fullQuotas: [] });
    },
    close() {},
  }, { policy: { rules: [{ filter: "a" }, { filter: "b", olderThanMs: 1000 }], olderThanMs: 1e9 }, log: assert.fail });
  await until("a second run", () => runs >= 2).finally(() => retention.close());
  assert(performance.now() - startedAt < 50_000, "before the check for expired events, which runs each minute");
});
