/** A subscriber with a private index learns of events that prune has removed before it saw them. */
import assert from "node:assert/strict";
import { until } from "../../../support/deadline.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { make, nameAt, readStored } from "../bus_files.ts";

/** A bus, and a cursor with a private index. */
function privateReader() {
  const directory = temporaryDirectory();
  const [path, cursor] = [`${directory.path}/bus`, `${directory.path}/cursor`];
  Deno.mkdirSync(`${cursor}.index`, { mode: 0o700 });
  make(path, []);
  const resume = async (filter?: string) =>
    (await readStored(path, { cursor }, filter)).map((id) => id.startsWith("gap") ? "gap" : id);
  return { ...directory, path, resume };
}

Deno.test("a private index reports events that came and went between two runs, once", async () => {
  using reader = privateReader();
  assert.deepEqual(await reader.resume(), []);
  make(reader.path, [nameAt(1), nameAt(2)]);
  await pruneDirectory(reader.path, { keep: 0 });
  assert.deepEqual([await reader.resume(), await reader.resume()], [["gap"], []]);
});

Deno.test("a private index reports no gap for events that it has delivered", async () => {
  using reader = privateReader();
  for (let i = 0; i < 6; i += 2) {
    make(reader.path, [nameAt(i), nameAt(i + 1)]);
    assert.deepEqual(await reader.resume(), [nameAt(i), nameAt(i + 1)]);
    await pruneDirectory(reader.path, { keep: i % 4 });
  }
  assert.deepEqual(await reader.resume(), []);
});

Deno.test("a new private index reports no gap for earlier removals", async () => {
  using reader = privateReader();
  make(reader.path, [nameAt(1), nameAt(2)]);
  await pruneDirectory(reader.path, { keep: 1 });
  assert.deepEqual(await reader.resume(), [nameAt(2)]);
});

Deno.test("a private index reports a late event that was pruned together with a delivered one", async () => {
  using reader = privateReader();
  const changed = (name: string) => Number(Deno.statSync(`${reader.path}/events/${name}`).ctime);
  make(reader.path, [nameAt(5)]);
  assert.deepEqual(await reader.resume(), [nameAt(5)]);
  await until("the next tick of the file system", () => {
    make(reader.path, [nameAt(1)]);
    return changed(nameAt(1)) > changed(nameAt(5));
  });
  await pruneDirectory(reader.path, { keep: 0 });
  assert.deepEqual(await reader.resume(), ["gap"]);
});

Deno.test("a private index reports a missed event after the clock was set back", async () => {
  using reader = privateReader();
  make(reader.path, [nameAt(1)]);
  await reader.resume();
  await pruneDirectory(reader.path, { keep: 0 });
  const [record] = JSON.parse(Deno.readTextFileSync(`${reader.path}/pruned`));
  Deno.writeTextFileSync(`${reader.path}/pruned`, JSON.stringify([{ ...record, time: record.time + 86_400_000 }]));
  make(reader.path, [nameAt(2)]);
  await pruneDirectory(reader.path, { keep: 0 });
  assert.deepEqual(await reader.resume(), ["gap"]);
});

for (const [filter, expected] of [["alerts.>", [nameAt(1, "alerts.a")]], ["sensor.>", ["gap"]]] as const) {
  Deno.test(`a private index reports a gap to ${filter} only when its topics were pruned`, async () => {
    using reader = privateReader();
    await reader.resume(filter);
    make(reader.path, [nameAt(1, "alerts.a"), nameAt(2, "sensor.a"), nameAt(3, "other")]);
    for (const pruned of ["sensor.>", "other"]) await pruneDirectory(reader.path, { filter: pruned, keep: 0 });
    assert.deepEqual([await reader.resume(filter), await reader.resume(filter)], [expected, []]);
  });
}

Deno.test("a private index reports a gap when more topics were pruned than have a record", async () => {
  using reader = privateReader();
  await reader.resume("n0");
  make(reader.path, Array.from({ length: 520 }, (_, i) => nameAt(i, `n${i}`)));
  await pruneDirectory(reader.path, { keep: 0 });
  assert.deepEqual([await reader.resume("n0"), await reader.resume("n0")], [["gap"], []]);
});

Deno.test("a new index reports a gap in its place when older events of another topic stay", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const [first, removed, last] = [nameAt(1, "alerts"), nameAt(2, "sensor"), nameAt(3, "alerts")];
  make(path, [first, removed, last]);
  await pruneDirectory(path, { filter: "sensor", keep: 0 });
  Deno.removeSync(`${path}/index`, { recursive: true });
  assert.deepEqual(await readStored(path, { from: { after: first } }), [`gap ${removed}`, last]);
  assert.deepEqual(await readStored(path, { from: { after: removed } }), [last]);
  assert.deepEqual(await readStored(path, { from: { after: last } }), []);
});
