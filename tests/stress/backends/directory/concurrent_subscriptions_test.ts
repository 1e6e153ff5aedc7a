/**
 * Subscriptions to a large directory must not block their process. The clock of these tests only moves when work is
 * done.
 */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { yieldToEventLoop } from "../../../../lib/platform/async/event_loop.ts";
import { make, nameAt } from "../../../backends/directory/bus_files.ts";
import { takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { steppedClock, turnsDuring } from "../../../support/turns.ts";

steppedClock(0.1);

Deno.test("subscriptions that begin together in 10,000 new events let other tasks run in between", async () => {
  using directory = temporaryDirectory();
  make(directory.path, Array.from({ length: 10_000 }, (_, i) => nameAt(i)));
  await using bus = new DirectoryBus(directory.path);
  const subscriptions = Array.from({ length: 20 }, () => bus.subscribe("n", { from: "start" }));
  const turns = await turnsDuring(Promise.all(subscriptions.map(({ ready }) => ready)));
  // Each transaction numbers 500 events.
  assert(turns >= 20, `other tasks had ${turns} turns`);
  for (const subscription of subscriptions) assert.deepEqual(await takeTexts(subscription, 1), [nameAt(0)]);
});

Deno.test("if many subscriptions ask for the last events at once, they look at each file once, and take turns", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 3000 }, (_, i) => nameAt(i, `n.${i}`));
  make(directory.path, names);
  await using bus = new DirectoryBus(directory.path);
  await bus.subscribe("n.*", { from: "latest" }).next();
  const { lstatSync } = Deno;
  let looks = 0;
  Deno.lstatSync = (path) => {
    if (String(path).includes("_n.")) looks++;
    return lstatSync(path);
  };
  try {
    const subscriptions = Array.from({ length: 20 }, () => bus.subscribe("n.*", { from: "latest" }));
    const turns = await turnsDuring(Promise.all(subscriptions.map(({ ready }) => ready)));
    // Each subscription reads 12 pages, and a turn has room for 20.
    assert(turns >= 10, `other tasks had ${turns} turns`);
    assert(looks < 2 * names.length, `they looked ${looks} times at ${names.length} files`);
    for (const subscription of subscriptions) assert.deepEqual(await takeTexts(subscription, 2), names.slice(0, 2));
  } finally {
    Deno.lstatSync = lstatSync;
  }
  // The subscriptions were still looking for more events.
  await bus.close();
  await yieldToEventLoop();
});

Deno.test("other tasks run while a subscriber passes thousands of events that were removed", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 3000 }, (_, i) => nameAt(i));
  make(directory.path, names);
  await using bus = new DirectoryBus(directory.path);
  await using events = bus.subscribe("n", { from: "start", onGap: () => {} });
  await events.next();
  for (const name of names.slice(1, -1)) Deno.removeSync(`${directory.path}/events/${name}`);
  const next = takeTexts(events, 1);
  const turns = await turnsDuring(next);
  // The subscriber looks for at least a page of files, and a turn has room for 20.
  assert(turns >= 10, `other tasks had ${turns} turns`);
  assert.deepEqual(await next, names.slice(-1));
});
