/** A gap that arises while the hub is down after a kill. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../../lib/backends/mod.ts";
import { Spoke } from "../../../../../lib/spoke/mod.ts";
import { RestartedHub } from "../../../../servers/hub/running_hub.ts";
import { within } from "../../../../support/deadline.ts";
import { pruneDirectory } from "../../../../support/prune.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

Deno.test("a Spoke that was away while events were removed reports a gap once", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using hub = await RestartedHub.start(path);
  await using bus = new DirectoryBus(path);
  await using spoke = new Spoke(hub.url);
  const told: unknown[] = [];
  const came = (count: number) => {
    const { promise, resolve } = Promise.withResolvers<void>();
    const look = () => told.length >= count && resolve();
    spoke.addEventListener("n", look);
    look();
    return within(promise, `${count} things`);
  };
  spoke.addEventListener("__missed", ({ detail }) => told.push(detail.reason));
  spoke.addEventListener("n", ({ detail }) => told.push(detail));
  await spoke.ready;
  await bus.publish("n", "1");
  await came(1);
  await hub.kill();
  const ids: string[] = [];
  for (const payload of ["2", "3", "4"]) ids.push((await bus.publish("n", payload)).id);
  await pruneDirectory(path, { keep: 1 });
  await hub.restart();
  await came(3);
  assert.deepEqual([told[0], told[2]], [1, 4]);
  assert(String(told[1]).includes(`up to ${JSON.stringify(ids[1])} were removed`), String(told[1]));
  // This time, the client has received the event that is removed, so it gets no gap.
  await hub.kill();
  await bus.publish("n", "5");
  await pruneDirectory(path, { keep: 1 });
  await hub.restart();
  await came(4);
  assert.deepEqual(told.slice(3), [5]);
});
