/** A long search pauses, and other processes change the bus meanwhile. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { DatabaseTable } from "../../../lib/backends/sqlite/schema.ts";
import { searchPage } from "../../../lib/backends/store/table_pages.ts";
import { runToEnd } from "../../../lib/platform/async/steps.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { steppedClock } from "../../support/turns.ts";
import { checkPausedSearches } from "./paused_search.ts";

Deno.test("a search that pauses loses no event in silence", async () => {
  using _clock = steppedClock(0.2);
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
  await checkPausedSearches(bus, (options) => bus.prune(options), 1);
});

Deno.test("a page reports an earlier removal when the tombstone moves to an event that it has read", async () => {
  using stack = new DisposableStack();
  const path = `${stack.use(temporaryDirectory()).path}/bus`;
  await using bus = new SqliteBus(path, { sync: false });
  await bus.publish("a", "missed");
  const { id } = await bus.publish("a", "read");
  await bus.prune({ keep: 1 });
  const table = new DatabaseTable(stack.adopt(new Sqlite(path, { readOnly: true }), (sql) => sql.close()));
  const search = searchPage(table, "afterSeq", 0, { filters: ["a"], upTo: 2, removedAfter: 0, limit: 10 });
  assert(!search.next().done);
  await bus.prune({ keep: 0 });
  assert.deepEqual(runToEnd(search).map((row) => [row.id, row.removed > 0]), [[id, true]]);
});
