/** An expired event stays while it hides an older one. Retention examines it again only if its topic has changed. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { secondsLater } from "../../support/clock.ts";
import { until } from "../../support/deadline.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const TOPICS = Array.from({ length: 400 }, (_, n) => `door.${n}`);
const HOUR_MS = 3_600_000;

for (const scheme of ["sqlite", "dir"]) {
  Deno.test(`${scheme}: retention keeps expired events while they hide others`, async (t) => {
    using directory = temporaryDirectory();
    const address = `${scheme}:${directory.path}/bus`;
    {
      await using bus = await openRawBus(address, { sync: false });
      await bus.publish("brief", "old", { ttlMs: 2 * HOUR_MS });
      await bus.publishBatch([...TOPICS, "limited.a"].map((topic) => ({ topic, payload: "old" })));
      const options = { ttlMs: HOUR_MS / 2 };
      await bus.publishBatch([...TOPICS, "limited.a", "brief"].map((topic) => ({ topic, payload: "new", options })));
    }
    using _hourLater = secondsLater(3600);
    const rules = [{ filter: "tick", keep: 0 }, { filter: "limited.>", keep: 1 }];
    await using bus = await openRawBus(address, { sync: false, retention: { rules } });
    await using _reader = bus.subscribe("other");
    /** Publishes an event that makes retention run, and waits until the bus has a number of events. */
    const runRetention = async (events: number) => {
      await bus.publish("tick", "");
      await bus.totals?.();
      await until(`${events} events`, async () => (await bus.measureStorage?.())?.events === events);
    };
    const stored = 2 * TOPICS.length + 4;
    await runRetention(stored);

    await t.step("a run does not examine each of them", async () => {
      let statements = 0;
      const { all } = Sqlite.prototype;
      using _ = replaceMethod(Sqlite.prototype, "all", function <Row>(this: Sqlite, ...query: Parameters<typeof all>) {
        statements++;
        return (all<Row>).apply(this, query);
      });
      await runRetention(stored);
      assert(statements < TOPICS.length, `${statements} statements`);
    });
    await t.step("one goes after a newer event has arrived", async () => {
      await bus.publish(TOPICS[0], "newer");
      await runRetention(stored);
    });
    await t.step("one goes after a limit has removed the event that it hides", async () => {
      await bus.publish("limited.b", "");
      await runRetention(stored - 1);
    });
    await t.step("one goes after the event that it hides has expired", async () => {
      using _later = secondsLater(2 * 3600);
      await runRetention(stored - 3);
    });
    const latest = bus.subscribe(">", { from: "latest", until: "now" });
    assert.deepEqual(await Array.fromAsync(latest, ({ topic }) => topic), [TOPICS[0], "limited.b"]);
  });
}
