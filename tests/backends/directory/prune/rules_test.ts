/** Rules by topic: the events that they select, and the subscribers that get a gap error. */
import assert from "node:assert/strict";
import { DirectoryBus, openRawBus, type RawBus, type RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import { parseNameTime } from "../../../../lib/backends/store/event_name.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import type { PrunePolicy } from "../../../../mod.ts";
import { until } from "../../../support/deadline.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { cursorAtStart, listNames, make, nameAt, readStored } from "../bus_files.ts";

const TOPICS = ["alerts.a", "sensor.a", "log", "sensor.b", "alerts.a", "sensor.a", "log"];
const NAMES = TOPICS.map((topic, i) => nameAt(i, topic));
const SENSORS = { filter: "sensor.>", keep: 1 };

Deno.test("prune applies the first rule that matches an event", async () => {
  const table: [PrunePolicy, removed: number[]][] = [
    [SENSORS, [1, 3]],
    [{ filter: ["sensor.a", "log"], maxBytes: 600 }, [1, 2]],
    [{ filter: "sensor.*", keep: 0, keepLatest: true }, [1]],
    [{ filter: [], keep: 0 }, []],
    [{ rules: [SENSORS, { keep: 3 }] }, [0, 1, 3]],
    [{ rules: [SENSORS], keep: 3 }, [0, 1, 3]],
    [{ rules: [{ filter: "alerts.>" }, { olderThanMs: 1000 }] }, [1, 2, 3, 5, 6]],
    [{ rules: [{ filter: "sensor.b", keep: 5 }, SENSORS] }, [1]],
  ];
  for (const [policy, removed] of table) {
    using directory = temporaryDirectory();
    make(directory.path, NAMES, "0123456789");
    assert.equal((await pruneDirectory(directory.path, { ...policy, dryRun: true })).events, removed.length);
    await pruneDirectory(directory.path, policy);
    assert.deepEqual(listNames(directory.path), NAMES.filter((_, at) => !removed.includes(at)), JSON.stringify(policy));
  }
});

Deno.test("prune finds the events of a rule when they fill several pages", async () => {
  for (const topics of [3, 400]) {
    using directory = temporaryDirectory();
    const names = Array.from({ length: 500 }, (_, i) => nameAt(i, i % 5 === 0 ? "log" : `sensor.${i % topics}`));
    make(directory.path, names, "");
    await pruneDirectory(directory.path, SENSORS);
    assert.deepEqual(listNames(directory.path), names.filter((_, i) => i % 5 === 0 || i === 499));
  }
});

Deno.test("prune and retention refuse a rule when earlier rules match all of its events", async () => {
  for (const rules of [[{ keep: 1 }, SENSORS], [SENSORS, { filter: "sensor.a" }], [{ filter: "*" }, { keep: 1 }]]) {
    await assert.rejects(pruneDirectory("/nonexistent", { rules }), /^RangeError: cannot use the rule for/);
    await assert.rejects(openRawBus("/nonexistent", { retention: { rules } }), /^RangeError: cannot use the rule for/);
  }
});

Deno.test("retention keeps the alerts when sensors exceed their limit again and again", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, [NAMES[0]]);
  await using _ = new DirectoryBus(path, { retention: { rules: [SENSORS, { keep: 1e6 }] }, log: assert.fail });
  for (const first of [10, 20]) {
    make(path, [first, first + 1].map((at) => nameAt(at, "sensor.a")));
    await until("one reading", () => listNames(path).length === 2);
    assert.deepEqual(listNames(path), [NAMES[0], nameAt(first + 1, "sensor.a")]);
  }
});

Deno.test("a subscriber that resumes gets a gap error only when its topics were pruned", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, NAMES);
  const cursor = await cursorAtStart(path);
  await pruneDirectory(path, SENSORS);
  const table: [RawSubscribeOptions, alerts: string[], sensors: string[]][] = [
    [{ cursor }, [NAMES[0], NAMES[4]], [`gap ${NAMES[3]}`, NAMES[5]]],
    [{ from: { after: NAMES[0] } }, [NAMES[4]], [`gap ${NAMES[3]}`, NAMES[5]]],
    [{ from: { after: NAMES[3] } }, [NAMES[4]], [NAMES[5]]],
    [{ from: { since: parseNameTime(NAMES[0]) } }, [NAMES[0], NAMES[4]], [NAMES[5]]],
  ];
  for (const [options, alerts, sensors] of table) {
    assert.deepEqual(await readStored(path, options, "alerts.>"), alerts);
    assert.deepEqual(await readStored(path, options, "sensor.>"), sensors);
  }
});

for (const through of ["the directory", "a hub"]) {
  Deno.test(`a subscriber of ${through} gets a gap error only for its topics when it catches up`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    make(path, NAMES);
    await using own = new DirectoryBus(path);
    await using hub = await serveHub(own, { port: 0, dashboard: false });
    await using bus: RawBus = await openRawBus(through === "a hub" ? hub.url.replace("http", "ws") : path);
    const gaps: string[] = [];
    await using live = bus.subscribe("alerts.>", { onGap: () => gaps.push("live") });
    await live.ready;
    await pruneDirectory(path, SENSORS);
    const { id } = await own.publish("alerts.a", "");
    assert.equal((await take(live, 1))[0].id, id);
    for (const [filter, next] of [["alerts.>", NAMES[4]], ["sensor.>", NAMES[5]]]) {
      await using events = bus.subscribe(filter, { from: { after: NAMES[0] }, onGap: () => gaps.push(filter) });
      assert.equal((await take(events, 1))[0].id, next);
    }
    assert.deepEqual(gaps, ["sensor.>"]);
  });
}
