/** Prunes of thousands of events, beside other prunes and subscribers. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../../lib/backends/mod.ts";
import { cursorAtStart, listNames, make, nameAt, readStored } from "../../../../backends/directory/bus_files.ts";
import { within } from "../../../../support/deadline.ts";
import { pruneDirectory } from "../../../../support/prune.ts";
import { takeTexts } from "../../../../support/reading.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

Deno.test("prune keeps the newest events, whether they are from one second or from many", async () => {
  using directory = temporaryDirectory();
  // The files are neither created nor listed in order.
  const names = Array.from({ length: 500 }, (_, i) => nameAt((i * 37) % 500 * 7));
  make(directory.path, names, "x");
  const sorted = names.toSorted();
  for (const keep of [493, 350, 349, 100, 7, 1]) {
    await pruneDirectory(directory.path, { keep });
    assert.deepEqual(listNames(directory.path), sorted.slice(-keep));
  }
});

Deno.test("a cancelled prune has recorded the events that it has removed", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 1000 }, (_, i) => nameAt(i));
  make(directory.path, names);
  const cursor = await cursorAtStart(directory.path);
  const stop = new AbortController();
  const onProgress = ({ phase, done }: { phase: string; done: number }) => {
    if (phase === "removing" && done === 300) stop.abort();
  };
  const { events } = await pruneDirectory(directory.path, { keep: 1, signal: stop.signal, onProgress });
  assert(events >= 300 && events < names.length - 1, `it has removed ${events} events`);
  assert.deepEqual(listNames(directory.path), names.slice(events));
  assert.deepEqual(await readStored(directory.path, { cursor }), [`gap ${names[events - 1]}`, ...names.slice(events)]);
});

Deno.test("several prunes at the same time remove each event once", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 2000 }, (_, i) => nameAt(i));
  make(directory.path, names);
  const cursor = await cursorAtStart(directory.path);
  const runs = await Promise.all(Array.from({ length: 4 }, () => pruneDirectory(directory.path, { keep: 10 })));
  assert.equal(runs.reduce((sum, { events }) => sum + events, 0), 1990);
  assert.deepEqual(await readStored(directory.path, { cursor }), [`gap ${names[1989]}`, ...names.slice(-10)]);
});

Deno.test("a subscriber that keeps up receives every event during a prune, and no gap error", async () => {
  using directory = temporaryDirectory();
  make(directory.path, Array.from({ length: 2000 }, (_, i) => nameAt(i)));
  await using writer = new DirectoryBus(directory.path);
  await using reader = new DirectoryBus(directory.path);
  await using live = reader.subscribe("live");
  await live.ready;
  let isOver = false;
  const pruning = pruneDirectory(directory.path, { keep: 50 }).finally(() => isOver = true);
  let sent = 0;
  while (!isOver) {
    await writer.publish("live", `${sent++}`);
    if (sent % 5 === 0) {
      assert.deepEqual(
        await takeTexts(live, 5),
        ["5", "4", "3", "2", "1"].map((n) => `${sent - +n}`),
      );
    }
  }
  assert((await within(pruning, "the end")).events >= 1950);
});
