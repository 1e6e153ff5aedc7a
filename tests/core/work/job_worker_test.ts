/** Workers that call a function, and loops that leave a job unanswered: on a bus, and through a hub. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { HubBus, MemoryBus, wrapBus } from "../../../lib/backends/mod.ts";
import { RawJob } from "../../../lib/core/work/job.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { BusError, type Job, type OpenedBus } from "../../../mod.ts";
import { Switchboard } from "../../servers/hub/switchboard.ts";
import { until, within } from "../../support/deadline.ts";
import { takeJob } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { skipTime } from "../../support/turns.ts";

/** Returns a bus with the group `g`, which keeps the events of `n` from now on. */
async function openStore(): Promise<MemoryBus> {
  const store = new MemoryBus();
  await using jobs = store.work("g", "n");
  await jobs.ready;
  return store;
}

/** Runs a test on a bus and on its hub's client. `store` is the bus that has the group. */
function test(name: string, run: (bus: OpenedBus, store: MemoryBus) => Promise<void>): void {
  Deno.test(`on a bus, ${name}`, async () => {
    await using store = await openStore();
    await run(wrapBus(store), store);
  });
  Deno.test(`through a hub, ${name}`, async () => {
    await using store = await openStore();
    await using hub = await serveHub(store, { port: 0, dashboard: false });
    await using bus = wrapBus(new HubBus(hub.url));
    await run(bus, store);
  });
}

/** Returns a handler that runs until `finish` is called. `full` resolves once it has that many jobs. */
function holdJobs(count: number) {
  const [full, finished] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const jobs: Job[] = [];
  async function handler(job: Job): Promise<string> {
    if (jobs.push(job) === count) full.resolve();
    await finished.promise;
    job.signal.throwIfAborted();
    return "finished";
  }
  return { handler, jobs, full: within(full.promise, `${count} jobs at once`), finish: finished.resolve };
}

for (const cause of ["close", "signal"]) {
  test(`a worker finishes its running jobs and takes no others after its ${cause}`, async (bus, store) => {
    for (let count = 0; count < 5; count++) await bus.publish("n", "x");
    const { handler, jobs, full, finish } = holdJobs(3);
    const stopping = new AbortController();
    const worker = bus.work("g", "n", handler, { concurrency: 3, signal: stopping.signal });
    await full;
    if (cause === "close") worker.close();
    else stopping.abort();
    assert.equal((await store.groups.list())[0].jobs.running, 3);
    finish();
    await worker.closed;
    const [{ jobs: { waiting }, done, workers }] = await store.groups.list();
    assert.deepEqual([jobs.length, done, waiting, workers], [3, 3, 2, 0]);
  });
}

test("a worker outlasts a handler that throws a value without a text", async (bus) => {
  const thrown = [Object.create(null), Object.assign(new Error(), { message: 404 })];
  await using worker = bus.work("g", "n", () => Promise.reject(thrown.shift()), {
    reply: true,
    retries: 0,
    onError() {},
  });
  await worker.ready;
  await assert.rejects(bus.request("n", "x"), /failed: a thrown object that cannot be converted to a string$/);
  await assert.rejects(bus.request("n", "x"), /failed: 404$/);
});

test("the reason and the output of a job describe any value that its handler throws", async (bus, store) => {
  const { proxy: revoked, revoke } = Proxy.revocable({}, {});
  revoke();
  const unreadable = { get: () => assert.fail("a getter") };
  const cycle = { id: 7n, self: {} };
  cycle.self = cycle;
  const refused = new AggregateError([new Error("connect ECONNREFUSED")]);
  const cases: [thrown: unknown, reason: RegExp][] = [
    [{ status: 422, body: { field: "to" } }, /{ status: 422, body: {"field":"to"} }/],
    [Object.assign(Object.create(null), { code: 5 }), /{ code: 5 }/],
    [cycle, /{ id: 7, self: /],
    [undefined, /undefined was thrown/],
    [null, /null was thrown/],
    ["", /an empty string was thrown/],
    [new RangeError(), /RangeError/],
    [Object.assign(new Error(), { code: "EPIPE" }), /Error { code: "EPIPE" }/],
    [new TypeError("fetch failed", { cause: refused }), /fetch failed.*: connect ECONNREFUSED/s],
    [new Error("no mail", { cause: new Response(null, { status: 503 }) }), /no mail.*: HTTP status 503/s],
    [Object.defineProperties(new Error("odd"), { cause: unreadable, stack: unreadable }), /odd/],
    [revoked, /a thrown object that cannot be converted to a string/],
    [new TextEncoder().encode("no disk"), /no disk/],
    [new Error(`first\n${"x".repeat(1e6)}\nlast`), /first\nx+…x+\nlast/],
    [new Error("half \ud83d"), /half \ufffd/],
  ];
  await using worker = bus.work("g", "n", (job) => Promise.reject(cases[Number(job.text())][0]), {
    retries: 0,
    onError() {},
  });
  const published = await Promise.all(cases.map((_, index) => bus.publish("n", index)));
  assert.deepEqual(await worker.drain(), { dead: cases.length });
  for (const [index, [, reason]] of cases.entries()) {
    const job = await store.groups.job("g", published[index].id);
    assert.match(job?.reason ?? "", reason);
    assert.match(job?.attempts[0].output ?? "", reason);
  }
});

test("a bus that closes waits until a running job is answered and recorded", async (bus) => {
  const { handler, jobs, full, finish } = holdJobs(1);
  await bus.work("g", "n", handler, { reply: true }).ready;
  await bus.publish("n", "x", { headers: { "reply-to": "reply.1" } });
  await full;
  const closing = bus.close();
  finish();
  await closing;
  // A repeated answer returns the result of the first.
  await jobs[0].ack();
});

test("a job that arrives while its worker closes goes back without an attempt", async (bus, store) => {
  await bus.publish("n", "running");
  const { handler, jobs, full, finish } = holdJobs(1);
  const worker = bus.work("g", "n", handler, { concurrency: 2 });
  await full;
  worker.close();
  const { id } = await bus.publish("n", "late");
  await until("the release", async () => (await store.groups.job("g", id))?.attempts[0]?.status === "released");
  finish();
  await worker.closed;
  assert.deepEqual([jobs.length, (await store.groups.job("g", id))?.failures], [1, 0]);
});

test("a handler's error is the reason of its attempt, and its stack is the output", async (bus, store) => {
  const { id } = await bus.publish("n", "x");
  const worker = bus.work("g", "n", function resize() {
    worker.close();
    throw new Error("no disk");
  }, { onError() {} });
  await worker.closed;
  const { state, reason, attempts = [] } = await store.groups.job("g", id) ?? {};
  assert.deepEqual([state, reason], ["retrying", "no disk"]);
  assert.match(attempts[0].output, /^Error: no disk\n +at resize/);
});

test("the answer that a handler gives itself stands, and a requester learns of a dead job", async (bus) => {
  await using worker = bus.work("g", "n", async (job) => {
    await (job.attempt === 1 ? job.retry({ delayMs: 0 }) : job.fail("no such user"));
    return "not an answer";
  }, { reply: true });
  await worker.ready;
  await assert.rejects(bus.request("n", "x"), /failed: no such user$/);
});

test("a result that cannot be sent fails its job and the request", async (bus) => {
  const errors: unknown[] = [];
  await using worker = bus.work("g", "n", () => 1n, {
    reply: true,
    onError: (error) => errors.push(error),
  });
  await worker.ready;
  await assert.rejects(bus.request("n", "x"), /failed: .*BigInt/);
  assert.match(errors.join(), /^TypeError: .*BigInt$/);
});

test("a handler that throws because its job is cancelled has not failed", async (bus, store) => {
  const { id } = await bus.publish("n", "x");
  const { handler, jobs, full, finish } = holdJobs(1);
  const worker = bus.work("g", "n", handler);
  await full;
  await store.groups.cancel("g", [id]);
  await until("the abort", () => jobs[0].signal.aborted);
  finish();
  await worker.close();
  const { state, failures } = await store.groups.job("g", id) ?? {};
  assert.deepEqual([state, failures], ["cancelled", 0]);
});

test("a cancelled request does not count as done, since it has no reply", async (bus, store) => {
  await using worker = bus.work("g", "n", async ({ id, signal }) => {
    await store.groups.cancel("g", [id]);
    await until("the signal", () => signal.aborted);
    return "partial";
  }, { reply: true });
  const { id } = await bus.publish("n", "x", { headers: { "reply-to": "answers" } });
  await worker.drain();
  assert.equal((await store.groups.job("g", id))?.state, "cancelled");
});

test("a requester gets no result from the attempt that a restart has stopped", async (bus, store) => {
  const results = ["partial", "whole"];
  await using worker = bus.work("g", "n", async ({ id, signal }) => {
    if (results.length === 2 && await store.groups.retry("g", [id])) await until("the signal", () => signal.aborted);
    return results.shift();
  }, { reply: true });
  await worker.ready;
  assert.equal((await bus.request("n", "x")).detail, "whole");
});

test("a worker that cannot join rejects ready and closed, and one of them is enough to handle", async (bus) => {
  await using first = bus.work("g", "n", () => {});
  await first.ready;
  await using second = bus.work("g", "n", () => {}, { order: "id", limitPerId: 2 });
  await assert.rejects(second.ready, /with a limit per id/);
  await assert.rejects(bus.work("g", "n", () => {}, { order: "id", limitPerId: 2 }).closed, /with a limit per id/);
  for (const concurrency of [0, 1.5, NaN, Infinity]) {
    assert.throws(() => bus.work("g", "n", () => {}, { concurrency }), /concurrency takes a whole number from 1/);
  }
});

test("a loop that throws at each of eight starts advances the attempts until its job is dead", async (bus, store) => {
  await bus.publish("n", "not JSON");
  const attempts: number[] = [];
  for (let starts = 0; starts < 8; starts++) {
    await assert.rejects(async () => {
      for await (const job of bus.raw.work("g", "n", { retries: 7, backoffMs: [0, 0] })) {
        attempts.push(job.attempt);
        JSON.parse(job.text());
      }
    }, SyntaxError);
  }
  const [{ state, failures }] = await store.groups.jobs("g");
  assert.deepEqual([attempts, state, failures], [[1, 2, 3, 4, 5, 6, 7, 8], "dead", 8]);
});

test("a job that a loop has asked for and not received does not count", async (bus, store) => {
  await bus.publish("n", "x");
  for (let turns = 0; turns < 5; turns++) {
    const jobs = bus.raw.work("g", "n");
    await jobs.ready;
    const next = jobs.next();
    await jobs.return();
    assert((await next).done);
  }
  assert.equal((await store.groups.jobs("g"))[0].failures, 0);
});

test("a proxy that leaves returns its jobs without counting the attempt", async (bus, store) => {
  await bus.publish("n", "x");
  const jobs = bus.raw.work("g", "n", { proxy: true });
  await takeJob(jobs);
  await jobs.return();
  assert.equal((await store.groups.jobs("g"))[0].failures, 0);
});

Deno.test("a worker that closes waits for its last answer, and fails if the group cannot record that", async () => {
  await using store = await openStore();
  await store.publish("n", "x");
  using _ = replaceMethod(RawJob.prototype, "perform", async () => {
    await new Promise((resolve) => setTimeout(resolve));
    throw new Error("the disk is full");
  });
  const worker = wrapBus(store).work("g", "n", () => void worker.close().catch(() => {}));
  await assert.rejects(worker.closed, /the disk is full/);
});

Deno.test("a job that its handler has acknowledged stays done when its reply cannot be sent", async () => {
  await using store = await openStore();
  const { id } = await store.publish("n", "x", { headers: { "reply-to": "reply.1" } });
  using _ = replaceMethod(store, "publish", () => Promise.reject(new BusError("failed", "the disk is full")));
  const worker = wrapBus(store).work("g", "n", async (job) => {
    worker.close().catch(() => {});
    await job.ack();
  }, { reply: true, onError() {} });
  await worker.closed;
  assert.equal((await store.groups.job("g", id))?.state, "done");
});

Deno.test("a worker goes on after it has lost a job with its connection", async () => {
  await using store = await openStore();
  await using hub = await serveHub(store, { port: 0, dashboard: false });
  await using network = new Switchboard(Number(new URL(hub.url).port));
  await using bus = wrapBus(new HubBus(`ws://127.0.0.1:${network.port}`));
  await using worker = bus.work("g", "n", async ({ attempt, signal }) => {
    if (attempt > 1) return "second";
    network.disconnect();
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
    return "first";
  }, { reply: true, backoffMs: [1, 1] });
  await worker.ready;
  const { perform } = RawJob.prototype;
  const answered = new Set<number>();
  using _ = replaceMethod(RawJob.prototype, "perform", function (this: RawJob, action) {
    if (action.type !== "log" && this.signal.aborted) answered.add(this.attempt);
    return perform.call(this, action);
  });
  assert.equal((await store.request("n", "x")).text(), "second");
  assert.deepEqual([...answered], [], "a lost job gets no answer");
});

test("each handler begins in the async context of the call of work", async (bus) => {
  const tenant = new AsyncLocalStorage<string>();
  const seen: unknown[] = [];
  for (const name of ["ann", "bob", "eve"]) await bus.publish("n", name);
  const handle = (job: Job) => {
    seen.push(tenant.getStore());
    tenant.enterWith(job.text());
  };
  await using worker = tenant.run("service", () => bus.work("g", "n", handle));
  await worker.drain();
  assert.deepEqual(seen, ["service", "service", "service"]);
});

for (const awaits of [0, 10]) {
  test(`timers run between handlers that block after ${awaits} microtasks`, async (bus) => {
    const steps: string[] = [];
    await Promise.all([1, 2, 3, 4].map((value) => bus.publish("n", value)));
    await using worker = bus.work("g", "n", async () => {
      for (let count = 0; count < awaits; count++) await Promise.resolve();
      steps.push("job");
      setTimeout(() => steps.push("timer"));
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
    }, { concurrency: 4 });
    await worker.drain();
    assert.equal(steps.join(" "), "job timer job timer job timer job timer");
  });
}

test("a later job does not overtake those that wait behind a blocking handler", async (bus) => {
  const values = [1, 2, 3, 4, 5, 6];
  const seen: unknown[] = [];
  await Promise.all(values.map((value) => bus.publish("n", value)));
  await using worker = bus.work("g", "n", ({ detail }) => {
    seen.push(detail);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
  }, { concurrency: 3 });
  await worker.drain();
  assert.deepEqual(seen, values);
});

Deno.test("a drain goes on after the bus was unavailable", async () => {
  await using store = await openStore();
  const list = store.groups.list.bind(store.groups);
  store.groups.list = () => {
    store.groups.list = list;
    return Promise.reject(new BusError("unavailable", "the server is away"));
  };
  await using worker = wrapBus(store).work("g", "n", () => {});
  assert.deepEqual(await worker.drain(), { dead: 0 });
});

Deno.test("a drain pauses between slow counts, but not after its last job", async () => {
  await using store = await openStore();
  const list = store.groups.list.bind(store.groups);
  let counts = 0;
  store.groups.list = () =>
    list().finally(() => {
      counts++;
      skipTime(3_600_000);
    });
  for (let number = 0; number < 10; number++) await store.publish("n", "");
  await using worker = wrapBus(store).work("g", "n", () => {}, { rate: { jobs: 1, periodMs: 30 } });
  assert.deepEqual(await within(worker.drain(), "the end of the drain"), { dead: 0 });
  assert(counts <= 3, `${counts} counts`);
});
