/** The index of the authors of schedules. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/serve.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const FAR = "2999-12-24T18:00:00.000000000Z";

/** Returns how SQLite has found the rows, for each listing of schedules during an action. */
async function explainListings(action: () => Promise<unknown>): Promise<string[]> {
  const all = mock.method(Sqlite.prototype, "all");
  await action().finally(() => all.mock.restore());
  return all.mock.calls.flatMap(({ this: sql, arguments: [query, ...values] }) => {
    if (!(sql instanceof Sqlite) || !/FROM schedules.* ORDER BY due, id/.test(query)) return [];
    return sql.all<{ detail: string }>(`EXPLAIN QUERY PLAN ${query}`, ...values)[0].detail.replace(/ \(.*/, "");
  });
}

const BY_AUTHOR = "SEARCH schedules USING INDEX by_author";

Deno.test("the requests of a restricted user read only that user's schedules", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`);
  const tokens = await Tokens.parse("1 ann pub=todo sub=todo schedule=todo");
  await using hub = await serveHub(bus, { port: 0, tokens, dashboard: false });
  await using ntfy = await serveNtfy(bus, { port: 0, tokens });
  await bus.publish("todo", "", { due: FAR });
  for (
    const [method, url] of [
      ["POST", `${hub.url}/pub/todo?due=1h`],
      ["GET", `${hub.url}/later`],
      ["GET", `${hub.url}/later/page`],
      ["POST", `${ntfy.url}/todo/sequence?in=1h`],
      ["GET", `${ntfy.url}/todo/json?poll=1&sched=1`],
    ]
  ) {
    const plans = await explainListings(async () => {
      const response = await fetch(url, { method, headers: { authorization: "Bearer 1" } });
      assert(response.ok, await response.text());
    });
    assert.deepEqual(new Set(plans), new Set([BY_AUTHOR]), url);
  }
});

for (const [scheme, file] of [["dir:", "bus/work/groups.db"], ["sqlite:", "bus"]]) {
  Deno.test(`a ledger on ${scheme} without the index of authors gets it, and keeps its schedules`, async () => {
    using directory = temporaryDirectory();
    const address = `${scheme}${directory.path}/bus`;
    {
      await using bus = await openRawBus(address);
      await bus.publish("a", "12", { due: FAR, headers: { "published-by": "ann" } });
      await bus.publish("b", "", { due: FAR });
    }
    const sql = new Sqlite(`${directory.path}/${file}`);
    sql.exec("DROP INDEX by_author; DROP VIEW ollie_format; PRAGMA user_version = 7");
    sql.exec("UPDATE schedules SET metadata = 'not JSON' WHERE topic = 'b'");
    sql.close();

    await using bus = await openRawBus(address, { log() {} });
    assert.deepEqual((await bus.later?.list())?.map(({ author, size }) => [author, size]), [["ann", 2], [
      undefined,
      0,
    ]]);
    await bus.publish("c", "", { due: FAR, headers: { "published-by": "ann" } });
    // A second connection checks the file against the log that has the change.
    await using other = await openRawBus(address);
    const plans = await explainListings(async () => {
      assert.deepEqual((await other.later?.list({ author: "ann" }))?.map(({ topic }) => topic), ["a", "c"]);
    });
    assert.deepEqual(plans, [BY_AUTHOR]);
  });
}
