/** The long work that clients ask for. */
import assert from "node:assert/strict";
import { yieldToEventLoop } from "../../../lib/platform/async/event_loop.ts";
import { finishInTurns } from "../../../lib/platform/async/steps_in_turns.ts";

Deno.test("a sliced task stops when its caller cancels it", async () => {
  let steps = 0;
  function* endless() {
    for (;;) {
      steps++;
      yield;
    }
  }
  let isOpen = true;
  const finished = finishInTurns(endless(), () => isOpen);
  for (let turn = 0; turn < 3; turn++) await yieldToEventLoop();
  isOpen = false;
  await finished;
  assert(steps > 0);
});
