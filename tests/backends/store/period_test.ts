/** A read of a period, in the order of arrival. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { ROWS_PER_PAGE } from "../../../lib/backends/store/event_table.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a period has a late event that has arrived pages after its end", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus.db`, { sync: false });
  await bus.publish("n", "first", { time: "2020-01-01T00:00Z" });
  await bus.publishBatch(Array(3 * ROWS_PER_PAGE).fill({ topic: "n", payload: "after the period" }));
  await bus.publish("n", "late", { time: "2020-01-02T00:00Z" });
  const events = bus.subscribe("n", { from: "start", until: { before: "2021-01-01T00:00Z" }, resumable: true });
  assert.deepEqual(await Array.fromAsync(events, (event) => event.text()), ["first", "late"]);
});
