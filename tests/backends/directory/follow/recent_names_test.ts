import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/directory/mod.ts";
import { RecentNamesReader } from "../../../../lib/backends/directory/follow/recent_names_reader.ts";
import { RecentNamesWriter } from "../../../../lib/backends/directory/follow/recent_names.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { nameAt } from "../bus_files.ts";

/** Returns the content of the files in `recent/`. */
function filesIn(bus: string): Record<string, string> {
  const files = Array.from(Deno.readDirSync(`${bus}/recent`), ({ name }) => name).sort();
  return Object.fromEntries(files.map((name) => [name, Deno.readTextFileSync(`${bus}/recent/${name}`)]));
}

Deno.test("a publisher adds the names of its events to one file a minute", async () => {
  using directory = temporaryDirectory();
  const ids: string[] = [];
  {
    let seconds = 1_777_777_777n;
    await using bus = new DirectoryBus(directory.path, { clock: () => seconds++ * 1_000_000_000n });
    for (let i = 0; i < 100; i++) ids.push((await bus.publish("n.ä", "")).id);
  }
  const files = filesIn(directory.path);
  assert.deepEqual(Object.keys(files), ["2026-05-03T03:09", "2026-05-03T03:10", "2026-05-03T03:11"]);
  assert.deepEqual(Object.values(files).join("").split("\n").filter(Boolean), ids);
});

Deno.test("a reader returns the names that several publishers add, each once", () => {
  using directory = temporaryDirectory();
  const [one, other] = [new RecentNamesWriter(directory.path), new RecentNamesWriter(directory.path)];
  one.add(nameAt(0));
  one.close();
  using reader = new RecentNamesReader(directory.path);
  reader.skip();
  assert.deepEqual(reader.read(), []);
  const names = Array.from({ length: 200 }, (_, i) => nameAt(1000 * (i + 1)));
  names.forEach((name, i) => (i % 2 === 0 ? one : other).add(name));
  one.close();
  const first = reader.read();
  other.close();
  assert.deepEqual([...first, ...reader.read()].sort(), names);
  assert.deepEqual(reader.read(), []);
});

Deno.test("a reader returns the names after a line that a killed publisher has begun", () => {
  using directory = temporaryDirectory();
  using reader = new RecentNamesReader(directory.path);
  Deno.mkdirSync(`${directory.path}/recent`);
  Deno.writeTextFileSync(`${directory.path}/recent/${nameAt(0).slice(0, 16)}`, `\n${nameAt(0)}\n2026-05-03T03:0`);
  assert.deepEqual(reader.read(), [nameAt(0)]);
  const writer = new RecentNamesWriter(directory.path);
  writer.add(nameAt(1));
  writer.close();
  assert.deepEqual(reader.read(), ["2026-05-03T03:0", nameAt(1)]);
});

Deno.test("a publisher removes the files of earlier minutes, but not recent ones", () => {
  using directory = temporaryDirectory();
  const add = (name: string) => {
    const writer = new RecentNamesWriter(directory.path);
    writer.add(name);
    writer.close();
  };
  add(nameAt(0));
  add(nameAt(60_000));
  const long = new Date(Date.now() - 3_600_000);
  Deno.utimeSync(`${directory.path}/recent/2026-05-03T03:09`, long, long);
  add(nameAt(120_000));
  assert.deepEqual(Object.keys(filesIn(directory.path)), ["2026-05-03T03:10", "2026-05-03T03:11"]);
});

Deno.test("a publisher ignores links in recent/, and publishes the event", async () => {
  using directory = temporaryDirectory();
  const clock = () => 1_777_777_777_000_000_000n;
  const path = `${directory.path}/bus`;
  const target = `${directory.path}/target`;
  Deno.writeTextFileSync(target, "mine");
  const plants: ((at: string) => void)[] = [
    (at) => Deno.symlinkSync(target, at),
    (at) => Deno.linkSync(target, at),
    (at) => Deno.mkdirSync(at),
    (at) => assert(new Deno.Command("mkfifo", { args: [at] }).outputSync().success),
    (at) => Deno.symlinkSync(`${directory.path}/none`, at),
  ];
  for (const plant of plants) {
    Deno.mkdirSync(`${path}/recent`, { recursive: true });
    plant(`${path}/recent/${nameAt(0).slice(0, 16)}`);
    await using bus = new DirectoryBus(path, { clock });
    await bus.publish("n", "");
    assert.equal(Deno.readTextFileSync(target), "mine");
    assert.deepEqual(Array.from(Deno.readDirSync(directory.path), ({ name }) => name).sort(), ["bus", "target"]);
    Deno.removeSync(path, { recursive: true });
  }
  Deno.mkdirSync(path);
  Deno.mkdirSync(`${directory.path}/elsewhere`);
  Deno.symlinkSync(`${directory.path}/elsewhere`, `${path}/recent`);
  await using bus = new DirectoryBus(path, { clock });
  await bus.publish("n", "");
  assert.deepEqual([...Deno.readDirSync(`${directory.path}/elsewhere`)], []);
});

Deno.test("a reader reads the same amount at once however many files other users have added", () => {
  const readAtOnce = (files: number) => {
    using directory = temporaryDirectory();
    using reader = new RecentNamesReader(directory.path);
    Deno.mkdirSync(`${directory.path}/recent`);
    const lines = `${nameAt(0)}\n`.repeat(20_000);
    for (let i = 0; i < files; i++) Deno.writeTextFileSync(`${directory.path}/recent/2026-05-03T03:0${i}`, lines);
    const first = reader.read().length;
    let all = first;
    for (let count; (count = reader.read().length) > 0;) all += count;
    assert.equal(all, files * 20_000);
    return first;
  };
  assert.equal(readAtOnce(5), readAtOnce(1));
});
