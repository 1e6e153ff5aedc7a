/** The new events that make retention run before its next sweep. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { DatabaseConnection } from "../../../lib/backends/sqlite/connection.ts";
import { ROWS_PER_PAGE } from "../../../lib/backends/store/event_table.ts";
import { ArrivalCounter } from "../../../lib/backends/store/retention/arrivals.ts";
import { listRules } from "../../../lib/backends/store/retention/rules.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("new events are a batch once they exceed a share of the limit that they count against", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new SqliteBus(path, { sync: false });
  await bus.publish("kept", "");
  await using connection = await DatabaseConnection.open(path, "maintenance");
  const rules = [{ filter: "kept" }, { filter: "room.*", keepPerTopic: 20 }, { filter: "file.*", maxBytes: 6000 }];
  const counter = new ArrivalCounter(listRules({ rules, keep: 20 }), 1 / 10);
  counter.detectBatch(connection.table);

  // Only the last event of each row completes a batch.
  const table = [
    ["kept", "kept", "kept", "a", "b", "c"],
    ["a", "room.1", "room.2", "room.1", "room.2", "room.1"],
    ["a", "file.1", "file.2", "file.3"],
  ];
  for (const topics of table) {
    counter.reset();
    for (const [at, topic] of topics.entries()) {
      await bus.publish(topic, "");
      assert.equal(counter.detectBatch(connection.table), at === topics.length - 1, `event ${at} of ${topics}`);
    }
  }
  const burst = [...Array<string>(ROWS_PER_PAGE).fill("kept"), "a", "b", "c"];
  await bus.publishBatch(burst.map((topic) => ({ topic, payload: "" })));
  assert(counter.detectBatch(connection.table), "a batch behind a page of other events");
});
