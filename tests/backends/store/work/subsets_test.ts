/** A claim for workers with many different filters is divided, so that it does not block the process for long. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../../lib/backends/mod.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { skipTime } from "../../../support/turns.ts";

Deno.test("a slow claim leaves the other subsets to the next ones, also behind subsets without a job", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false, log() {} });
  const topics = ["idle.1", "idle.2", "busy.1", "busy.2", "busy.3"];
  const workers = await Promise.all(topics.map((topic) => awaitReady(bus.work("g", topic))));
  await bus.publishBatch(topics.slice(2).map((topic) => ({ topic, payload: "" })));
  const transactions = new Set<number>();
  const { run } = Sqlite.prototype;
  using _slow = replaceMethod(Sqlite.prototype, "run", function (this: Sqlite, ...query: Parameters<typeof run>) {
    if (query[0].includes("SET state = 'running'")) transactions.add(this.transactionCount);
    if (this.isWriting) skipTime(100);
    return run.apply(this, query);
  });
  for (const idle of workers.slice(0, 2)) idle.next();
  await Promise.all(workers.slice(2).map((jobs) => takeJob(jobs)));
  assert.equal(transactions.size, 3);
});
