/** Accounts take turns. The clock of these tests only moves when work is done, or a timer fires. */
import assert from "node:assert/strict";
import { isTimeSliceOver, queueMacrotask, yieldToEventLoop } from "../../../lib/platform/async/event_loop.ts";
import {
  Account,
  Client,
  hasWaitingTurns,
  runFor,
  runForAll,
  waitForLongTurn,
  waitForTurn,
} from "../../../lib/platform/async/fair_share.ts";
import { Semaphore } from "../../../lib/platform/async/semaphore.ts";
import { FairSingleFlight } from "../../../lib/platform/async/single_flight.ts";
import { realTime } from "../../../lib/platform/time/clock.ts";
import { until } from "../../support/deadline.ts";
import { PausedAccount } from "../../support/turns.ts";

// Needs its own isolate, since the clock stays replaced.
let now = 1000;
realTime.now = () => now;

/** An account whose pauses pass at once, and move the clock. */
class InstantAccount extends Account {
  override sitOut(debtMs: number): Promise<void> {
    now += debtMs;
    return Promise.resolve();
  }
}

/** Starts a task for each name, on the account of its letter. Returns the order in which the tasks got their turns. */
async function orderTurns(names: string, takeTurn: (step: () => void) => Promise<void>): Promise<string> {
  const accounts = new Map([..."abc"].map((letter) => [letter, new Account()]));
  const order: string[] = [];
  await Promise.all(
    names.split(" ").map((name) => runFor(new Client(accounts.get(name[0])), () => takeTurn(() => order.push(name)))),
  );
  return order.join(" ");
}

Deno.test("accounts take turns, however many tasks each has", async () => {
  for (const wait of [waitForTurn, waitForLongTurn]) {
    assert.equal(await orderTurns("a1 a2 a3 a4 b1 b2 c1", (step) => wait().then(step)), "a1 b1 c1 a2 b2 a3 a4");
  }
});

Deno.test("the turns count as waiting until the slice after the last one, which may start a timer", async () => {
  await runFor(new Client(new Account(0.5)), waitForTurn);
  assert(hasWaitingTurns());
  await until("the end of the turns", () => !hasWaitingTurns());
});

Deno.test("accounts take turns at a semaphore", async () => {
  const semaphore = new Semaphore(1);
  const order = await orderTurns("a1 a2 a3 a4 b1 b2", (step) => semaphore.run(() => Promise.resolve().then(step)));
  assert.equal(order, "a1 a2 b1 a3 b2 a4");
});

/** Does steps of some milliseconds for each account. Returns the fraction of the time that all of them took. */
async function measureShare(accounts: readonly Account[], stepMs: number): Promise<number> {
  const startedAt = now += 1000;
  await Promise.all(accounts.map((account) =>
    runFor(new Client(account), async () => {
      for (let steps = 0; steps < 200; steps++) {
        await waitForTurn();
        now += stepMs;
      }
    })
  ));
  return accounts.length * 200 * stepMs / (now - startedAt);
}

Deno.test("an account sits out when it has used its share, although no other one waits", async () => {
  for (const share of [0.1, 0.5, 1]) {
    assert.equal((await measureShare([new InstantAccount(share)], 1)).toFixed(1), share.toFixed(1));
  }
});

Deno.test("the long turns of all limited accounts divide one share", async () => {
  const accounts = Array.from({ length: 4 }, () => new InstantAccount(0.5));
  const share = await measureShare(accounts, 10);
  assert(share < 0.51, `they took ${share} of the time`);
});

Deno.test("a shared loop goes on while the client that has started it sits out", async () => {
  using paused = new PausedAccount();
  await runFor(new Client(paused), async () => {
    for (let steps = 0; steps < 100; steps++, now++) if (isTimeSliceOver()) await yieldToEventLoop();
    await runForAll(waitForTurn);
    await new FairSingleFlight().runShared("a listing", waitForTurn);
  });
});

Deno.test("a limited account that waits for a commit between its turns lets the process read its sockets", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  using client = await Deno.connect({ hostname: "127.0.0.1", port: listener.addr.port });
  using server = await listener.accept();
  let hasRead = false;
  const reading = server.read(new Uint8Array(1)).then(() => hasRead = true);
  let steps = 0;
  await runFor(new Client(new InstantAccount(0.99)), async () => {
    await client.write(new Uint8Array(1));
    for (; !hasRead; steps++) {
      await waitForTurn();
      await new Promise<void>(queueMacrotask);
      now += 5;
    }
  });
  await reading;
  assert(steps <= 4, `${steps} steps`);
});
