/** Delayed events in a JetStream stream, which the server publishes by its message schedules. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { Stream } from "../../../../lib/backends/nats/stream/stream.ts";
import { resolveOverdue } from "../../../../lib/core/bus/publish/options.ts";
import { scopeKey } from "../../../../lib/core/bus/publish/recurrence.ts";
import { until, within } from "../../../support/deadline.ts";
import { ollie } from "../../../support/ollie.ts";
import { storedTexts, takeTexts } from "../../../support/reading.ts";
import { cancelWhenDue } from "./delayed_races.ts";
import { NatsServer } from "./nats_server.ts";

const STREAM = { stream: "EVENTS" };
const FAR = "2999-12-24T18:00:00.000000000Z";

const soon = (ms = 100) => ({ due: new Date(Date.now() + ms).toISOString() });

Deno.test("an event on NATS is either cancelled or published if a client cancels it when it is due", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await cancelWhenDue(() => new NatsBus(server.url(), STREAM));
});

Deno.test("delayed events on NATS are published when a killed server is back", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  await using events = bus.subscribe("n");
  await events.ready;
  const due = Date.now() + 500;
  await bus.publish("n", "1", { due: new Date(due).toISOString() });
  await server.kill();
  await until("the moment", () => Date.now() > due);
  await server.restart();
  assert.deepEqual(await takeTexts(events, 1), ["1"]);
});

Deno.test("events can be delayed on NATS after an operator has removed their stream", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  await using events = bus.subscribe("n");
  await events.ready;
  await bus.publish("n", "before", soon());
  assert.deepEqual(await takeTexts(events, 1), ["before"]);
  const { id } = await bus.publish("n", "lost", { due: FAR });
  await server.administer(({ streams }) => streams.delete("EVENTS-later"));
  assert.deepEqual(await bus.later?.list(), []);
  assert.equal(await bus.later?.cancel(id), false);
  const next = await within(bus.publish("n", "1", { due: FAR }), "the acknowledgement", 60_000);
  assert.deepEqual((await bus.later?.list())?.map(({ id }) => id), [next.id]);
  await bus.publish("n", "after", soon());
  assert.deepEqual(await takeTexts(events, 1), ["after"]);
});

Deno.test("a bus on NATS that closes has stored its first delayed event", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  const bus = new NatsBus(server.url(), STREAM);
  await bus.identity();
  const publishing = bus.publish("n", "1", { due: FAR });
  await bus.close();
  const { id } = await publishing;
  await using other = new NatsBus(server.url(), STREAM);
  assert.deepEqual((await other.later?.list())?.map(({ id }) => id), [id]);
});

Deno.test("a delayed event beyond the stream's limit is refused at once, or waits if the limit came later", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  await bus.publish("large", "x".repeat(5000), soon(500));
  await server.administer(({ streams }) => streams.update("EVENTS", { max_msg_size: 2000 }));
  await assert.rejects(bus.publish("large", "x".repeat(1900), { due: FAR }), /max_msg_size of 2000 bytes/);
  await server.administer(async ({ streams }) => {
    await until("the moment", async () => (await bus.later?.list())?.length === 0);
    await streams.update("EVENTS", { max_msg_size: -1 });
  });
  await using events = bus.subscribe("large", { from: "start" });
  assert.deepEqual(await takeTexts(events, 1), ["x".repeat(5000)]);
});

Deno.test("NATS does not repeat a delayed event after a purge and a restart", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  {
    await using bus = new NatsBus(server.url(), STREAM);
    await bus.publish("grün", "1", soon());
    await until("the event", async () => (await bus.prune({ filter: "grün", keep: 0 })).events === 1);
  }
  await server.administer(({ streams }) => {
    return until("the acknowledgement", async () => (await streams.info("EVENTS-later")).state.messages === 0);
  });
  await server.kill();
  await server.restart();
  await using bus = new NatsBus(server.url(), STREAM);
  await bus.publish("n", "2", soon());
  await until("the event", async () => (await storedTexts(bus)).includes("2"));
  assert.deepEqual(await storedTexts(bus), ["2"]);
});

Deno.test("of the schedules with one key that are added together on NATS, the last one waits", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  const schedule = (payload: string, options: object) => bus.publish("n", payload, { ...options, key: "k" });
  await schedule("moved", soon(60_000));
  const results = await Promise.all([
    schedule("now", soon(-1)),
    ...["1", "2", "3"].map((n) => schedule(n, { due: FAR })),
  ]);
  const { id } = results[3];
  assert.deepEqual(await bus.later?.list(), [{ id, time: FAR, topic: "n", key: "k", size: 1 }]);
  assert.equal(new TextDecoder().decode((await bus.later?.read(id))?.payload), "3");
  assert.deepEqual(await storedTexts(bus), ["now"]);
});

Deno.test("a listing by author on NATS reads the schedules of others only once", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using writer = new NatsBus(server.url(), STREAM);
  await using bus = new NatsBus(server.url(), STREAM);
  const schedule = (author: string) => writer.publish("n", "", { due: FAR, headers: { "published-by": author } });
  const listIds = async () => (await bus.later?.list({ author: "ann" }))?.map(({ id }) => id);
  await Promise.all(Array.from({ length: 50 }, () => schedule("bob")));
  const first = await schedule("ann");
  assert.deepEqual(await listIds(), [first.id]);
  const second = await schedule("ann");
  await writer.later?.cancel(first.id);
  const reads = mock.method(Stream.prototype, "withReadSlot");
  using _ = { [Symbol.dispose]: () => reads.mock.restore() };
  assert.deepEqual(await listIds(), [second.id]);
  assert.equal(reads.mock.callCount(), 3, "the new message, and both schedules of the author");
  assert.deepEqual(await listIds(), [second.id]);
  assert.equal(reads.mock.callCount(), 3, "nothing has ended since");
});

Deno.test("a listing on NATS shows the key of a schedule as its author has written it", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = await NatsBus.open(server.url(), STREAM);
  await bus.publish("n", "", { due: FAR, key: scopeKey({ name: "ann" }, "k"), headers: { "published-by": "ann" } });
  assert.deepEqual((await bus.later?.list())?.map(({ key }) => key), ["k"]);
});

Deno.test("recurring events on NATS keep their keys when the caller reuses its options", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  await bus.publish("connect", "");
  const options = { cron: "0 0 1 1 *", timeZone: "UTC" };
  await Promise.all(["a", "b"].map((key) => bus.publish("n", "", Object.assign(options, { key }))));
  assert.equal((await bus.later?.list())?.length, 2);
});

Deno.test("NATS does not store a retry after its window, or after its due time", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  for (const [ageMs, options] of [[300_000, {}], [300_000, { due: FAR }], [0, soon(-1)]] as const) {
    const producer = { id: "p", sequence: 0, oldest: 0, firstSentAt: Date.now() - ageMs };
    await assert.rejects(bus.publish("n", "", { ...options, producer }), { code: "unknown-outcome" });
  }
  assert.deepEqual([await storedTexts(bus), await bus.later?.list()], [[], []]);
});

Deno.test("a retry of an overdue event on NATS removes the schedule that its first attempt has left", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  await bus.publish("n", "replaced", { due: FAR, key: "k" });
  const options = { producer: { id: "p", sequence: 0, oldest: 0 }, due: "2020-01-01T00:00:00.000000000Z", key: "k" };
  // This does what an attempt does that ends once its event is stored.
  await bus.publish("n", "overdue", resolveOverdue("n", options));
  await bus.publish("n", "overdue", options);
  assert.deepEqual([await storedTexts(bus), await bus.later?.list()], [["overdue"], []]);
});

Deno.test("a recurring event on NATS is replaced, published, listed and cancelled by its key", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  const options = { timeZone: "Europe/Berlin", key: "key" };
  await bus.publish("n", "old", { ...options, cron: "0 3 29 feb *", headers: { retain: "true" } });
  const { id } = await bus.publish("n", "new", { ...options, cron: "* * * * * 1-7" });
  await using events = bus.subscribe("n", { from: "start" });
  assert.deepEqual(await takeTexts(events, 2), ["new", "new"]);
  const listed = await bus.later?.list();
  assert.deepEqual(listed?.map((one) => [one.id, one.cron, one.timeZone]), [[id, "* * * * * 1-7", "Europe/Berlin"]]);
  const { code, stderr } = await ollie(["later", "cancel", server.url(), "key"]);
  assert.deepEqual([code, stderr], [0, ""]);
  assert.deepEqual(await bus.later?.list(), []);
  await assert.rejects(bus.publish("n", "", { ...options, cron: "0 0 L * *" }), /NATS cannot express the days/);
});
