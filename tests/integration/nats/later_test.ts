/** Delayed events in a JetStream stream, with races between processes, and with killed processes and servers. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../lib/backends/nats/mod.ts";
import { cancelWhenDue, tickAtOnce } from "./delayed_races.ts";
import { storedTexts, textsOf } from "../../support/reading.ts";
import { OLLIE, ollie, Running } from "../../support/ollie.ts";
import { until, within } from "../../support/deadline.ts";
import { Switchboard } from "../../hub/switchboard.ts";
import { NatsServer } from "./nats_server.ts";

const STREAM = { stream: "EVENTS", createStream: true };
const FAR = "2999-12-24T18:00:00.000000000Z";

Deno.test("an event on NATS is either cancelled or published if a client cancels it when it is due", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await cancelWhenDue(() => new NatsBus(server.url(), STREAM));
});

Deno.test("several processes publish each delayed event on NATS once", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await tickAtOnce(() => new NatsBus(server.url(), STREAM), [server.url()]);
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
  assert.deepEqual(await textsOf(events, 1), ["1"]);
});

Deno.test("events can be delayed on NATS after an operator has removed their stream", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), STREAM);
  const { id } = await bus.publish("n", "lost", { due: FAR });
  await server.administer(({ streams }) => streams.delete("EVENTS-later"));
  assert.deepEqual(await bus.later?.list(), []);
  assert.equal(await bus.later?.cancel(id), false);
  assert.deepEqual(await bus.later?.publishDue?.(), []);
  const next = await within(bus.publish("n", "1", { due: FAR }), "the acknowledgement", 60_000);
  assert.deepEqual((await bus.later?.list())?.map(({ id }) => id), [next.id]);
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

Deno.test("a process on NATS forgets delayed events that another one has cancelled", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  let reads = 0;
  await using line = new Switchboard(server.port, (sent) => {
    reads += sent.split("STREAM.MSG.GET.EVENTS-later").length - 1;
    return true;
  });
  await using bus = new NatsBus(server.url(), STREAM);
  const due = Date.now() + 5000;
  const { id } = await bus.publish("n", "1", { due: new Date(due).toISOString() });
  await using other = new NatsBus(`nats://127.0.0.1:${line.port}/ollie`, STREAM);
  assert.equal((await other.later?.list())?.length, 1);
  await other.later?.publishDue?.();
  assert.equal(await bus.later?.cancel(id), true);
  await until("the moment", () => Date.now() > due);
  await until("a look that reads no event", async () => {
    const before = reads;
    await other.later?.publishDue?.();
    return reads === before;
  });
});

Deno.test("a delayed event that the stream refuses does not hold up the others", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  const due = Date.now() + 1000;
  {
    await using bus = new NatsBus(server.url(), STREAM);
    const options = { due: new Date(due).toISOString() };
    const large = Array.from({ length: 64 }, () => bus.publish("n", "x".repeat(5000), options));
    await Promise.all([...large, bus.publish("n", "1", options)]);
  }
  await server.administer(async ({ streams }) => {
    const { config } = await streams.info("EVENTS");
    await streams.update("EVENTS", { ...config, max_msg_size: 2000 });
  });
  await until("the moment", () => Date.now() > due);
  const { code, stderr } = await ollie(["tick", server.url()]);
  assert.equal(code, 1);
  assert.match(stderr, /did not take the event: message size exceeds maximum allowed/);
  await using bus = new NatsBus(server.url(), STREAM);
  assert.deepEqual(await storedTexts(bus), ["1"]);
});

/** Stores a delayed event that is due, while no process can publish it. */
async function storeDue(server: NatsServer): Promise<void> {
  {
    // The first delayed event creates the stream.
    await using bus = new NatsBus(server.url(), STREAM);
    const { id } = await bus.publish("n", "", { due: "2999-12-24" });
    assert.equal(await bus.later?.cancel(id), true);
  }
  const nats = await server.connect();
  await nats.request("_ollie.later.EVENTS.2020-01-01T00:00:00,000000000Z-1.ollie.n", "1");
  await nats.close();
}

// One process is killed between its claim and the publication, the other one after the publication.
for (const [moment, command] of [["before", /^HPUB ollie\.n /m], ["after", /STREAM\.MSG\.DELETE/]] as const) {
  Deno.test(`an event is published once if a process is killed ${moment} it has published it`, async () => {
    await using server = await NatsServer.start({ jetStream: true });
    await storeDue(server);
    const reached = Promise.withResolvers<void>();
    await using line = new Switchboard(server.port, (sent) => {
      if (!command.test(sent)) return true;
      reached.resolve();
      return false;
    });
    await using process = new Running([...OLLIE, "tick", `nats://127.0.0.1:${line.port}/ollie`]);
    await within(reached.promise, "the moment of the kill");
    process.signal("SIGKILL");
    await process.status;
    await server.administer(async ({ streams }) => {
      assert.equal((await streams.info("EVENTS")).state.messages, moment === "before" ? 0 : 1);
    });
    assert.equal((await ollie(["tick", server.url()])).code, 0);
    await using bus = new NatsBus(server.url(), STREAM);
    await until("the removal", async () => (await bus.later?.list())?.length === 0);
    assert.deepEqual(await storedTexts(bus), ["1"]);
  });
}
