/**
 * Compares the local stores with the model of a bus, on steps that concern the log: late events, removals, many topics,
 * each kind of read, and counts. `model_test.ts` loads this module with small sizes, so that a run fills many chunks.
 */
import assert from "node:assert/strict";
import { measureStoredEvent } from "../../../lib/backends/store/event_table.ts";
import { direct, type Store } from "../../../lib/conformance/backend.ts";
import type { Draft } from "../../../lib/conformance/model/bus_model.ts";
import { runSteps } from "../../../lib/conformance/model/driver.ts";
import * as fc from "../../../lib/conformance/model/fast_check.ts";
import { chooseRuns } from "../../../lib/conformance/model/property.ts";
import { generatePlan, pickRarely, type Step, weighStep } from "../../../lib/conformance/model/steps.ts";
import { chooseCases } from "../../support/slow_cases.ts";
import { defineLocalStores } from "../../conformance/local_stores.ts";

/** Number of runs on each store. One on a directory takes three times as long. */
const RUNS: Record<string, number> = chooseCases({
  quick: { "a directory": 1, "a SQLite bus": 2 },
  slow: { "a directory": 2, "a SQLite bus": 6 },
});

const BUSY_TOPICS = ["a.x", "a.y", "order:1"];
const RARE_TOPICS = ["a", "b", "b.c", "é/%"].flatMap((type) => ["p", "q", "r", "s/"].map((name) => `${type}.${name}`));
const TOPICS = [...BUSY_TOPICS, ...RARE_TOPICS];

/** Number of the times of copies. They are three hours apart, and each eighth is at the end of a day. */
const TIMES = 80;

function formatTime(number: number): string {
  return new Date(Date.UTC(2020, 0, 1, 3 * number) - 500).toISOString().replace("Z", "000000Z");
}

const topic = fc.oneof(fc.constantFrom(...BUSY_TOPICS), fc.constantFrom(...RARE_TOPICS));

const filters = fc.oneof(
  fc.array(topic, { minLength: 1, maxLength: 3 }),
  fc.array(fc.constantFrom("a.y", "b.q", "a.*", "b.*", "b.>", "b.c.*", "é/%.*", "*.p", "*.x", "*.s/", "*.*.q"), {
    minLength: 1,
    maxLength: 4,
  }),
  fc.constantFrom([">"], ["*.>"], TOPICS),
);

const draft = fc.record<Draft>({
  topic,
  payload: fc.constantFrom("1", "22", ""),
  headers: pickRarely(3, { retain: "true" }),
  ttlMs: pickRarely(10, 0),
});
const copy = fc.tuple(draft, fc.nat(TIMES)).map(([draft, number]) => ({ ...draft, time: formatTime(number) }));
const drafts = fc.array(draft, { minLength: 2, maxLength: 12 });
const plan = generatePlan(filters, 200, 12);

/** Copies whose times rise, except that some lag. So the late events are dated between the others. */
const history = fc.array(fc.tuple(draft, pickRarely(3, 2, 3, 7, 20)), { minLength: TIMES / 2, maxLength: TIMES })
  .map((copies) => copies.map(([draft, lag = 0], at): Step => ["publish", { ...draft, time: formatTime(at - lag) }]));

const step: fc.Arbitrary<Step> = fc.oneof(
  weighStep(8, "publish", copy),
  weighStep(3, "burst", drafts),
  weighStep(24, "read", plan),
  weighStep(1, "follow", plan),
  weighStep(
    6,
    "resume",
    fc.record({ name: fc.constantFrom(..."abcd"), plan, acks: fc.array(fc.boolean()), toEnd: fc.boolean() }),
  ),
  weighStep(4, "count", filters),
  weighStep(2, "prune", fc.record({ keep: fc.integer({ min: 20, max: 70 }), keepLatest: fc.boolean() })),
  weighStep(
    1,
    "overtake",
    fc.record({
      backlog: fc.constant(0),
      before: drafts,
      during: drafts,
      keep: fc.nat(40),
      isLive: fc.boolean(),
      resumable: fc.boolean(),
    }),
  ),
  weighStep(1, "restart", fc.constant(null)),
);

/** Reads each topic alone, by arrival and by date. Such a search skips the most chunks. */
const readEachTopic = TOPICS.flatMap((topic) =>
  [true, false].map((resumable): Step => [
    "read",
    { filters: [topic], from: "start", anchor: 0, last: 1, end: undefined, resumable },
  ])
);

const steps = fc.noBias(fc.tuple(history, fc.array(step, { minLength: 100, maxLength: 100 })))
  .map(([history, steps]): Step[] => [...history, ...readEachTopic, ...steps, ...readEachTopic, ["count", [">"]]]);

/** Compares the sizes by which a store prunes with those of its events. */
async function compareSizes(store: Store): Promise<void> {
  await using bus = store.open();
  const sumSizes = async (filter: string) => {
    const events = await Array.fromAsync(bus.subscribe(filter, { from: "start", until: "now", includeExpired: true }));
    return events.reduce((sum, event) => sum + measureStoredEvent(event), 0);
  };
  assert.equal(await sumSizes(">"), (await bus.measureStorage?.())?.bytes);
  const maxBytes = Math.floor(await sumSizes("a.*") / 2);
  await bus.prune?.({ filter: "a.*", maxBytes });
  assert(await sumSizes("a.*") <= maxBytes, "prune counts the whole size of each topic");
}

/** Compares each local store with the model, as a step of a test. */
export async function compareWithModel(t: Deno.TestContext): Promise<void> {
  for (const [seed, store] of defineLocalStores({ sync: false }).entries()) {
    await t.step(store.name, async () => {
      await using stack = new AsyncDisposableStack();
      const createStore = await store.start(stack);
      const subject = { access: direct, hasRetained: true, reusesIds: store.name === "a directory" };
      const property = fc.asyncProperty(steps, async (steps) => {
        const source = createStore();
        await runSteps({ ...subject, source }, steps);
        await compareSizes(source);
      });
      await fc.assert(property, chooseRuns(RUNS[store.name], seed));
    });
  }
}
