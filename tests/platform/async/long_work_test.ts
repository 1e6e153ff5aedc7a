/** The long work that clients ask for. */
import assert from "node:assert/strict";
import { yieldToEventLoop } from "../../../lib/platform/async/event_loop.ts";
import { SlicedTaskRunner } from "../../../lib/platform/async/sliced_task.ts";

Deno.test("work in progress stops when the hub closes", async () => {
  let steps = 0;
  function* endless() {
    for (;;) {
      steps++;
      yield;
    }
  }
  const work = new SlicedTaskRunner();
  const finished = work.finish(endless());
  for (let turn = 0; turn < 3; turn++) await yieldToEventLoop();
  await work.close();
  await finished;
  assert(steps > 0);
});
