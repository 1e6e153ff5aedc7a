/** After a user's prune, no file has the removed payloads, or the command says why. */
import assert from "node:assert/strict";
import { openRawBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { nameAt } from "../../../backends/directory/bus_files.ts";
import { readTexts, runSql } from "../../../backends/sqlite/database.ts";
import { until } from "../../../support/deadline.ts";
import { ollie, shell, succeed } from "../../../support/ollie.ts";
import { REJECT_ON_LOSS, takeJob, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const ERASE = ["prune", "-e", "user:ann", "--keep", "0"];

const findFiles = async (text: string, cwd: string) => (await shell(`grep -rl ${text} .`, { cwd })).stdout;
const formatDue = (delayMs: number) => new Date(Date.now() + delayMs).toISOString();

for (
  const [store, scheme, database] of [["a directory", "", "bus/index/events.db"], ["a SQLite bus", "sqlite:", "bus"]]
) {
  const test = (name: string, run: (bus: RawBus, address: string, directory: string) => Promise<void>) =>
    Deno.test(`${store}: ${name}`, async () => {
      using directory = temporaryDirectory();
      const address = `${scheme}${directory.path}/bus`;
      await using bus = await openRawBus(address, { sync: false });
      await run(bus, address, directory.path);
    });

  test("prune leaves no copy of the payloads that have moved between pages", async (bus, _address, directory) => {
    await using live = bus.subscribe("live", REJECT_ON_LOSS);
    await live.ready;
    let seed = 1;
    const pick = (count: number) => (seed = seed * 48271 % 0x7fff_ffff) % count;
    await Promise.all(Array.from({ length: 3000 }, () => {
      const topic = pick(6);
      return bus.publish(`t${topic}`, `hunter${topic}x`.repeat(1 + pick(pick(40) === 0 ? 3000 : 30)));
    }));
    // This read also fills the cache of a directory's index.
    const kept = (await readTexts(bus)).filter((text) => text.startsWith("hunter5"));
    for (let topic = 0; topic < 5; topic++) {
      const { unerasedReason } = await bus.prune({ filter: `t${topic}`, ...topic % 2 ? { keep: 0 } : { maxBytes: 1 } });
      assert.deepEqual([unerasedReason, await findFiles(`hunter${topic}x`, directory)], [undefined, ""]);
    }
    assert.deepEqual(await readTexts(bus), kept);
    await bus.publish("live", "on");
    assert.deepEqual(await takeTexts(live, 1), ["on"]);
  });

  test("--keep 0 erases headers, retained events and delayed ones that were due", async (bus, address, directory) => {
    await bus.publish("user:bob", "kept");
    await bus.publish("user:ann", "hunter", { key: "1", headers: { retain: "true", note: "hunter" } });
    await bus.publish("user:ann", "hunter".repeat(5000), { due: formatDue(200) });
    await until("the delayed event", async () => {
      await bus.later?.publishDue?.();
      return (await bus.later?.list())?.length === 0;
    });
    assert.match(await succeed(...ERASE, address), /^removed 2 events/);
    assert.deepEqual([await findFiles("hunter", directory), await readTexts(bus)], ["", ["kept"]]);
  });

  test("a backslash erases a topic that looks like a pattern", async (bus, address) => {
    for (const topic of ["file:a*", "file:b*", "file:ab"]) await bus.publish(topic, topic);
    await bus.prune({ filter: "\\file:a*", keep: 0 });
    await succeed("prune", "-e", "\\file:b*", "--keep", "0", address);
    assert.deepEqual(await readTexts(bus), ["file:ab"]);
  });

  test("--keep 0 fails while jobs or schedules keep events", async (bus, address) => {
    await bus.publish("user:ann", "hunter");
    await bus.publish("user:ann", "hunter", { due: formatDue(3_600_000) });
    await using jobs = bus.work("g");
    await takeJob(jobs);
    const { code, stderr } = await ollie([...ERASE, address]);
    assert.equal(code, 1);
    assert.match(stderr, /to lose their jobs, add --force\n.*ollie later cancel/);
  });

  test("--keep 0 fails until another program ends its transaction", async (bus, address, directory) => {
    await bus.publish("user:ann", "hunter");
    await readTexts(bus);
    using reader = runSql(`${directory}/${database}`, "BEGIN; SELECT count(*) FROM log");
    const { code, stderr } = await ollie([...ERASE, address]);
    assert.equal(code, 1);
    assert.match(stderr, /cannot erase all payloads: .* keeps a transaction open/);
    reader.exec("ROLLBACK");
    await succeed(...ERASE, address);
    assert.equal(await findFiles("hunter", directory), "");
  });
}

Deno.test("--keep 0 names the file that a killed publisher has left", async () => {
  using directory = temporaryDirectory();
  await succeed("pub", "-d", "hunter", directory.path, "user:ann");
  Deno.writeTextFileSync(`${directory.path}/tmp/${nameAt(0, "user:ann")}`, "hunter");
  const { code, stderr } = await ollie([...ERASE, directory.path]);
  assert.equal(code, 1);
  assert.match(stderr, /has left the file tmp\/.*user:ann behind; remove that file/);
});
