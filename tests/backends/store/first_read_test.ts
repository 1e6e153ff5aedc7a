/** Retention runs between the start of a subscription and its first event. */
import assert from "node:assert/strict";
import type { RawBus } from "../../../lib/backends/mod.ts";
import { ACCESSES, connectThrough } from "../../../lib/conformance/backend.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { takeTexts } from "../../support/reading.ts";
import { testWithManyEvents as test } from "./local_store.ts";

/** Publishes events that are too large for a subscription to load ahead. */
async function publish(bus: RawBus, ...words: string[]): Promise<void> {
  await Promise.all(words.map((word) => bus.publish("color", word.padEnd(2000))));
}

/** Holds the reads of a subscription from the start until an action has run. A server would read at once. */
function runBeforeFirstRead(bus: RawBus, action: () => Promise<unknown>): void {
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (filters, options) => {
    const events = subscribe(filters, options);
    if (options?.from !== "start") return events;
    bus.subscribe = subscribe;
    const next = events.next.bind(events);
    const done = events.ready.then(action);
    return Object.assign(events, { next: () => done.then(next) });
  };
}

for (const [name, access] of Object.entries(ACCESSES)) {
  for (
    const [outcome, later, expectedGaps] of [
      ["no gap for older events", [], 0],
      ["a gap for an event from after its start", ["lost", "kept"], 1],
    ] as const
  ) {
    test(`a new cursor gets ${outcome} (${name})`, async (store, prune) => {
      // After a single page, the subscription would find the later events in memory.
      await publish(store, ...Array(260).fill("old"), "kept");
      await using stack = new AsyncDisposableStack();
      const bus = await connectThrough(access, store, stack);
      runBeforeFirstRead(store, () => publish(store, ...later).then(() => prune({ keep: 1 })));
      let gaps = 0;
      const cursor = { load: () => undefined, save() {} };
      await using events = bus.subscribe("color", { from: "start", cursor, onGap: () => gaps++ });
      const [first] = await takeTexts(events, 1);
      assert.deepEqual([first?.trim(), gaps], ["kept", expectedGaps]);
    });
  }
}

test("a replay over Server-Sent Events has no gap before its first event", async (bus, prune) => {
  await publish(bus, "removed", "kept");
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  runBeforeFirstRead(bus, () => prune({ keep: 1 }));
  const text = await (await fetch(`${hub.url}/sub/color?replay=all&limit=1`)).text();
  assert.match(text, /^data: .*kept/m);
  assert.doesNotMatch(text, /removed|__gap|event: gap/);
});
