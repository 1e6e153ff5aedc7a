/** The listings of schedules: their cost, and the index of authors. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { setImmediate } from "node:timers/promises";
import { scopeKey } from "../../../lib/core/bus/publish/recurrence.ts";
import { Client, runFor } from "../../../lib/platform/async/fair_share.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/serve.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { MemoryBus, openRawBus, type RawBus } from "../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { PausedAccount, steppedClock, turnsDuring } from "../../support/turns.ts";
import { STORES, unpackSample } from "./formats/sample.ts";

const FAR = "2999-12-24T18:00:00.000000000Z";

/** Returns how SQLite has found the rows, for each listing of schedules during an action. */
async function explainListings(action: () => Promise<unknown>): Promise<string[]> {
  const all = mock.method(Sqlite.prototype, "all");
  await action().finally(() => all.mock.restore());
  return all.mock.calls.flatMap(({ this: sql, arguments: [query, ...values] }) => {
    if (!(sql instanceof Sqlite) || !/length\(payload\).* FROM schedules/.test(query)) return [];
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

Deno.test("an ntfy message with a sequence id reads only the schedules of its topic", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`);
  await using ntfy = await serveNtfy(bus, { port: 0 });
  await bus.publish("other", "", { due: FAR });
  const plans = await explainListings(async () => {
    for (const body of ["1", "2"]) await (await fetch(`${ntfy.url}/todo/dog?in=1h`, { method: "POST", body })).text();
  });
  assert.deepEqual(new Set(plans), new Set(["SEARCH schedules USING INDEX schedules_by_topic"]));
  assert.deepEqual((await bus.later!.list()).map(({ topic }) => topic), ["todo", "other"]);
});

for (const store of STORES) {
  Deno.test(`a ledger in a ${store} without the index of authors gets it, and keeps its schedules`, async () => {
    using directory = temporaryDirectory();
    const { address, file } = unpackSample(7, store, directory.path);
    const sql = new Sqlite(file);
    sql.exec("UPDATE schedules SET metadata = 'not JSON' WHERE topic = 'backup'");
    sql.close();

    await using bus = await openRawBus(address, { log() {} });
    assert.deepEqual((await bus.later?.list())?.map(({ author, size }) => [author, size]), [[undefined, 3], [
      "ann",
      3,
    ]]);
    await bus.publish("c", "", { due: FAR, headers: { "published-by": "ann" } });
    // A second connection checks the file against the log that has the change.
    await using other = await openRawBus(address);
    const plans = await explainListings(async () => {
      assert.deepEqual((await other.later?.list({ author: "ann" }))?.map(({ topic }) => topic).sort(), [
        "c",
        "reminder:ann",
      ]);
    });
    assert.deepEqual(plans, [BY_AUTHOR]);
  });
}

Deno.test("a listing shows the key of a schedule as its author has written it", async () => {
  await using bus = new MemoryBus();
  await bus.publish("a", "", { due: FAR, key: scopeKey({ name: "ann" }, "k"), headers: { "published-by": "ann" } });
  await bus.publish("b", "", { due: FAR, key: scopeKey({}, "k") });
  assert.deepEqual((await bus.later.list()).map(({ key }) => key), ["k", "k"]);
});

const REMINDERS = 1000;

async function addReminders(bus: RawBus): Promise<void> {
  const options = { due: FAR, key: "k", headers: { "published-by": "ann" } };
  await Promise.all(Array.from({ length: REMINDERS }, (_, i) => bus.publish(`remind:${i}`, "", options)));
}

/** Returns the number of rows of each query during an action. */
async function countRows(action: () => Promise<unknown>): Promise<number[]> {
  const all = mock.method(Sqlite.prototype, "all");
  await action().finally(() => all.mock.restore());
  // The scheduler may poll at any moment.
  const calls = all.mock.calls.filter(({ arguments: [query] }) => !query.includes("WHERE id NOT IN"));
  return calls.map(({ result }) => result?.length ?? 0);
}

Deno.test("a hub reads only the schedules of a page, and finds the same ones as a search", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await addReminders(bus);
  for (const month of [3, 1, 2]) await bus.publish("report", "", { cron: `0 3 1 ${month} *`, timeZone: "UTC" });
  const readPage = async (query: string) => await (await fetch(`${hub.url}/later/page?limit=5&${query}`)).json();
  for (const query of ["kind=all", "kind=all&offset=999", "kind=delayed&offset=2", "kind=recurring&offset=1"]) {
    const expected = await readPage(`${query}&topic=>`);
    const rows = await countRows(async () => assert.deepEqual(await readPage(query), expected));
    assert.equal(rows.reduce((a, b) => a + b), expected.events.length, query);
  }
  // A store would skip so many in one step.
  assert((await countRows(() => readPage("offset=20000"))).length > 1);
});

for (const author of [undefined, "ann"]) {
  Deno.test(`a long listing of the schedules of ${author ?? "all users"} reads them in several turns`, async () => {
    await using bus = new MemoryBus();
    await addReminders(bus);
    using _clock = steppedClock(1);
    const rows = await countRows(async () => assert(await turnsDuring(bus.later.list({ author })) >= 3));
    assert.equal(Math.max(...rows), 256);
  });
}

Deno.test("a listing has each schedule once when schedules move to another time meanwhile", async () => {
  await using bus = new MemoryBus();
  await addReminders(bus);
  using account = new PausedAccount();
  const listing = runFor(new Client(account), () => bus.later.list());
  await setImmediate();
  await bus.publish("remind:0", "", { due: "3000-01-01", key: "k" });
  await bus.publish("remind:999", "", { due: "2998-01-01", key: "k" });
  assert.deepEqual(await account.runUnpaused(() => listing), await bus.later.list());
});
