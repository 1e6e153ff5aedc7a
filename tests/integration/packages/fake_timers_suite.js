/** A user's tests under fake timers. Each tool passes its own functions, and has installed its fakes before each test. */
import assert from "node:assert/strict";
import { mkdtempSync } from "node:fs";

const DAY_MS = 86_400_000;

/**
 * @param tool `load` imports a module of Ollie, `jumps` are the ways to move the clock by some milliseconds, and
 * `restore` brings the real timers back
 */
export function defineTests({ test, load, jumps, restore }) {
  async function open(address, closers) {
    const { openBus } = await load("");
    if (address === "ws:") {
      const hub = await (await load("/hub")).serveHub(await open("sqlite:", closers), { port: 0 });
      closers.push(hub);
      address = hub.url.replace("http", "ws");
    } else if (address !== "mem:") address += `${mkdtempSync("bus-")}/bus`;
    const bus = await openBus(address);
    closers.push(bus);
    return bus;
  }

  for (const address of ["mem:", "sqlite:", "ws:"]) {
    const testBus = (name, run) =>
      test(`${address} ${name}`, async () => {
        const closers = [];
        try {
          await run(await open(address, closers), closers);
        } finally {
          for (const closer of closers.reverse()) await closer.close();
        }
      });

    testBus("delivers events, jobs and answers while the clock stands still", async (bus, closers) => {
      const events = await subscribe(bus, "n");
      const worker = bus.work("g", "ask", (job) => job.text().toUpperCase(), { reply: true });
      closers.push(worker);
      await worker.ready;
      await Promise.all(Array.from({ length: 300 }, (_, n) => bus.publish("n", `${n}`)));
      for (let n = 0; n < 300; n++) assert.equal(await readText(events), `${n}`);
      assert.equal((await bus.request("ask", "red")).text(), "RED");
      assert.equal((await bus.jobs.list()).length, 1);
    });

    for (const [way, jump] of Object.entries(jumps)) {
      testBus(`publishes a delayed and a recurring event after ${way}`, async (bus) => {
        const events = await subscribe(bus, "n");
        await bus.publish("n", "delayed", { due: new Date(Date.now() + 2 * DAY_MS).toISOString() });
        // Once in each jump. An advance stops at each timer, so the bus may publish any occurrence that it passes.
        await bus.publish("n", "recurring", { cron: `0 ${(new Date().getUTCHours() + 12) % 24} * * *` });
        assert.equal((await bus.later.list()).length, 2);
        await jump(DAY_MS);
        assert.equal(await readText(events), "recurring");
        await jump(DAY_MS);
        assert.deepEqual([await readText(events), await readText(events)], ["recurring", "delayed"]);
      });

      if (address !== "mem:") {
        testBus(`expires an event after ${way}`, async (bus) => {
          await bus.publish("n", "brief", { ttlMs: DAY_MS / 2 });
          await bus.publish("n", "lasting");
          await jump(DAY_MS);
          assert.equal(await readText(await subscribe(bus, "n", { from: "start" })), "lasting");
        });
      }

      testBus(`retries a job after ${way}`, async (bus, closers) => {
        const { retried } = await failOnce(bus, closers, DAY_MS / 2);
        await jump(DAY_MS);
        await retried;
      });
    }

    testBus("times a request out when the timers advance", async (bus) => {
      const timedOut = assert.rejects(bus.request("ask", "", { timeoutMs: DAY_MS }), /no answer/);
      await jumps.advance(DAY_MS);
      await timedOut;
    });

    testBus("keeps its schedules, retries and timeouts when the real timers are back", async (bus, closers) => {
      const events = await subscribe(bus, "delayed");
      await bus.publish("delayed", "due", { due: new Date(Date.now() + 200).toISOString() });
      const { retried } = await failOnce(bus, closers, 200);
      const timedOut = assert.rejects(bus.request("ask", "", { timeoutMs: 200 }), /no answer/);
      restore();
      assert.equal(await readText(events), "due");
      await Promise.all([retried, timedOut]);
    });
  }

  /** Starts a job whose first attempt fails. */
  async function failOnce(bus, closers, backoffMs) {
    const [failed, retried] = [Promise.withResolvers(), Promise.withResolvers()];
    const worker = bus.work("g", "job", (job) => {
      if (job.attempt > 1) return retried.resolve();
      failed.resolve();
      throw new Error("the first attempt fails");
    }, { retries: 1, backoffMs: [backoffMs, backoffMs], onError() {} });
    closers.push(worker);
    await worker.ready;
    await bus.publish("job", "");
    await failed.promise;
    // The backoff counts from when the bus learns of the failure.
    while ((await bus.jobs.list())[0].jobs.retrying === 0);
    return { retried: retried.promise };
  }
}

async function subscribe(bus, filter, options) {
  const events = bus.subscribe(filter, options);
  await events.ready;
  return events;
}

async function readText(events) {
  return (await events.next()).value.text();
}
