/** The tests of the typed API. Each runs unchanged on each way to a bus: `openBus` for any address, and a `Spoke`. */
import assert from "node:assert/strict";
import { type Bus, type BusEvent, type Job, openBus, type OpenedBus, reply, type Subscription } from "../../../mod.ts";
import { captureConsole } from "../../support/console.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** A way to a bus. */
export interface Route {
  readonly name: string;
  /** Returns the address of a new store in a directory. */
  locate(directory: string): string;
  /** Returns the bus under test. It is the store itself by default. */
  connect?(store: OpenedBus, stack: AsyncDisposableStack): Promise<Bus>;
}

const DAY_MS = 86_400_000;
const utf8 = new TextEncoder();

async function next(events: Subscription): Promise<BusEvent> {
  return (await within(events.next(), "an event")).value ?? assert.fail("the subscription has ended");
}

function waitForAbort(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => signal.addEventListener("abort", () => resolve()));
}

/** Registers the tests. `store` is the bus that has the events, as another program sees it. */
export function testTypedBus(route: Route): void {
  const test = (name: string, run: (bus: Bus, store: OpenedBus) => Promise<void>) =>
    Deno.test(`${route.name}: ${name}`, async () => {
      await using stack = new AsyncDisposableStack();
      const store = stack.use(await openBus(route.locate(stack.use(temporaryDirectory()).path)));
      const bus = stack.use(await route.connect?.(store, stack) ?? store);
      await within(run(bus, store), "the test");
    });

  test("each value arrives as it was published, and is stored as a script reads it", async (bus) => {
    const json = { headers: { "Content-Type": "application/json" } };
    const table = [
      [{ id: 7 }, undefined, { id: 7 }, '{"id":7}'],
      [42, undefined, 42, "42"],
      ["42", undefined, "42", "42"],
      ["red", undefined, "red", "red"],
      ["", undefined, "", ""],
      [undefined, undefined, null, "null"],
      [new Date(0), undefined, "1970-01-01T00:00:00.000Z", "1970-01-01T00:00:00.000Z"],
      ['{ "id": 12345678901234567890 }', json, { id: 12345678901234567000 }, '{ "id": 12345678901234567890 }'],
      [Uint8Array.of(255, 0), undefined, null, Uint8Array.of(255, 0)],
    ] as const;
    await Promise.all(table.map(([value, options]) => bus.publish("value", value, options)));
    await using events = bus.subscribe("value", { from: "start" });
    for (const [, , detail, stored] of table) {
      const event = await next(events);
      assert.deepEqual(event.detail, detail);
      assert.deepEqual([...event.payload], [...typeof stored === "string" ? utf8.encode(stored) : stored]);
    }
    await assert.rejects(bus.publish("value", new Map()), /its value \(Map\) is not JSON/);
  });

  test("an id is any text, and in an object no wildcard", async (bus) => {
    await bus.publish("order.placed:Ann Lee", 1, { headers: { Lang: "en" } });
    await bus.publish({ type: "order.placed", id: "*" }, 2);
    const { id, time } = await bus.publish({ type: "order.paid", id: 7 }, 3);
    const read = (filter: Parameters<Bus["subscribe"]>[0]) =>
      Array.fromAsync(bus.subscribe(filter, { from: "start", until: "now" }));
    const [ann, star, paid] = await read("order.>");
    assert.deepEqual([ann.name.id, ann.topic, ann.headers], ["Ann Lee", "order.placed:Ann%20Lee", { lang: "en" }]);
    assert.deepEqual({ ...paid }, {
      id,
      time,
      topic: "order.paid:7",
      name: { type: "order.paid", id: "7" },
      type: "order.paid",
      detail: 3,
      headers: {},
      publisher: undefined,
    });
    const chosen = await read([{ type: "order.placed", id: "*" }, "order.paid:*"]);
    assert.deepEqual(chosen.map(({ id }) => id), [star.id, paid.id]);
  });

  test("a subscription continues after its position", async (bus) => {
    for (const value of [1, 2]) await bus.publish("n", value);
    await using first = bus.subscribe("n", { from: "start" });
    await next(first);
    await using second = bus.subscribe("n", { from: { after: first.position ?? assert.fail("no position") } });
    assert.equal((await next(second)).detail, 2);
  });

  test("a state has the last value of each name, and drops one that expires", async (bus) => {
    for (const color of ["red", "green"]) await bus.publish("light:Main Street", color);
    using lights = bus.state("light:*");
    await lights.ready;
    const names = ["light:Main Street", "light:Main%20Street", { type: "light", id: "Main Street" }];
    assert.deepEqual(names.map((name) => lights.get(name)?.detail), ["green", "green", "green"]);
    const deleted = new Promise((resolve) => lights.addEventListener("delete", ({ name }) => resolve(name.id)));
    await bus.publish("light:Main Street", "yellow", { ttlMs: 20 });
    assert.deepEqual([await deleted, lights.size], ["Main Street", 0]);
  });

  test("a key publishes an event once", async (bus) => {
    const first = await bus.publish("order", 1, { key: "k" });
    assert.deepEqual(await bus.publish("order", 2, { key: "k" }), { ...first, duplicate: true });
  });

  test("a delayed event is listed, read, and cancelled by its name and key", async (bus) => {
    const before = Date.now();
    const { id, time } = await bus.publish("overdue:Ann Lee", { cents: 5 }, { delayMs: DAY_MS, key: "reminder" });
    assert(Date.parse(time) >= before + DAY_MS - 1 && Date.parse(time) <= Date.now() + DAY_MS, time);
    const other = await bus.publish("overdue:Bob", 1, { due: new Date("2099-01-01T00:00Z"), key: "reminder" });
    assert.deepEqual((await bus.later.list())[0].name, { type: "overdue", id: "Ann Lee" });
    assert.deepEqual((await bus.later.read(id))?.detail, { cents: 5 });
    const cancel = () => bus.later.cancel({ name: "overdue:Ann Lee", key: "reminder" });
    assert.deepEqual([await cancel(), await cancel()], [true, false]);
    assert.deepEqual((await bus.later.list()).map(({ time }) => time), ["2099-01-01T00:00:00.000000000Z"]);
    assert.equal(await bus.later.cancel(other.id), true);
  });

  test("a delayed event arrives when it is due", async (bus) => {
    await using events = bus.subscribe("tea");
    await events.ready;
    await bus.publish("tea", "ready", { delayMs: 10 });
    assert.equal((await next(events)).detail, "ready");
  });

  test("an answer is encoded as an event is, from a worker and from a subscriber", async (bus) => {
    await bus.work("echo", "echo", ({ detail }) => detail ?? undefined, { reply: true }).ready;
    for (const value of ["42", 42, { id: 7 }, null]) assert.deepEqual((await bus.request("echo", value)).detail, value);
    await using questions = bus.subscribe("bytes");
    await questions.ready;
    const [answer] = await Promise.all([
      bus.request("bytes"),
      next(questions).then((question) => reply(bus, question, Uint8Array.of(255))),
    ]);
    assert.deepEqual([...answer.payload], [255]);
  });

  test("drain waits for the retries, and counts the dead jobs", async (bus) => {
    const attempts: string[] = [];
    const errors: unknown[] = [];
    await Promise.all(["good", "bad"].map((value) => bus.publish("mail", value)));
    const failure = new Error("no");
    const worker = bus.work("mail", "mail", ({ detail, attempt }) => {
      attempts.push(`${detail} ${attempt}`);
      if (detail === "bad") throw failure;
    }, { retries: 1, backoffMs: [20, 20], onError: (error, job) => errors.push([error, job.attempt]) });
    assert.deepEqual(await worker.drain(), { dead: 1 });
    assert.deepEqual([attempts, errors], [["good 1", "bad 1", "bad 2"], [[failure, 1], [failure, 2]]]);
    await worker.close();
    await assert.rejects(worker.drain(), { code: "closed" });
  });

  test("a worker with a further filter widens its group, and each worker drains its own jobs", async (bus) => {
    const handled: string[] = [];
    const old = bus.work("mail", "placed:Ann Lee", ({ topic }) => handled.push(`old ${topic}`));
    await bus.publish("placed:Ann Lee");
    await old.drain();
    await old.close();
    await using added = bus.work("mail", "shipped:*", ({ topic }) => handled.push(`new ${topic}`));
    await added.ready;
    await Promise.all(["placed:Ann Lee", "shipped:1"].map((name) => bus.publish(name)));
    await added.drain();
    assert.deepEqual(handled, ["old placed:Ann%20Lee", "new shipped:1"]);
    await bus.jobs.removeFilter("mail", (await bus.jobs.list())[0].filters[0]);
    assert.deepEqual((await bus.jobs.list()).map(({ filters, jobs }) => [filters, jobs.waiting]), [[["shipped:*"], 0]]);
  });

  test("a second handler of a group is refused if it has other filters", async (bus) => {
    await using worker = bus.work("mail", ["signup:*", "paid:*"], () => {});
    for (const filters of [["shipped:*"], ["signup:*"], [">"]]) {
      assert.throws(() => bus.work("mail", filters, () => {}), { code: "conflict", message: /pass all filters/ });
    }
    await worker.ready;
    assert.deepEqual((await bus.jobs.list())[0].filters, ["signup:*", "paid:*"]);
  });

  test("an error is printed and recorded with its causes, which a requester does not get", async (bus) => {
    using warnings = captureConsole("warn");
    const cause = new AggregateError([new Error("connect ECONNREFUSED")]);
    const worker = bus.work("mail", "mail", () => Promise.reject(new TypeError("fetch failed", { cause })), {
      retries: 0,
      reply: true,
    });
    await worker.ready;
    await assert.rejects(bus.request("mail"), { message: 'the request "mail" failed: fetch failed' });
    await worker.close();
    const [{ id, reason }] = await bus.jobs.jobs("mail", ["dead"]);
    assert.equal(reason, "fetch failed: connect ECONNREFUSED");
    const stacks = /TypeError: fetch failed\n +at [^]+\nCaused by: Error: connect ECONNREFUSED\n/;
    assert.match((await bus.jobs.job("mail", id))?.attempts[0].output ?? "", stacks);
    assert.match(warnings.messages.join(), /^ollie: mail: attempt 1 of mail /);
    assert.match(warnings.messages.join(), stacks);
  });

  test("timeoutMs fails the attempt, also of a handler that then returns", async (bus) => {
    const errors: unknown[] = [];
    await bus.publish("slow");
    const worker = bus.work("slow", "slow", ({ signal }) => waitForAbort(signal), {
      timeoutMs: 1,
      retries: 1,
      backoffMs: [0, 0],
      onError: (error, { signal }) => errors.push(error === signal.reason && signal.reason.code),
    });
    assert.deepEqual([await worker.drain(), errors], [{ dead: 1 }, ["timeout", "timeout"]]);
    assert.equal((await bus.jobs.jobs("slow"))[0].reason, "the handler took more than 1 ms");
  });

  test("closeTimeoutMs aborts a job without counting its attempt", async (bus) => {
    const { id } = await bus.publish("long");
    const ends = [(signal: AbortSignal) => signal.throwIfAborted(), () => "unfinished"];
    for (const end of ends) {
      const started = Promise.withResolvers<Job>();
      const worker = bus.work("long", "long", async (job) => {
        started.resolve(job);
        await waitForAbort(job.signal);
        return end(job.signal);
      }, { retries: 0, closeTimeoutMs: 1, onError: () => assert.fail("the attempt has not failed") });
      assert.equal((await started.promise).attempt, 1);
      await worker.close();
    }
    const { failures, attempts = [] } = await bus.jobs.job("long", id) ?? {};
    assert.deepEqual([failures, attempts.map(({ status }) => status)], [0, ["released", "released"]]);
  });

  test("an operator's cancel reaches a handler that has a timeout", async (bus) => {
    const { id } = await bus.publish("long");
    const worker = bus.work("long", "long", async ({ signal }) => {
      await Promise.all([waitForAbort(signal), bus.jobs.cancel("long", [id])]);
      throw signal.reason;
    }, { timeoutMs: DAY_MS });
    assert.deepEqual(await worker.drain(), { dead: 0 });
    assert.equal((await bus.jobs.job("long", id))?.state, "cancelled");
  });

  test("retain makes an event the retained one of its topic, until an empty one clears that", async (bus) => {
    const readRetained = () =>
      Array.fromAsync(bus.subscribe("color", { from: "retained", until: "now" }), ({ detail }) => detail);
    await bus.publish("color", "red", { retain: true });
    await bus.publish("color", "green", { retain: false });
    assert.deepEqual(await readRetained(), ["red"]);
    await bus.publish("color", "", { retain: true });
    assert.deepEqual(await readRetained(), []);
  });

  test("a worker with a last * gets the jobs whose ids have dots", async (bus) => {
    for (const name of ["order.placed:7", "order.placed:8", "order.placed:ann@example.com"]) await bus.publish(name);
    const ids: string[] = [];
    await bus.work("g", "order.*", ({ name }) => void ids.push(name.id)).drain();
    assert.deepEqual(ids, ["7", "8", "ann@example.com"]);
  });

  test("a bus that is closed ends its states, and takes no event", async (bus) => {
    await bus.publish("n", 1, { ttlMs: DAY_MS });
    const state = bus.state("n");
    await bus.close();
    await assert.rejects(state.ready, { code: "closed" });
    await assert.rejects(bus.publish("n"), { code: "closed" });
    await assert.rejects(async () => await bus.subscribe("n").next(), { code: "closed" });
  });

  test("a wrong call fails at the call, and names the right one", async (bus, store) => {
    const work = (options: object) => bus.work("g", "n", () => {}, options);
    const publish = (options: unknown) => Reflect.apply(bus.publish, bus, ["n", 1, options]);
    const calls: [() => unknown, RegExp][] = [
      [() => publish({ delay: 60_000 }), /the option delay is unknown; did you mean delayMs\?/],
      [() => publish({ jobId: "7" }), /the option jobId is unknown; the options are key, keyForMs, /],
      [() => publish("text"), /its options are not an object; an id belongs in the name/],
      [() => publish({ delayMs: "1h" }), /delayMs takes a number of milliseconds from 0.*, not "1h"/],
      [() => publish({ due: new Date(NaN) }), /due takes a valid Date/],
      [() => publish({ key: 7 }), /key takes a string of 1 to 1000 characters other than NUL, not 7/],
      [() => publish({ delayMs: 1, cron: "@daily" }), /pass one of delayMs, due and cron/],
      [() => work({ backoffMs: 500 }), /backoffMs takes .* such as \[1000, 300_000\], not 500/],
      [() => work({ timeout: 500 }), /did you mean timeoutMs\?/],
      [() => work({ proxy: true }), /the option proxy is unknown/],
      [() => work({ concurrency: Infinity }), /concurrency takes a whole number from 1/],
      [() => work({ order: true }), /order takes "none" or "topic" or "id", not true/],
      [() => Reflect.apply(bus.work, bus, ["g", "n", { retries: 1 }]), /it has no handler/],
      [() => bus.subscribe("n", Object({ from: "beginning" })), /from takes "now" or "start"/],
      [() => bus.subscribe("n", Object({ from: { since: new Date() } })), /an id and a time are strings/],
      [() => bus.request("n", 1, Object({ timeout: 1 })), /did you mean timeoutMs\?/],
      [() => bus.later.cancel("reminder"), /to cancel by a key, pass \{ name, key \}/],
      [() => bus.work("g", [], () => {}), /it has no filter/],
      [() => store.prune({ filter: "room:Living Room", keep: 1 }), /with %20 for a space in an id/],
      [() => store.prune({ filter: "*:c7", keep: 0 }), /"\*:c7", \* is not a wildcard/],
      [() => store.prune({ rules: [{ filter: ["a", "file:c7-*"], keep: 0 }] }), /\* is not a wildcard/],
      [() => store.prune({ filter: "user/#", keep: 0 }), /# is not a wildcard/],
      [() => bus.later.cancel(Object({ name: "n" })), /pass the id that publish has returned, or \{ name, key \}/],
      [() => bus.jobs.retry("g", Object("17").valueOf()), /their ids are not an array of strings; write \[id\]/],
      [() => Reflect.apply(bus.jobs.cancel, bus, ["g"]), /their ids are not an array/],
      [() => bus.jobs.jobs("g", Object(["failed"])), /pass an array of waiting, running, retrying, dead/],
    ];
    for (const [call, message] of calls) await assert.rejects(async () => await call(), { code: "invalid", message });
    const stored = await Array.fromAsync(store.subscribe(">", { from: "start", until: "now" }));
    assert.deepEqual([stored, await store.later.list(), await store.jobs.list()], [[], [], []]);
  });
}
