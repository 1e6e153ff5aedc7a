import assert from "node:assert/strict";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { BusError, FilterError, SlowConsumerError, TopicError } from "../../../mod.ts";
import { within } from "../../support/deadline.ts";
import { awaitReady, takeTexts } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";

Deno.test("an event has its own id, the time, its topic and its payload to the byte", async () => {
  let now = 1_777_777_777_123_456_789n;
  await using bus = new MemoryBus({ clock: () => now++ });
  const events = bus.subscribe(">");
  const payload = Uint8Array.of(0, 255, 10);
  const published = await bus.publish("a", payload);
  payload.fill(7);
  const { value } = await events.next();
  assert.deepEqual({ ...value }, {
    id: published.id,
    time: "2026-05-03T03:09:37.123456789Z",
    topic: "a",
    payload: Uint8Array.of(0, 255, 10),
  });
  assert.notEqual((await bus.publish("a", "")).id, published.id);
});

Deno.test("a slow reader receives the queued events, then an error", async () => {
  await using bus = new MemoryBus({ maxQueueBytes: 2000 });
  const slow = bus.subscribe(">");
  const fast = bus.subscribe(">");
  for (let i = 0; i < 10; i++) {
    await bus.publish("a", `${i}`);
    await fast.next();
  }
  assert.deepEqual(await takeTexts(slow, 7), ["0", "1", "2", "3", "4", "5", "6"]);
  await assert.rejects(
    slow.next(),
    (error) => error instanceof SlowConsumerError && /missed the events after 7;/.test(error.message),
  );
  assert.equal((await slow.next()).done, true);
});

Deno.test("an event larger than the queue reaches a reader whose queue is empty", async () => {
  await using bus = new MemoryBus({ maxQueueBytes: 1000 });
  const events = bus.subscribe(">");
  await bus.publish("a", new Uint8Array(5000));
  assert.equal((await events.next()).value?.payload.length, 5000);
});

Deno.test("invalid input is refused", async () => {
  await using bus = new MemoryBus();
  await assert.rejects(bus.publish("a..b", ""), TopicError);
  assert.throws(() => bus.subscribe(["a", "b..c"]), FilterError);
  for (const from of ["start", { after: "1" }] as const) assert.throws(() => bus.subscribe(">", { from }), BusError);
});

Deno.test("a work group that has lost events reports it to its workers, and the next workers continue", async () => {
  await using bus = new MemoryBus({ maxQueueBytes: 1000 });
  {
    await using first = bus.work("g");
    await first.ready;
  }
  // All groups together may have 16,000 bytes.
  for (let i = 0; i < 10; i++) await bus.publish("a", "x".repeat(2000));
  await using second = bus.work("g");
  await assert.rejects(within(second.next(), "the error"), SlowConsumerError);
  await using third = bus.work("g");
  await third.ready;
  await bus.publish("a", "new");
  const payloads = [];
  while (payloads.at(-1) !== "new") {
    const { value: job } = await within(third.next(), "the new event");
    await job?.ack();
    payloads.push(job?.text());
  }
  // The events after the loss are kept.
  assert.equal(payloads.length, 4);
});

Deno.test("if all subscribers together have too many queued events, only the slowest lose theirs", async () => {
  await using bus = new MemoryBus({ maxQueueBytes: 10_000 });
  const slow = Array.from({ length: 100 }, (_, index) => bus.subscribe(`slow.${index}`));
  const [small, fast] = [bus.subscribe("small"), bus.subscribe(">")];
  await bus.publish("small", "kept");
  await fast.next();
  for (let index = 0; index < 100; index++) {
    await bus.publish(`slow.${index}`, new Uint8Array(9000));
    assert.equal((await fast.next()).value?.topic, `slow.${index}`);
  }
  const results = await Promise.allSettled(
    slow.map((subscription) => within(subscription.next(), "an event or an error")),
  );
  const failures = results.flatMap((result) => result.status === "rejected" ? [result.reason] : []);
  // The limit is 16 × 10,000 bytes.
  assert(failures.length >= 100 - 17 && failures.length < 100, `${failures.length} of 100 have lost their events`);
  for (const error of failures) {
    assert(error instanceof SlowConsumerError);
    assert.match(error.message, /all subscribers' queues is full .* missed 1 event/);
  }
  assert.equal((await small.next()).value?.text(), "kept");
});

Deno.test("subscribers that share their events do not exceed the limit for all of them", async () => {
  await using bus = new MemoryBus({ maxQueueBytes: 10_000 });
  const many = Array.from({ length: 1000 }, () => bus.subscribe(">"));
  await bus.publish("a", new Uint8Array(9000));
  for (const subscription of many) assert.equal((await subscription.next()).value?.payload.length, 9000);
});

Deno.test("a work group that keeps too many events loses its jobs, and its workers learn of it", async () => {
  await using bus = new MemoryBus({ maxQueueBytes: 10_000 });
  await using worker = bus.work("g", "job");
  await worker.ready;
  for (let index = 0; index < 10; index++) {
    await bus.publish("job", new Uint8Array(9000));
    const { value: job } = await within(worker.next(), "a job");
    await job?.fail("no disk");
  }
  assert.equal((await bus.groups.jobs("g", ["dead"])).length, 10);
  for (let index = 0; index < 10; index++) {
    await bus.publish("job", new Uint8Array(9000));
    const next = within(worker.next(), "a job or the error");
    if (await next.then(({ value: job }) => job?.fail("no disk"), () => "lost") === "lost") break;
  }
  assert.deepEqual(await bus.groups.jobs("g", ["dead"]), []);
  await using other = bus.work("g", "job");
  await other.ready;
  await bus.publish("job", "new");
  // The event that was one too many may come first.
  let text;
  while (text !== "new") text = (await within(other.next(), "the new job")).value?.text();
});

Deno.test("a bus refuses a retained event beyond maxQueueBytes, until another topic is cleared", async () => {
  await using bus = new MemoryBus({ maxQueueBytes: 1000 });
  const retain = (topic: string, bytes: number) =>
    bus.publish(topic, new Uint8Array(bytes), { headers: { retain: "true" } });
  await retain("a", 600);
  await retain("a", 670);
  await assert.rejects(retain("b", 100), /^RefusedEventError: cannot retain "b": other retained events take 956 bytes/);
  await retain("a", 0);
  await retain("b", 100);
  const headers = { retain: "true", filler: "x".repeat(700) };
  await assert.rejects(bus.publish("c", "1", { headers }), /cannot retain "c"/);
});

Deno.test("a delayed event is not dated before its time if the clocks of the platform differ", async () => {
  const { now } = Date;
  using stack = new DisposableStack();
  stack.defer(() => void (Date.now = now));
  Date.now = () => now() + 1;
  await using bus = new MemoryBus();
  await using events = bus.subscribe("n");
  for (let round = 0; round < 20; round++) {
    const due = new Date(Date.now() + 3).toISOString().replace("Z", "999999Z");
    await bus.publish("n", "", { due });
    const { value } = await events.next();
    assert(value !== undefined && value.time >= due, `${value?.time} is before ${due}`);
  }
});

Deno.test("no subscriber counts as caught up while it has yet to be woken for an event", async () => {
  await using bus = new MemoryBus();
  // So many subscribers are woken in several turns.
  const subscriptions = Array.from({ length: 1000 }, () => bus.subscribe("n"));
  const received = subscriptions.map((events) => events.next());
  assert(subscriptions.every(({ caughtUp }) => caughtUp));
  const published = bus.publish("n", "red");
  assert(!subscriptions.some(({ caughtUp }) => caughtUp));
  await published;
  assert((await Promise.all(received)).every(({ value }) => value?.text() === "red"));
});

Deno.test("a bus keeps no delayed event that it refuses for its size", async () => {
  await using bus = new MemoryBus({ maxQueueBytes: 2000 });
  await assert.rejects(bus.publish("a", "x".repeat(100_000), { due: "2999-01-01T00:00:00Z" }), { code: "overloaded" });
  assert.deepEqual(await bus.later.list(), []);
});

Deno.test("a bus that is closed refuses a delayed event", async () => {
  const bus = new MemoryBus();
  await bus.close();
  await assert.rejects(bus.publish("a", "", { due: "2999-01-01T00:00:00Z" }), { code: "closed" });
});

Deno.test("a work group keeps no part of a change that fails", async () => {
  await using bus = new MemoryBus();
  await (await awaitReady(bus.work("g", "n"))).return();
  {
    const { run } = Sqlite.prototype;
    using _ = replaceMethod(Sqlite.prototype, "run", function (this: Sqlite, statement, ...values) {
      const changes = run.call(this, statement, ...values);
      if (statement.includes("paused")) throw new Error("out of memory");
      return changes;
    });
    await assert.rejects(bus.groups.pause("g"), /out of memory/);
  }
  assert(!(await bus.groups.list())[0].paused);
});
