/** On a full disk, events can be removed, and the gaps are exact, also after a kill. */
import { DirectoryBus, prune } from "../../../lib/backends/directory/mod.ts";
import { nameAt, namesIn, readStored } from "../../backends/directory/bus_files.ts";
import { fillRest, isFull, smallDisk } from "../../support/small_disk.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";
import assert from "node:assert/strict";

/** Creates old events until the disk is full. */
function fill(bus: string, payload: string): string[] {
  const names: string[] = [];
  try {
    for (;; names.push(nameAt(names.length))) {
      Deno.writeTextFileSync(`${bus}/events/${nameAt(names.length)}`, payload);
    }
  } catch (error) {
    assert(isFull(error));
  }
  // The last file has no payload.
  if (exists(`${bus}/events/${nameAt(names.length)}`)) Deno.removeSync(`${bus}/events/${nameAt(names.length)}`);
  return names;
}

/** Checks that exactly the removed events are recorded as removed. */
async function assertExact(path: string, all: readonly string[]): Promise<void> {
  const there = namesIn(path);
  const gone = all.filter((name) => !there.includes(name));
  const readAfter = (after = nameAt(-1e6)) => readStored(path, { from: { after } });
  assert.deepEqual(
    await readAfter(gone.at(-1)),
    there,
    "a subscriber that has received the removed events gets no gap",
  );
  if (gone.length > 0) assert.deepEqual(await readAfter(gone.at(-2)), [`gap ${gone.at(-1)}`, ...there]);
}

const DISKS = [
  ["has no blocks left", "size=1m", "x".repeat(5000)],
  ["has no inodes left", "size=16m,nr_inodes=300", "x"],
  ["has no inodes left, with events that are empty", "size=16m,nr_inodes=300", ""],
] as const;

for (const [what, options, payload] of DISKS) {
  Deno.test(`prune makes room on a disk that ${what}`, async () => {
    for (const isFirst of [true, false]) {
      using disk = smallDisk(options);
      const path = `${disk.path}/bus`;
      Deno.mkdirSync(`${path}/events`, { recursive: true });
      Deno.mkdirSync(`${path}/tmp`);
      let first: string[] = [];
      if (!isFirst) {
        // A long record exists already.
        for (let i = 0; i < 100; i++) Deno.writeTextFileSync(`${path}/events/${nameAt(i - 1000)}`, "");
        first = namesIn(path);
        await prune(path, { keep: 1 });
      }
      const before = namesIn(path);
      const names = [...before, ...fill(path, payload)];
      fillRest(disk.path);
      assert.throws(() => Deno.writeTextFileSync(`${path}/tmp/x`, "x"), isFull);
      const { events, bytes } = await prune(path, { keep: 10 });
      assert.equal(events, names.length - 10);
      assert.equal(bytes, payload.length * (names.length - before.length - 10));
      assert.deepEqual(namesIn(path), names.slice(-10));
      await assertExact(path, [...first, ...names.filter((name) => !first.includes(name))]);
      assert.deepEqual([...Deno.readDirSync(path)].map(({ name }) => name).sort(), ["events", "pruned", "tmp"]);
      await using bus = new DirectoryBus(path);
      await bus.publish("n", payload);
    }
  });

  Deno.test(`a prune that is killed on a disk that ${what} leaves exactly the right gaps`, async () => {
    const program = `
        import { prune } from ${
      JSON.stringify(new URL("../../../lib/backends/directory/mod.ts", import.meta.url).href)
    };
        let left = Number(Deno.args[1]);
        for (const name of ["linkSync", "renameSync", "removeSync", "openSync"]) {
          const does = Deno[name];
          Deno[name] = (...args) => {
            if (left-- === 0) Deno.kill(Deno.pid, "SIGKILL");
            return does(...args);
          };
        }
        const { truncateSync } = Deno.FsFile.prototype;
        Deno.FsFile.prototype.truncateSync = function () {
          if (left-- === 0) Deno.kill(Deno.pid, "SIGKILL");
          return truncateSync.call(this);
        };
        await prune(Deno.args[0], { keep: 10 });`;
    using directory = temporaryDirectory();
    Deno.writeTextFileSync(`${directory.path}/program.ts`, program);
    for (const moment of [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 12, 15, 20, 30, 70, 80, 90]) {
      using disk = smallDisk(options);
      const path = `${disk.path}/bus`;
      Deno.mkdirSync(`${path}/events`, { recursive: true });
      Deno.mkdirSync(`${path}/tmp`);
      const names = fill(path, payload);
      fillRest(disk.path);
      const args = ["run", "-A", "--no-check", `${directory.path}/program.ts`, path, `${moment}`];
      const { signal, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
      assert.equal(signal, "SIGKILL", new TextDecoder().decode(stderr));
      await assertExact(path, names);
      // The next prune finishes the work.
      await prune(path, { keep: 5 });
      assert.deepEqual(namesIn(path), names.slice(-5));
      await assertExact(path, names);
      assert.deepEqual([...Deno.readDirSync(path)].map(({ name }) => name).sort(), ["events", "pruned", "tmp"]);
    }
  });
}

Deno.test("if two processes prune a full disk, the gaps stay exact", async () => {
  using disk = smallDisk("size=16m,nr_inodes=300");
  const path = `${disk.path}/bus`;
  for (const part of ["events", "tmp"]) Deno.mkdirSync(`${path}/${part}`, { recursive: true });
  const names = fill(path, "x");
  fillRest(disk.path);
  const results = await Promise.allSettled([prune(path, { keep: 100 }), prune(path, { keep: 10 })]);
  // There is no room for the usual lock, so each may find that the other has changed the record, and stop.
  for (const result of results) {
    if (result.status === "rejected") assert.match(result.reason.message, /another process/);
  }
  assert(namesIn(path).length < names.length);
  await assertExact(path, names);
  await prune(path, { keep: 10 });
  assert.deepEqual(namesIn(path), names.slice(-10));
  await assertExact(path, names);
});
