/** The limits of a restricted user count all clients of that name, and no others. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import type { BatchEvent } from "../../../lib/core/bus/bus.ts";
import type { Visitor } from "../../../lib/servers/auth/visitor.ts";
import { Access, ClientLimiter, type ClientLimiterOptions } from "../../../lib/servers/hub/mod.ts";
import { skipTime, steppedClock } from "../../support/turns.ts";
import { createVisitor } from "./visitors.ts";

const OVERLOADED = { code: "overloaded" };

/** Returns a function that creates the clients of one bus. The user `root` has a full token. */
function limitUsers(limits: ClientLimiterOptions) {
  const bus = new MemoryBus();
  const limiter = new ClientLimiter(limits);
  const createAccess = (name: string) =>
    name === "root" ? Access.full({ name }) : new Access({ name, publish: ["chat"], schedule: ["chat"] });
  const connect = (name: string) => createVisitor(bus, createAccess(name), { limiter });
  return { connect, [Symbol.asyncDispose]: () => bus.close() };
}

function createSchedule(payload = "", key?: string): BatchEvent {
  return { topic: "chat", payload, options: { due: "2999-01-01", key } };
}

/** Returns "ok" or the code of the error for each event. */
async function publish(visitor: Visitor, ...events: BatchEvent[]): Promise<unknown[]> {
  return (await visitor.publish(events)).map((result) => result instanceof Error ? Object(result).code : "ok");
}

/** At one byte a second, this takes longer than any test. */
const LARGE_EVENT = { topic: "chat", payload: "x".repeat(10_000) };

/** Each step takes all that a limit allows, and returns whether the limit has let it pass. */
const STEPS: Record<string, (visitor: Visitor) => unknown> = {
  "the rate of an event": async (visitor) => (await publish(visitor, LARGE_EVENT))[0] === "ok",
  "the rate of a request": (visitor) => (visitor.chargeRate(1, 10_000), true),
  "the rate of a connection": (visitor) => visitor.reserveRate(LARGE_EVENT) === 0,
  "a connection": (visitor) => (visitor.checkConnections(), visitor.addConnection(), true),
  "a schedule": async (visitor) => (await publish(visitor, createSchedule()))[0] === "ok",
};

for (const [subject, step] of Object.entries(STEPS)) {
  Deno.test(`${subject} counts for all clients of a restricted user, and for no others`, async () => {
    await using users = limitUsers({ bytes: 1, connections: 1, schedules: 1 });
    const passed = [];
    for (const name of ["ann", "ann", "bob", "root", "root"]) {
      passed.push(await Promise.try(step, users.connect(name)).catch((error) => error.code !== "overloaded"));
    }
    assert.deepEqual(passed, [true, false, true, true, true]);
  });
}

Deno.test("an upload that waits counts as a connection of its user", async () => {
  await using users = limitUsers({ connections: 1 });
  const body = Promise.withResolvers<Uint8Array>();
  const upload = () => users.connect("ann").limitUpload(() => body.promise);
  const uploads = Array.from({ length: 4 }, upload);
  // The limiter removes its idle users meanwhile.
  skipTime(3_600_000);
  users.connect("bob").checkConnections();
  uploads.push(upload());
  const refused = assert.rejects(upload(), OVERLOADED);
  body.resolve(new Uint8Array());
  await Promise.all([refused, ...uploads]);
  users.connect("ann").checkConnections();
});

Deno.test("a connection that ends frees one place, however often it reports that", async () => {
  await using users = limitUsers({ connections: 2, names: { ann: { events: 5 } } });
  const ann = users.connect("ann");
  const [remove] = [ann.addConnection(), ann.addConnection()];
  remove();
  remove();
  ann.checkConnections();
  ann.addConnection();
  assert.throws(() => ann.checkConnections(), OVERLOADED);
});

for (const [rate, events, bytes] of [["events", 2, 0], ["bytes", 0, 2]] as const) {
  Deno.test(`the rate of ${rate} allows a burst of five seconds after any pause, and counts no refusal`, async () => {
    await using users = limitUsers({ [rate]: 2 });
    using _clock = steppedClock(0);
    const passed = [];
    for (const pauseMs of [0, 999, 1, 2000, 3_600_000]) {
      skipTime(pauseMs);
      const results = await Promise.allSettled(
        Array.from({ length: 10 }, () => Promise.try(() => users.connect("ann").chargeRate(events, bytes))),
      );
      passed.push(results.filter(({ status }) => status === "fulfilled").length);
    }
    // The last request of a burst goes into debt.
    assert.deepEqual(passed, [6, 0, 1, 2, 6]);
  });
}

Deno.test("each event beyond the rate of a connection waits behind the earlier ones", async () => {
  await using users = limitUsers({ events: 0.001 });
  const delays = [1, 2, 3].map(() => users.connect("ann").reserveRate(LARGE_EVENT));
  assert.deepEqual(delays.map((delayMs) => Math.round(delayMs / 1e6)), [0, 1, 2]);
});

Deno.test("the quota of schedules holds within a batch, and for clients that publish at once", async () => {
  await using users = limitUsers({ schedules: 2, scheduledBytes: Infinity });
  const batch = [createSchedule(), { topic: "chat", payload: "" }, createSchedule(), createSchedule()];
  assert.deepEqual(await publish(users.connect("ann"), ...batch), ["ok", "ok", "ok", "overloaded"]);
  const results = await Promise.all([1, 2, 3].map(() => publish(users.connect("bob"), createSchedule())));
  assert.deepEqual(results.flat().sort(), ["ok", "ok", "overloaded"]);
});

Deno.test("a restricted client's schedule may wait for the quota, even if its time is not limited", async () => {
  await using users = limitUsers({ cpu: 100 });
  const mayDelay = (name: string) => users.connect(name).mayDelay([LARGE_EVENT, createSchedule()]);
  assert.deepEqual(["ann", "root"].map(mayDelay), [true, false]);
});

Deno.test("a batch with stopOnFailure publishes nothing after an event that a permission or the quota refuses", async () => {
  await using users = limitUsers({ scheduledBytes: 1 });
  for (const refused of [{ topic: "news", payload: "" }, createSchedule("12")]) {
    const results = await users.connect("ann").publish([refused, createSchedule()], { stopOnFailure: true });
    assert(results.every((result) => result instanceof Error));
  }
});

Deno.test("a schedule that replaces another by its key counts once", async () => {
  await using users = limitUsers({ schedules: 1 });
  const schedules = ["a", "a", "b"].map((key) => createSchedule("", key));
  assert.deepEqual(await publish(users.connect("ann"), ...schedules), ["ok", "ok", "overloaded"]);
});

Deno.test("the payloads of a user's schedules count together, and one that can never fit is refused", async () => {
  await using users = limitUsers({ schedules: Infinity, scheduledBytes: 4 });
  const schedules = ["12345", "12", "123", "12"].map((payload) => createSchedule(payload));
  assert.deepEqual(await publish(users.connect("ann"), ...schedules), ["refused", "ok", "overloaded", "ok"]);
});

Deno.test("a limiter forgets no user who has a connection, a debt, or a schedule in progress", async () => {
  await using users = limitUsers({ connections: 1, schedules: 1 });
  users.connect("idle");
  users.connect("dan").chargeRate(1e9, 0);
  users.connect("eve").chargeRate(0, 1e12);
  users.connect("ann").addConnection();
  const first = publish(users.connect("bob"), createSchedule());
  skipTime(3_600_000);
  // A new name makes the limiter remove its idle users.
  users.connect("cat");
  const second = publish(users.connect("bob"), createSchedule());
  assert.deepEqual([await first, await second], [["ok"], ["overloaded"]]);
  assert.throws(() => users.connect("ann").checkConnections(), OVERLOADED);
  for (const name of ["dan", "eve"]) assert.throws(() => users.connect(name).chargeRate(1, 1), OVERLOADED);
});
