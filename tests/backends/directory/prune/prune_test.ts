import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { formatName } from "../../../../lib/backends/store/event_name.ts";
import { BusError } from "../../../../mod.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { listNames, make, nameAt } from "../bus_files.ts";
import { shiftArrivals } from "../scripted_watch.ts";

const HOUR_MS = 3_600_000;

/** Returns the name of an event that is dated a number of milliseconds ago. */
function nameAgo(milliseconds: number): string {
  return formatName(BigInt(Math.floor(Date.now() - milliseconds)) * 1_000_000n, "n");
}

Deno.test("prune removes the oldest events beyond each limit, and beyond several limits", async () => {
  const old = [nameAgo(3 * HOUR_MS), nameAgo(2 * HOUR_MS)];
  const recent = [nameAgo(4000), nameAgo(3000), nameAgo(2000)];
  const all = [...old, ...recent];
  const ten = "0123456789";
  const size = ten.length + "n".length + 256;
  for (
    const [limits, stay] of [
      [{}, 5],
      [{ olderThanMs: HOUR_MS }, 3],
      [{ olderThanMs: 10 * HOUR_MS }, 5],
      [{ olderThanMs: 0 }, 0],
      [{ keep: 4 }, 4],
      [{ keep: 5 }, 5],
      [{ keep: 1 }, 1],
      [{ maxBytes: 5 * size }, 5],
      [{ maxBytes: 5 * size - 1 }, 4],
      [{ maxBytes: size }, 1],
      [{ maxBytes: size - 1 }, 0],
      [{ olderThanMs: HOUR_MS, keep: 4, maxBytes: 4.5 * size }, 3],
      [{ olderThanMs: HOUR_MS, keep: 2, maxBytes: 4.5 * size }, 2],
      [{ olderThanMs: HOUR_MS, keep: 2, maxBytes: 1.5 * size }, 1],
    ] as const
  ) {
    using directory = temporaryDirectory();
    make(directory.path, all, ten);
    if ("olderThanMs" in limits && limits.olderThanMs === 0) {
      const past = new Date(Date.now() - 1000);
      for (const name of all) Deno.utimeSync(`${directory.path}/events/${name}`, past, past);
    }
    const kept = { ahead: 0, arrivedLater: 0, unfinished: 0, blockingGroups: [], retained: 0, latest: 0 };
    const expected = { events: 5 - stay, bytes: size * (5 - stay), orphans: 0, ...kept };
    assert.deepEqual(
      await pruneDirectory(directory.path, { ...limits, dryRun: true }),
      expected,
      JSON.stringify(limits),
    );
    assert.deepEqual(listNames(directory.path), all);
    assert.deepEqual(await pruneDirectory(directory.path, limits), expected, JSON.stringify(limits));
    assert.deepEqual(listNames(directory.path), all.slice(5 - stay), JSON.stringify(limits));
    assert.deepEqual((await pruneDirectory(directory.path, limits)).events, 0);
  }
});

Deno.test("prune removes neither the last event dated in the future nor files that are not events", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const events = [nameAt(0), nameAt(1), nameAt(2), "2999-01-01T00:00:00,000000000+00:00_n"];
  const ahead = ["2999-01-01T00:00:01,000000000+00:00_n"];
  make(path, [...events, "README", ...ahead]);
  Deno.mkdirSync(`${path}/events/${nameAt(3)}`);
  new Deno.Command("mkfifo", { args: [`${path}/events/${nameAt(4)}`] }).outputSync();
  new Deno.Command("bash", { args: ["-c", `touch "$1/${nameAt(5)}"$'\\xff'`, "-", `${path}/events`] }).outputSync();
  const others = listNames(path).filter((name) => !events.includes(name));
  const { events: count, ahead: left } = await pruneDirectory(path, { keep: 1, olderThanMs: HOUR_MS });
  assert.deepEqual([count, left], [4, 1]);
  assert.deepEqual(listNames(path), others);
});

Deno.test("prune removes a new event with an old date because of `keep`, but not because of its age", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { clock: () => 1_777_777_777_000_000_000n });
  const { id } = await bus.publish("n", "x");
  assert.equal((await pruneDirectory(directory.path, { olderThanMs: HOUR_MS })).events, 0);
  const newer = nameAgo(1000);
  make(directory.path, [newer]);
  await pruneDirectory(directory.path, { keep: 1 });
  assert.deepEqual(listNames(directory.path), [newer]);
  assert.notEqual(id, newer);
});

Deno.test("prune removes files in tmp/ after an hour", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, [nameAt(0)]);
  Deno.mkdirSync(`${path}/tmp/directory`, { recursive: true });
  for (const [name, age] of [["old", 61], [nameAt(0), 62], ["young", 59], ["ahead", -59], ["wrong", -61]] as const) {
    Deno.writeTextFileSync(`${path}/tmp/${name}`, "x");
    const time = new Date(Date.now() - age * 60_000);
    Deno.utimeSync(`${path}/tmp/${name}`, time, time);
  }
  assert.equal((await pruneDirectory(path, { dryRun: true })).orphans, 3);
  assert.equal((await pruneDirectory(path, { olderThanMs: 1e12 })).orphans, 3);
  assert.deepEqual(Array.from(Deno.readDirSync(`${path}/tmp`), ({ name }) => name).sort(), [
    "ahead",
    "directory",
    "young",
  ]);
});

Deno.test("prune removes an old temporary file beside events/, but no file of a user", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, []);
  const names = [`unfinished-pruned-${crypto.randomUUID()}`, "unfinished-notes"];
  for (const name of names) {
    Deno.writeTextFileSync(`${path}/${name}`, "x");
    Deno.utimeSync(`${path}/${name}`, 1, 1);
  }
  await pruneDirectory(path, {});
  const left = Array.from(Deno.readDirSync(path), ({ name }) => name);
  assert.deepEqual(names.filter((name) => left.includes(name)), ["unfinished-notes"]);
});

Deno.test("prune removes the record of an event's buses, also if the event was removed by hand", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const ids: string[] = [];
  for (let i = 0; i < 4; i++) ids.push((await bus.publish("n", `${i}`, { via: ["0".repeat(32)] })).id);
  const ways = () => Array.from(Deno.readDirSync(`${path}/via`), ({ name }) => name).sort();
  assert.deepEqual(ways(), ids);
  await pruneDirectory(path, { keep: 3, dryRun: true });
  assert.deepEqual(ways(), ids);
  await pruneDirectory(path, { keep: 3 });
  assert.deepEqual(ways(), ids.slice(1));
  Deno.removeSync(`${path}/events/${ids[1]}`);
  using _ = shiftArrivals(() => -61 * 60_000);
  assert.deepEqual((await pruneDirectory(path, {})).orphans, 0);
  assert.deepEqual(ways(), ids.slice(2));
});

Deno.test("prune looks for no missing file to keep the headers of a stored event", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  const { id } = await bus.publish("n", "", { headers: { by: "ann" } });
  const { lstatSync } = Deno;
  const paths: string[] = [];
  using _ = replaceMethod(Deno, "lstatSync", (path) => (paths.push(`${path}`), lstatSync(path)));
  await pruneDirectory(directory.path, {});
  const wasChecked = (parent: string) => paths.some((path) => path.endsWith(`/${parent}/${id}`));
  assert.deepEqual([wasChecked("events"), wasChecked("tmp")], [true, false]);
});

for (const checks of [1, 2, 3]) {
  Deno.test(`prune keeps the old headers of an event that is renamed into place before check ${checks}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await using bus = new DirectoryBus(path, { sync: false });
    const { id } = await bus.publish("n", "", { headers: { by: "ann" } });
    Deno.renameSync(`${path}/events/${id}`, `${path}/tmp/${id}`);
    using _age = shiftArrivals(() => -2 * HOUR_MS);
    const { lstatSync } = Deno;
    // The first check of this name is that of the age of its file in `tmp/`.
    let count = -1;
    using _rename = replaceMethod(Deno, "lstatSync", (file) => {
      if (`${file}`.endsWith(id) && ++count === checks) Deno.renameSync(`${path}/tmp/${id}`, `${path}/events/${id}`);
      return lstatSync(file);
    });
    await pruneDirectory(path, {});
    assert.deepEqual(Array.from(Deno.readDirSync(`${path}/headers`), ({ name }) => name), [id]);
  });
}

Deno.test("prune fails without creating anything if the directory is not a bus", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  for (
    const [bus, reason] of [
      [`${path}/missing`, "there is no such directory"],
      [path, "it is not a bus, since it has no events/"],
      [`${path}/file`, "it is not a directory"],
    ]
  ) {
    Deno.writeTextFileSync(`${path}/file`, "");
    await assert.rejects(pruneDirectory(bus, { keep: 1 }), new BusError("failed", `cannot prune ${bus}: ${reason}`));
  }
  assert.deepEqual(Array.from(Deno.readDirSync(path), ({ name }) => name), ["file"]);
});

Deno.test("if the disk lists an event twice, prune counts it once", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 20 }, (_, i) => nameAt(i));
  make(directory.path, names);
  const { readDir } = Deno;
  try {
    Deno.readDir = async function* (path) {
      for (let time = 0; time < 2; time++) yield* readDir(path);
    };
    assert.equal((await pruneDirectory(directory.path, { keep: 10 })).events, 10);
  } finally {
    Deno.readDir = readDir;
  }
  assert.deepEqual(listNames(directory.path), names.slice(10));
});
