/** Imports and links leave each origin once in a directory or a SQLite bus, and never merge two. */
import assert from "node:assert/strict";
import { MemoryBus, openRawBus, type RawBus } from "../../../lib/backends/mod.ts";
import { NinepClient } from "../../../lib/backends/ninep/client.ts";
import { parseEventLine } from "../../../lib/core/bus/publish/json_line.ts";
import { ensureOrigin } from "../../../lib/core/bus/publish/origin.ts";
import { encodeEventJson } from "../../../lib/core/event/json.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveNinep } from "../../../lib/servers/ninep/serve.ts";
import { link } from "../../../mod.ts";
import { randomNumbers } from "../../support/random.ts";
import { take } from "../../support/reading.ts";
import { callOllie } from "../../support/shared_process.ts";
import { chooseCases } from "../../support/slow_cases.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { runSql } from "../sqlite/database.ts";

const DATE = "2026-03-04T00:00:00Z";
const SCHEMES = ["dir:", "sqlite:"];

interface Store {
  readonly bus: RawBus;
  readonly address: string;
}

/** Returns a function that opens new stores, which all close at the end of the block. */
function createStores() {
  const stack = new AsyncDisposableStack();
  const { path } = stack.use(temporaryDirectory());
  let count = 0;
  const open = async (scheme: string) => {
    const address = `${scheme}${path}/${count++}`;
    return { address, bus: stack.use(await openRawBus(address, { sync: false })) };
  };
  return { open, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

/** @param id the id as JSON */
function formatRow(id: string | undefined, payload: string, topic = "sale", time = DATE): string {
  return JSON.stringify({ topic, time, payload }).replace("{", id === undefined ? "{" : `{"id":${id},`);
}

async function publishLines({ bus }: Pick<Store, "bus">, lines: readonly string[]): Promise<void> {
  const events = lines.map((line) => ensureOrigin(parseEventLine(line)));
  await Promise.all(events.map(({ topic, payload, ...options }) => bus.publish(topic, payload, options)));
}

async function pipeLines(address: string, lines: readonly string[]): Promise<void> {
  const { code, stderr } = await callOllie(["pub", "--json", address], { stdin: lines.join("\n") });
  assert.equal(code, 0, stderr);
}

async function postLines(url: string, lines: readonly string[], token = ""): Promise<void> {
  const headers = { "content-type": "application/x-ndjson", ...token && { authorization: `Bearer ${token}` } };
  const response = await fetch(`${url}/pub`, { method: "POST", headers, body: lines.join("\n") });
  assert(response.ok, await response.text());
}

const IMPORTERS: Record<string, (store: Store, lines: readonly string[]) => Promise<void>> = {
  "the library": publishLines,
  "ollie pub": ({ address }, lines) => pipeLines(address, lines),
  "ollie pub through a hub": async ({ bus }, lines) => {
    await using hub = await serveHub(bus, { port: 0, dashboard: false });
    await pipeLines(hub.url.replace("http", "ws"), lines);
  },
  "HTTP with a token": async ({ bus }, lines) => {
    await using hub = await serveHub(bus, { port: 0, dashboard: false, tokens: await Tokens.parse("t0ken ann all") });
    await postLines(hub.url, lines, "t0ken");
  },
  "ollie pub through 9P": async ({ bus }, lines) => {
    await using server = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
    await pipeLines(server.addresses[0], lines);
  },
  "pub.json": async ({ bus }, lines) => {
    await using server = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
    await using client = await NinepClient.connect(server.addresses[0]);
    await using file = await client.open("pub.json", "overwrite");
    for (const line of lines) await file.write(new TextEncoder().encode(`${line}\n`));
  },
};

function readEvents({ bus }: Pick<Store, "bus">, filter = "sale.>") {
  return Array.fromAsync(bus.subscribe(["sale", filter], { from: "start", until: "now" }));
}

async function readPayloads(store: Store): Promise<string[]> {
  return (await readEvents(store)).map((event) => event.text());
}

async function exportLines(store: Store): Promise<string[]> {
  return (await readEvents(store)).map((event) => new TextDecoder().decode(encodeEventJson(event)));
}

/** Links all stored events of a bus. */
async function linkAll(from: Store, to: Store): Promise<void> {
  const end = `end.${crypto.randomUUID()}`;
  await from.bus.publish(end, "");
  await using ends = to.bus.subscribe(end);
  await ends.ready;
  await using _link = await link(from.bus, to.bus, { cursor: { load: () => undefined, save() {} } });
  await take(ends, 1);
}

for (const seed of chooseCases({ quick: [1, 2, 3], slow: Array.from({ length: 30 }, (_, at) => 4 + at) })) {
  Deno.test(`property: imports, exports and links leave each origin once, with the seed ${seed}`, async () => {
    const random = randomNumbers(seed);
    const pick = <Value>(values: readonly Value[]) => values[random(values.length)];
    await using stores = createStores();
    const [first, second, last] = await Array.fromAsync([0, 1, 2], () => stores.open(pick(SCHEMES)));
    // The topic and the payload of each origin that a bus has.
    const expected = new Map([first, second, last].map((store) => [store, new Map<string, string>()]));
    const add = (store: Store, origin: string, content: string) => expected.get(store)?.getOrInsert(origin, content);
    const copy = (from: Store, to: Store) => expected.get(from)?.forEach((content, origin) => add(to, origin, content));
    const importRows = async () => {
      const lines = Array.from({ length: 1 + random(8) }, () => {
        const id = pick([undefined, "1", "2", '"1"', "1800000000000000001", "1800000000000000002", '"tx \\u00e9"']);
        const [payload, topic, time] = [pick(["tea", "coffee"]), pick(["sale", "sale.b"]), pick([DATE, "2026-03-05"])];
        add(first, `${topic} ${time} ${id ?? crypto.randomUUID()}`, `${topic} ${payload}`);
        return formatRow(id, payload, topic, time);
      });
      await pick(Object.values(IMPORTERS))(first, lines);
    };
    const publish = async () => {
      const store = pick([first, second]);
      add(store, (await store.bus.publish("sale", "tea", pick([{}, { headers: { a: "b" } }]))).id, "sale tea");
    };
    const runLink = async () => {
      const [from, to] = pick([[first, second], [second, last], [first, last], [second, first]]);
      await linkAll(from, to);
      copy(from, to);
    };
    // The exports of two buses have different ids for one event.
    const exported = pick([first, second]);
    const runExport = async () => {
      const from = pick([first, second]);
      const to = from === exported ? pick([from, last]) : from;
      const lines = await exportLines(from);
      if (lines.length > 0) await pick(Object.values(IMPORTERS))(to, lines);
      copy(from, to);
    };
    for (let step = 0; step < 14; step++) {
      await pick([importRows, importRows, publish, runLink, runLink, runExport])();
      for (const [store, contents] of expected) {
        const stored = (await readEvents(store)).map((event) => `${event.topic} ${event.text()}`);
        assert.deepEqual(stored.sort(), [...contents.values()].sort(), `step ${step}, ${store.address}`);
      }
    }
  });
}

for (const scheme of SCHEMES) {
  Deno.test(`${scheme} equal rows with different ids keep their order, in parts and in repeats`, async () => {
    await using stores = createStores();
    const store = await stores.open(scheme);
    const ids = ["1800000000000000002", "1800000000000000001", '"tx-1"', "1.0", "1", JSON.stringify("x".repeat(9000))];
    const rows = ids.map((id, at) => formatRow(id, `row ${at}`));
    for (const [at, run] of Object.values(IMPORTERS).entries()) await run(store, rows.slice(0, at + 1));
    await publishLines(store, [formatRow("7", "row 6")]);
    assert.deepEqual(await readPayloads(store), [0, 1, 2, 3, 4, 5, 6].map((at) => `row ${at}`));
  });

  Deno.test(`${scheme} rows that are imported at once, and by two processes, are stored once`, async () => {
    await using stores = createStores();
    const store = await stores.open(scheme);
    await using other = await openRawBus(store.address);
    const rows = ["1", "2", "2", "3", "2", "1", "4"].map((id) => formatRow(id, `row ${id}`));
    await Promise.all([publishLines(store, rows), publishLines({ bus: other }, rows)]);
    assert.deepEqual((await readPayloads(store)).sort(), ["row 1", "row 2", "row 3", "row 4"]);
  });

  Deno.test(`${scheme} a row is known until its event is pruned, also after earlier ones of its time`, async () => {
    await using stores = createStores();
    const store = await stores.open(scheme);
    const rows = ["1", "2", "3", "4"].map((id) => formatRow(id, `row ${id}`));
    await publishLines(store, rows);
    await store.bus.prune({ keep: 2 });
    await pipeLines(store.address, rows.toReversed());
    assert.deepEqual((await readPayloads(store)).sort(), ["row 1", "row 2", "row 3", "row 4"]);
    await store.bus.prune({ keep: 0 });
    using ledger = runSql(store.address.replace(scheme, "") + (scheme === "dir:" ? "/work/groups.db" : ""), "");
    assert.deepEqual(ledger.prepare("SELECT * FROM origins").all(), []);
  });

  Deno.test(`${scheme} links keep the equal rows of three buses apart, and so do further copies`, async () => {
    await using stores = createStores();
    const [a, b, target, copy, last] = await Array.fromAsync(["dir:", "dir:", scheme, scheme, scheme], stores.open);
    const rows = [formatRow(undefined, "tea"), formatRow(undefined, "tea")];
    for (const store of [a, b, target]) await publishLines(store, rows);
    for (const store of [a, b]) await publishLines(store, [formatRow("1", "tea")]);
    for (const store of [a, b, a, b]) await linkAll(store, target);
    for (let run = 0; run < 2; run++) await publishLines(copy, await exportLines(target));
    await linkAll(copy, last);
    for (const store of [target, copy, last]) assert.equal((await readEvents(store)).length, 8, store.address);
  });

  Deno.test(`${scheme} the equal rows of two buses stay apart in exports and links, with and without ids`, async () => {
    await using stores = createStores();
    const [a, b, c, target] = await Array.fromAsync(Array(4).fill(scheme), stores.open);
    const rows = [formatRow("1", "tea"), formatRow(undefined, "tea", "sale.b")];
    for (const [at, store] of [a, b, c].entries()) await Object.values(IMPORTERS)[2 * at + 1](store, rows);
    for (const store of [a, b]) await publishLines(target, await exportLines(store));
    for (const store of [a, b, c]) await linkAll(store, target);
    assert.equal((await readEvents(target)).length, 6);
  });

  Deno.test(`${scheme} a link copies a row that has the time of a pruned one`, async () => {
    await using stores = createStores();
    const [source, target] = [await stores.open(scheme), await stores.open(scheme)];
    for (const run of Object.values(IMPORTERS)) {
      await run(source, [formatRow(undefined, "tea")]);
      await linkAll(source, target);
      await source.bus.prune({ keep: 0 });
    }
    assert.equal((await readEvents(target)).length, Object.keys(IMPORTERS).length);
  });

  Deno.test(`${scheme} a row follows the earlier ones of its time after a prune`, async () => {
    await using stores = createStores();
    const store = await stores.open(scheme);
    await pipeLines(store.address, ["1", "2", "3"].map((id) => formatRow(id, `row ${id}`)));
    await store.bus.prune({ keep: 1 });
    await pipeLines(store.address, [formatRow("4", "row 4")]);
    assert.deepEqual(await readPayloads(store), ["row 3", "row 4"]);
  });

  Deno.test(`${scheme} an exported line is a new event without its id, with a key, or with another time`, async () => {
    await using stores = createStores();
    const store = await stores.open(scheme);
    await publishLines(store, [formatRow("1", "tea")]);
    const line = JSON.parse((await exportLines(store))[0]);
    const changes = [{}, { id: undefined }, { key: "k" }, { time: "2026-05-05T00:00:00Z" }];
    await publishLines(store, changes.map((change) => JSON.stringify({ ...line, ...change })));
    const days = (await readEvents(store)).map(({ time }) => time.slice(5, 10));
    assert.deepEqual(days, ["03-04", "03-04", "03-04", "05-05"]);
  });

  Deno.test(`${scheme} the rows of a batch with an Idempotency-Key are known by their origins, too`, async () => {
    await using stores = createStores();
    const store = await stores.open(scheme);
    await using hub = await serveHub(store.bus, { port: 0, dashboard: false });
    const body = ["1", "2"].map((id) => formatRow(id, "tea")).join("\n");
    for (const key of ["a", "b"]) {
      const headers = { "content-type": "application/x-ndjson", "idempotency-key": key };
      await (await fetch(`${hub.url}/pub`, { method: "POST", headers, body })).text();
    }
    assert.equal((await readEvents(store)).length, 2);
  });

  Deno.test(`${scheme} a link keeps two files with one time and topic, of which one has headers`, async () => {
    await using stores = createStores();
    const [source, target] = [await stores.open("dir:"), await stores.open(scheme)];
    const { id } = await source.bus.publish("sale", "headed", { headers: { a: "b" } });
    Deno.writeTextFileSync(`${source.address.slice(4)}/events/${id.replace("+0000", "+00:00")}`, "plain");
    for (let run = 0; run < 2; run++) await linkAll(source, target);
    assert.deepEqual((await readPayloads(target)).sort(), ["headed", "plain"]);
  });

  Deno.test(`${scheme} a bus that began as an export gets no header, and a link brings nothing back`, async () => {
    await using stores = createStores();
    const [source, target] = [await stores.open(scheme), await stores.open(scheme)];
    for (const headers of [undefined, { a: "b" }]) await source.bus.publish("sale", "tea", { headers });
    await publishLines(target, await exportLines(source));
    assert.deepEqual((await readEvents(target)).map(({ headers }) => headers), [undefined, { a: "b" }]);
    await linkAll(target, source);
    await linkAll(source, target);
    assert.deepEqual([await readPayloads(source), await readPayloads(target)], [["tea", "tea"], ["tea", "tea"]]);
  });

  Deno.test(`${scheme} an export is not stored again where format 9 has imported it`, async () => {
    await using stores = createStores();
    const target = await stores.open(scheme);
    for (const source of await Array.fromAsync(SCHEMES, stores.open)) {
      for (const headers of [undefined, { a: "b" }]) await source.bus.publish("sale", "tea", { headers });
      // That version stored a copy as any backdated event.
      for (const { time, headers } of await readEvents(source)) {
        await target.bus.publish("sale", "tea", { time, headers: { ...headers, "published-by": "ann" } });
      }
      await publishLines(target, await exportLines(source));
    }
    await target.bus.publish("sale", "tea", { time: DATE });
    await publishLines(target, ['"9-do6dh0gfkl2q"', '"1772582400000-0"'].map((id) => formatRow(id, "tea")));
    assert.equal((await readEvents(target)).length, 5);
  });
}

Deno.test("a move keeps the origins of rows with one time", async () => {
  await using stores = createStores();
  const store = await stores.open("dir:");
  const rows = ["1", "2", "3"].map((id) => formatRow(id, "tea"));
  await publishLines(store, rows);
  await store.bus.close();
  const address = `${store.address.replace("dir:", "sqlite:")}.db`;
  assert.equal((await callOllie(["move", store.address, address])).code, 0);
  await using bus = await openRawBus(address);
  await publishLines({ bus }, [formatRow("4", "tea"), ...rows]);
  assert.equal((await readEvents({ bus })).length, 4);
});

Deno.test("over HTTP, a line of a client that may not be a link is a new event", async () => {
  await using stores = createStores();
  const store = await stores.open("sqlite:");
  await using hub = await serveHub(store.bus, { port: 0, tokens: await Tokens.parse("t0ken ann pub=sale") });
  for (let run = 0; run < 2; run++) await postLines(hub.url, [formatRow("1", "tea")], "t0ken");
  assert.deepEqual((await readEvents(store)).map(({ headers }) => headers), Array(2).fill({ "published-by": "ann" }));
});

Deno.test("an event whose headers are at their limit can be copied", async () => {
  await using source = new MemoryBus();
  await using target = new MemoryBus();
  await using copies = target.subscribe("sale");
  await using _link = await link(source, target);
  await source.publish("sale", "tea", { headers: { a: "b".repeat(8191) } });
  assert.equal((await take(copies, 1))[0].text(), "tea");
});
