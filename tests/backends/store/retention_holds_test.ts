/** The events that stay beyond a limit: the state of a topic, unread events, and those of jobs. */
import assert from "node:assert/strict";
import { openRawBus, SqliteBus } from "../../../lib/backends/mod.ts";
import type { RawPublishOptions } from "../../../lib/core/bus/bus.ts";
import type { PruneOptions } from "../../../mod.ts";
import { until } from "../../support/deadline.ts";
import { awaitReady, storedTexts, take } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { runSql } from "../sqlite/database.ts";
import { testOnLocalStores } from "./local_store.ts";

const RETAIN = { headers: { retain: "true" } };
const EXPIRED = { ttlMs: 0 };
const OLD = { time: "2020-01-01T00:00:00Z" };
const FUTURE = { time: "2999-01-01T00:00:00Z" };

interface Case {
  /** The events in their order. The first letter of each text is its topic. */
  readonly events: Readonly<Record<string, RawPublishOptions>>;
  readonly options: PruneOptions;
  readonly removed: number;
  /** The texts that a subscriber then receives, which exclude those of expired events. */
  readonly kept: string;
}

const CASES: Readonly<Record<string, Case>> = {
  "all events in a dry run": {
    events: { b1: EXPIRED, a1: {} },
    options: { keep: 0, dryRun: true },
    removed: 2,
    kept: "a1",
  },
  "a retained event under keep 0 without a filter": {
    events: { a1: RETAIN, b1: {} },
    options: { keep: 0 },
    removed: 1,
    kept: "a1",
  },
  "a retained event under a filter with keep 1": {
    events: { a1: RETAIN, a2: {}, a3: {} },
    options: { filter: "a", keep: 1 },
    removed: 1,
    kept: "a1 a3",
  },
  "the latest event of each topic with keepLatest": {
    events: { a1: {}, a2: {}, b1: {}, c1: FUTURE },
    options: { filter: "*", keep: 0, keepLatest: true },
    removed: 1,
    kept: "a2 b1 c1",
  },
  "a new event with an old date under a limit of age": {
    events: { a1: OLD },
    options: { olderThanMs: 3_600_000 },
    removed: 0,
    kept: "a1",
  },
  "the events of an earlier rule": {
    events: { a1: {}, b1: {} },
    options: { rules: [{ filter: "a" }], maxBytes: 0 },
    removed: 1,
    kept: "a1",
  },
  "an expired retained event that hides an earlier retained one": {
    events: { a1: RETAIN, a2: { ...RETAIN, ...EXPIRED }, a3: {} },
    options: {},
    removed: 0,
    kept: "a1 a3",
  },
  "an expired event beyond a limit that hides a retained one": {
    events: { a1: RETAIN, a2: EXPIRED, b1: {} },
    options: { keep: 0 },
    removed: 1,
    kept: "a1",
  },
};

for (const [name, { events, options, removed, kept }] of Object.entries(CASES)) {
  testOnLocalStores(`prune keeps ${name}`, async (bus, prune) => {
    for (const [text, options] of Object.entries(events)) await bus.publish(text[0], text, options);
    assert.deepEqual([(await prune(options)).events, (await storedTexts(bus)).join(" ")], [removed, kept]);
  });
}

for (const scheme of ["sqlite", "dir"]) {
  Deno.test(`${scheme}: retention keeps the events that a server has yet to read`, async () => {
    using directory = temporaryDirectory();
    const address = `${scheme}:${directory.path}/bus`;
    await using bus = await openRawBus(address, { sync: false });
    await using live = await awaitReady(bus.subscribe(">", { resumable: true }));
    const positions: (string | undefined)[] = [];
    // The unread event of `b` is older than the one that the server has read, which must stay its latest.
    for (const [text, options] of [["a1", {}], ["b1", {}], ["b2", OLD], ["c1", {}]] as const) {
      await bus.publish(text[0], text, options);
      await take(live, 1);
      positions.push(live.position);
    }
    await using served = await openRawBus(address, { sync: false, retention: { keep: 0 }, log() {} });
    let slowest = positions[1];
    using _first = served.upkeep?.addServer(() => positions.at(-1));
    using _slow = served.upkeep?.addServer(() => slowest);
    using _fast = served.upkeep?.addServer(() => positions.at(-1));
    await until("the first run", async () => !(await storedTexts(bus)).includes("a1"));
    assert.deepEqual(await storedTexts(bus), ["b1", "b2", "c1"]);
    // No new event starts these runs.
    for (const [read, left] of [[2, "c1"], [3, ""]] as const) {
      slowest = positions[read];
      await until("a later run", async () => (await storedTexts(bus)).join() === left);
    }
  });

  Deno.test(`${scheme}: each run of retention keeps the events of unfinished jobs`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(`${scheme}:${directory.path}/bus`, {
      sync: false,
      retention: { keep: 0 },
      log() {},
    });
    await using _worker = await awaitReady(bus.work("g", "job"));
    await bus.publish("job", "job");
    // The first run is a thorough one, and the next is quick.
    for (const text of ["first", "second"]) {
      await bus.publish("other", text);
      await until("a run", async () => !(await storedTexts(bus)).includes(text));
    }
    assert.deepEqual(await storedTexts(bus), ["job"]);
  });
}

Deno.test("prune keeps the events within a limit when another process removes older ones as it counts", async () => {
  for (let step = 1; step <= 4; step++) {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    await using bus = new SqliteBus(path, { sync: false });
    for (const text of "1234") await bus.publish("a", text);
    await bus.prune({
      filter: "a",
      keep: 2,
      onProgress({ phase, done }) {
        if (phase !== "looking" || done !== step) return;
        // Prune would not wait for another prune.
        runSql(path, "DELETE FROM log WHERE seq <= 2").close();
      },
    });
    assert.deepEqual(await storedTexts(bus), ["3", "4"], `step ${step}`);
  }
});
