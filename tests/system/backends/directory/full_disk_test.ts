/** On a full disk, events can be removed, and the gaps are exact, also after a kill. */
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { listNames, nameAt, readStored } from "../../../backends/directory/bus_files.ts";
import { fillRest, isFull, smallDisk } from "../../../support/small_disk.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import assert from "node:assert/strict";
import { pruneDirectory } from "../../../support/prune.ts";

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

/** Returns the position before all events. The bus has an index from then on. */
async function readPosition(path: string): Promise<string> {
  await using bus = new DirectoryBus(path);
  // An index without events has no positions of its own.
  await bus.publish("other", "");
  const events = bus.subscribe("n", { resumable: true, until: "now" });
  await events.ready;
  Deno.removeSync(`${path}/events/${listNames(path).at(-1)}`);
  return events.position ?? "";
}

/** Checks that exactly the removed events are reported as removed, once there is room for a subscriber. */
async function assertExact(path: string, all: readonly string[], position: string): Promise<void> {
  assert(
    new Deno.Command("mount", { args: ["-o", "remount,size=64m,nr_inodes=9999", `${path}/..`] }).outputSync().success,
  );
  const there = listNames(path);
  const gone = all.filter((name) => !there.includes(name));
  const readAfter = (after: string) => readStored(path, { from: { after } }, "n");
  assert.deepEqual(await readAfter(position), [...gone.slice(-1).map((name) => `gap ${name}`), ...there]);
  if (gone.length === 0) return;
  assert.deepEqual(await readAfter(gone[gone.length - 1]), there, "a subscriber that has received them gets no gap");
}

const DISKS = [
  ["has no blocks left", "size=1m", "x".repeat(5000)],
  ["has no inodes left", "size=16m,nr_inodes=300", "x"],
  ["has no inodes left, with events that are empty", "size=16m,nr_inodes=300", ""],
] as const;

for (const [what, options, payload] of DISKS) {
  Deno.test(`prune makes room on a disk that ${what}`, async () => {
    for (const hasIndex of [false, true]) {
      using disk = smallDisk(options);
      const path = `${disk.path}/bus`;
      for (const part of ["events", "tmp"]) Deno.mkdirSync(`${path}/${part}`, { recursive: true });
      const position = hasIndex ? await readPosition(path) : nameAt(-1);
      const names = fill(path, payload);
      fillRest(disk.path);
      assert.throws(() => Deno.writeTextFileSync(`${path}/tmp/x`, "x"), isFull);
      assert.deepEqual(await readStored(path, { from: "start" }), names);
      fillRest(disk.path);
      const { events, bytes } = await pruneDirectory(path, { keep: 10 });
      assert.deepEqual([events, bytes], [names.length - 10, (payload.length + 257) * (names.length - 10)]);
      assert.deepEqual(listNames(path), names.slice(-10));
      await using bus = new DirectoryBus(path);
      Deno.removeSync(`${path}/events/${(await bus.publish("other", payload)).id}`);
      await assertExact(path, names, position);
    }
  });

  Deno.test(`a prune that is killed on a disk that ${what} leaves exactly the right gaps`, async () => {
    const program = `
        import { pruneDirectory } from "${import.meta.resolve("../../../support/prune.ts")}";
        let left = Number(Deno.args[1]);
        for (const name of ["linkSync", "renameSync", "removeSync", "openSync"]) {
          const does = Deno[name];
          Deno[name] = (...args) => {
            if (left-- === 0) Deno.kill(Deno.pid, "SIGKILL");
            return does(...args);
          };
        }
        await pruneDirectory(Deno.args[0], { keep: 10 });`;
    using directory = temporaryDirectory();
    Deno.writeTextFileSync(`${directory.path}/program.ts`, program);
    for (const moment of [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 12, 15, 20, 31, 60, 71]) {
      using disk = smallDisk(options);
      const path = `${disk.path}/bus`;
      Deno.mkdirSync(`${path}/events`, { recursive: true });
      Deno.mkdirSync(`${path}/tmp`);
      const position = await readPosition(path);
      const names = fill(path, payload);
      fillRest(disk.path);
      const args = ["run", "-A", "--no-check", `${directory.path}/program.ts`, path, `${moment}`];
      const { signal, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
      assert.equal(signal, "SIGKILL", new TextDecoder().decode(stderr));
      if (moment % 2 === 0) {
        // The next prune finishes the work.
        await pruneDirectory(path, { keep: 5 });
        assert.deepEqual(listNames(path), names.slice(-5));
      }
      await assertExact(path, names, position);
    }
  });
}

Deno.test("if two processes prune a full disk, the gaps stay exact", async () => {
  using disk = smallDisk("size=16m,nr_inodes=300");
  const path = `${disk.path}/bus`;
  for (const part of ["events", "tmp"]) Deno.mkdirSync(`${path}/${part}`, { recursive: true });
  const position = await readPosition(path);
  const names = fill(path, "x");
  fillRest(disk.path);
  const results = await Promise.all([pruneDirectory(path, { keep: 100 }), pruneDirectory(path, { keep: 10 })]);
  assert.equal(results[0].events + results[1].events, names.length - 10);
  assert.deepEqual(listNames(path), names.slice(-10));
  await assertExact(path, names, position);
});
