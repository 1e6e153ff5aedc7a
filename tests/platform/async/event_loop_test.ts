/** Long work of many clients takes turns. The clock of these tests only moves when work is done. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { isTimeSliceOver, yieldToEventLoop } from "../../../lib/platform/async/event_loop.ts";
import { Client, runFor, waitForLongTurn } from "../../../lib/platform/async/fair_share.ts";
import { realTime } from "../../../lib/platform/time/clock.ts";

// Needs its own isolate, since the clock stays replaced.
let now = 1000;
realTime.now = () => now;

/** Does steps of 0.1 ms until it is told to stop. */
async function work(done: { steps: number }, isWanted: () => boolean): Promise<void> {
  while (isWanted()) {
    if (isTimeSliceOver()) await yieldToEventLoop();
    now += 0.1;
    done.steps++;
  }
}

/** Starts endless work of some clients. */
function startWork(count: number) {
  const clients = Array.from({ length: count }, () => ({ steps: 0 }));
  let isWanted = true;
  const works = clients.map((client) => work(client, () => isWanted));
  const stop = async () => {
    isWanted = false;
    await Promise.all(works);
  };
  return { clients, stop };
}

Deno.test("work does not wait for a timer if the event loop was idle before", async () => {
  for (let round = 0; round < 5; round++) {
    now += 100;
    let hasTurn = false;
    yieldToEventLoop().then(() => hasTurn = true);
    await setImmediate();
    assert(hasTurn);
  }
});

Deno.test("a timer soon fires, however many clients have long work, and each client has its share", async () => {
  const { clients, stop } = startWork(200);
  const steps = () => clients.reduce((sum, client) => sum + client.steps, 0);
  let most = 0;
  for (let turn = 0, before = 0; turn < 100; turn++, before = steps()) {
    await new Promise((resolve) => setTimeout(resolve));
    most = Math.max(most, steps() - before);
  }
  // The process looks for input after 6 ms, and one turn may have begun just before.
  assert(most <= 100, `${most} steps were done until a timer fired`);
  const counts = clients.map((client) => client.steps);
  assert(Math.max(...counts.slice(1)) - Math.min(...counts) <= 1, `the clients have done ${counts} steps`);
  await stop();
});

Deno.test("short work is soon done while other clients have long work", async () => {
  const { stop } = startWork(50);
  await yieldToEventLoop();
  const before = now;
  const short = { steps: 0 };
  await work(short, () => short.steps < 10);
  assert(now - before < 10 * 51 * 0.1 + 1, `it took ${now - before} ms`);
  await stop();
});

for (const stepMs of [5, 20]) {
  Deno.test(`long steps of ${stepMs} ms take half of the time while other work waits`, async () => {
    const { stop } = startWork(20);
    const began = now;
    // As in a server, an async function waits for a client's turn. The step begins only when it has returned.
    const turn = async () => await runFor(new Client(), waitForLongTurn);
    const longSteps = 100;
    await Promise.all(Array.from({ length: longSteps }, async () => {
      await turn();
      now += stepMs;
    }));
    const share = longSteps * stepMs / (now - began);
    await stop();
    assert(share > 0.4 && share < 0.55, `long steps took ${share} of the time`);
  });
}
