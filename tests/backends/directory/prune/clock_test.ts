/** Prune after a clock was ahead, and while the clock advances. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { formatName, parseNameTime } from "../../../../lib/backends/store/event_name.ts";
import type { PruneLimits } from "../../../../mod.ts";
import { secondsLater } from "../../../support/clock.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { awaitReady } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { listNames, make, nameAt } from "../bus_files.ts";

const YEAR_MS = 365 * 86_400_000;
const AHEAD = [0, 1, 2].map((i) => formatName(BigInt(Date.now() + YEAR_MS + i) * 1_000_000n, "n"));
const PRESENT = [0, 1, 2].map((i) => nameAt(i));

/** Lets some batches of events arrive in their order, and returns those that prune leaves. */
async function pruneAfter(batches: readonly string[][], limits: PruneLimits): Promise<string[]> {
  using directory = temporaryDirectory();
  for (const batch of batches) {
    make(directory.path, batch, "x");
    await pruneDirectory(directory.path, {});
  }
  await pruneDirectory(directory.path, limits);
  return listNames(directory.path);
}

Deno.test("prune removes events dated in the future when later arrivals fill the limit", async () => {
  assert.deepEqual(await pruneAfter([AHEAD, PRESENT], { keep: 4 }), [...PRESENT, AHEAD[2]]);
  assert.deepEqual(await pruneAfter([AHEAD, PRESENT], { maxBytes: 600 }), PRESENT.slice(1));
  assert.deepEqual(await pruneAfter([AHEAD], { keep: 1 }), [AHEAD[2]]);
});

Deno.test("prune keeps the present events when those dated in the future have later numbers", async () => {
  assert.deepEqual(await pruneAfter([PRESENT, AHEAD], { keep: 2 }), [...PRESENT.slice(1), ...AHEAD.slice(1)]);
});

Deno.test("prune removes an event dated in the future when a later arrival has been stored for too long", async () => {
  using _clock = secondsLater(2 * 3600);
  assert.deepEqual(await pruneAfter([[AHEAD[0]], PRESENT, [AHEAD[1]]], { olderThanMs: 3_600_000 }), [AHEAD[1]]);
});

Deno.test("prune keeps an event dated in the future when old events are copied in after it", async () => {
  // The latest event stays with it.
  assert.deepEqual(await pruneAfter([[AHEAD[0]], PRESENT], { olderThanMs: 3_600_000 }), [PRESENT[2], AHEAD[0]]);
});

Deno.test("prune goes by the date or the write of an event when the other is in the future", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, [PRESENT[0], ...AHEAD]);
  Deno.utimeSync(`${path}/events/${PRESENT[0]}`, 0, new Date(Date.now() + YEAR_MS));
  Deno.utimeSync(`${path}/events/${AHEAD[0]}`, 0, 0);
  Deno.utimeSync(`${path}/events/${AHEAD[1]}`, 0, new Date());
  await pruneDirectory(path, { olderThanMs: 3_600_000 });
  assert.deepEqual(listNames(path), AHEAD.slice(1));
});

Deno.test("the summary names the last arrival as pruned when an earlier one was dated in the future", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  for (const name of [AHEAD[0], nameAt(0, "other")]) {
    make(path, [name]);
    await pruneDirectory(path, { keep: 0 });
  }
  await using bus = new DirectoryBus(path);
  assert.equal((await bus.totals()).pruned, parseNameTime(nameAt(0)));
});

Deno.test("a forced prune records an event as an expired job when it expires during the run", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await (await awaitReady(bus.work("g", "n"))).return();
  await bus.publish("first", "");
  const { id } = await bus.publish("n", "", { ttlMs: 600_000 });
  await bus.publish("n", "never expires");
  using clocks = new DisposableStack();
  await bus.prune({
    rules: [{ filter: "first", keep: 0 }, { keep: 0 }],
    force: true,
    onProgress: ({ phase }) => void (phase === "removing" && clocks.use(secondsLater(1000))),
  });
  assert.deepEqual([listNames(directory.path), (await bus.groups.job("g", id))?.state], [[], "expired"]);
});
