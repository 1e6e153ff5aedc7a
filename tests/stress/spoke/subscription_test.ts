/** The subscriptions of a Spoke whose hub is killed. */
import assert from "node:assert/strict";
import { type BusError, Spoke } from "../../../lib/spoke/mod.ts";
import { RestartedHub } from "../../servers/hub/running_hub.ts";
import { announced } from "../../spoke/announced.ts";
import { details } from "../../spoke/reading.ts";
import { REJECT_ON_LOSS } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a subscription has stored events, then live ones, each once, also across a restart of the hub", async () => {
  using directory = temporaryDirectory();
  await using hub = await RestartedHub.start(directory.path);
  await using spoke = new Spoke(hub.url);
  const live = spoke.subscribe("n");
  const numbers = Array.from({ length: 100 }, (_, n) => n);
  for (const n of numbers.slice(0, 10)) await spoke.publish("n", n);
  const recent = spoke.subscribe("n", { from: { last: 3 } });
  await recent.ready;
  const all = spoke.subscribe("n", { from: "start" });
  for (const n of numbers.slice(10, 50)) await spoke.publish("n", n);
  await hub.kill();
  await hub.restart();
  for (const n of numbers.slice(50)) await spoke.publish("n", n);
  assert.deepEqual(await details(all, 100), numbers);
  assert.deepEqual(await details(recent, 93), numbers.slice(7));
  assert.deepEqual(await details(live, 100), numbers);
});

Deno.test("a subscription continues after a restart of its hub on mem:, unless its onGap throws", async () => {
  await using hub = await RestartedHub.start("mem:");
  await using spoke = new Spoke(hub.url);
  const gaps: BusError[] = [];
  const [strict, lenient] = [REJECT_ON_LOSS.onGap, (gap: BusError) => gaps.push(gap)].map((onGap) =>
    spoke.subscribe("n", { onGap })
  );
  await spoke.publish("n", 1);
  assert.deepEqual(await details(lenient, 1), [1]);
  const missed = announced(spoke, "__missed");
  await hub.kill();
  await hub.restart();
  await missed;
  await spoke.publish("n", 2);
  assert.deepEqual(await details(strict, 1), [1]);
  await assert.rejects(strict.next(), { code: "gap" });
  assert.deepEqual([await details(lenient, 1), gaps.length], [[2], 1]);
});
