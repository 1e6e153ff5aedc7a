/** Retention: a server prunes its directory while it runs. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { realTime } from "../../../../lib/platform/time/clock.ts";
import { until } from "../../../support/deadline.ts";
import { startListening } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { countListings, listNames, make, nameAt } from "../../../backends/directory/bus_files.ts";

/** Records the delays of all timers but those of the scheduler, and replaces those of a second and more by 5 ms. */
function hurry(): Disposable & { readonly waits: number[] } {
  const { setTimeout } = realTime;
  const waits: number[] = [];
  realTime.setTimeout = (run, wait = 0) => {
    if (new Error().stack?.includes("#runScheduler")) return setTimeout(run, wait);
    waits.push(wait);
    return setTimeout(run, wait >= 1000 ? 5 : wait);
  };
  return { waits, [Symbol.dispose]: () => void (realTime.setTimeout = setTimeout) };
}

Deno.test("retention keeps a directory within its limits until it is disposed of", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  using hurried = hurry();
  const said: string[] = [];
  await using bus = new DirectoryBus(path);
  {
    await using _ = new DirectoryBus(path, { retention: { keep: 2 }, log: (message) => said.push(message) });
    await until("a second look", () => hurried.waits.filter((wait) => wait === 1000).length >= 2);
    const ids: string[] = [];
    for (let round = 0; round < 3; round++) {
      for (let i = 0; i < 5; i++) ids.push((await bus.publish("n", String(i))).id);
      await until("two events", () => listNames(path).length === 2);
      assert.deepEqual(listNames(path), ids.slice(-2));
    }
  }
  await bus.publish("n", "kept");
  const count = hurried.waits.length;
  await new Promise((resolve) => setTimeout(resolve, 50));
  assert.equal(listNames(path).length, 3);
  assert.equal(hurried.waits.length, count, "retention no longer waits");
  assert.deepEqual(said, []);
});

Deno.test("retention looks at an unchanged directory only as often as events become too old", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, [nameAt(0), nameAt(1)]);
  Deno.utimeSync(`${path}/events`, 0, 0);
  using listings = countListings();
  using hurried = hurry();
  await using _ = new DirectoryBus(path, { retention: { keep: 2, olderThanMs: 1e15 }, log: assert.fail });
  await until("many turns", () => hurried.waits.length > 20);
  const before = listings.count;
  await until("many more", () => hurried.waits.length > 40);
  assert.equal(listings.count, before);
  make(path, [nameAt(2)]);
  await until("two events", () => listNames(path).length === 2);
});

Deno.test("retention looks again soon after its first look was interrupted", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, Array.from({ length: 100 }, (_, i) => nameAt(i)));
  const { readDir } = Deno;
  let looks = 0;
  Deno.readDir = (directory) => {
    // Other programs use the CPU.
    for (const end = performance.now() + 200; looks === 0 && performance.now() < end;);
    looks++;
    return readDir(directory);
  };
  try {
    using hurried = hurry();
    await using _ = new DirectoryBus(path, { retention: { keep: 100 }, log: assert.fail });
    await until("a wait", () => hurried.waits.some((wait) => wait >= 100));
    assert(Math.max(...hurried.waits) < 1000, `it waits ${Math.max(...hurried.waits)} ms`);
  } finally {
    Deno.readDir = readDir;
  }
});

Deno.test("retention logs an error once, and continues when it can", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  using hurried = hurry();
  make(path, [nameAt(0), nameAt(1)]);
  Deno.symlinkSync(path, `${path}/tmp`);
  const said: string[] = [];
  await using _ = new DirectoryBus(path, { retention: { keep: 1 }, log: (message) => said.push(message) });
  await until("three attempts", () => hurried.waits.filter((wait) => wait === 5000).length >= 3);
  assert.equal(said.length, 1);
  assert.match(said[0], /^cannot prune .* is a symbolic link/);
  Deno.removeSync(`${path}/tmp`);
  await until("one event", () => listNames(path).length === 1);
});

Deno.test("the metrics of a hub report that its retention is behind when events cannot be removed", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, [nameAt(0), nameAt(1)]);
  Deno.symlinkSync(path, `${path}/via`);
  const { running, address } = await startListening("hub", ["--listen", "0", "--retention", "keep=1", path]);
  await using _ = running;
  await until(
    "the metric",
    async () => /^ollie_retention_behind 1/m.test(await (await fetch(`${address}/metrics`)).text()),
  );
});
