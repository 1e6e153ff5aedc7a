/** Many subscribers catch up at once, with the few consumers that a stream allows. */
import assert from "node:assert/strict";
import type { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import type { RawSubscription } from "../../../../lib/core/bus/bus.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { GapError } from "../../../../mod.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { captureConsole } from "../../../support/console.ts";
import { until, within } from "../../../support/deadline.ts";
import { awaitReady, REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";
import type { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" } as const;

/** The limit of a process, as the documentation states it. */
const MAX_REPLAY_CONSUMERS = 128;

function listNumbers(length: number): string[] {
  return Array.from({ length }, (_, number) => `${number}`);
}

/** Publishes an event before those of a test, and returns the position after it. */
async function markStart(bus: NatsBus): Promise<string> {
  await bus.publish("start", "");
  await using events = await awaitReady(bus.subscribe("start"));
  assert(events.position !== undefined);
  return events.position;
}

async function countConsumers(server: NatsServer): Promise<number> {
  return (await (await fetch(`${server.monitorUrl}/jsz`)).json()).consumers;
}

testOnNats("more subscribers resume at once than NATS allows consumers by default", STREAM, async (bus) => {
  const after = await markStart(bus);
  const texts = listNumbers(100);
  await Promise.all(texts.map((text) => bus.publish("n", text)));
  using warnings = captureConsole("warn");
  const subscriptions = listNumbers(1300).map(() => bus.subscribe("n", { ...REJECT_ON_LOSS, from: { after } }));
  await Promise.all(subscriptions.map(async (events) => assert.deepEqual(await takeTexts(events, 100), texts)));
  assert.deepEqual(warnings.messages, []);
});

testOnNats("subscribers that resume at once share consumers, and get their own events", STREAM, async (bus, server) => {
  const users = listNumbers(600);
  await markStart(bus);
  const ids: string[] = [];
  for (const round of "012") {
    const published = await Promise.all(users.map((user) => bus.publish(`user:${user}`, `${user}.${round}`)));
    if (round === "0") ids.push(...published.map(({ id }) => id));
  }
  await using _hubEvents = await awaitReady(bus.subscribe(">"));
  const observer = await server.connect();
  const creations = observer.subscribe("$JS.API.CONSUMER.CREATE.>", { callback() {} });
  await observer.flush();
  const subscriptions = await Promise.all(users.map(async (user, at) => {
    const events = bus.subscribe(`user:${user}`, { ...REJECT_ON_LOSS, from: { after: ids[at] } });
    assert.deepEqual(await takeTexts(events, 2), [`${user}.1`, `${user}.2`]);
    return events;
  }));
  await observer.flush();
  await observer.close();
  const count = creations.getReceived();
  assert(count > 0 && count < users.length / 2, `${count} consumers were created`);
  await Promise.all(users.map((user) => bus.publish(`user:${user}`, "live")));
  for (const events of subscriptions) assert.deepEqual(await takeTexts(events, 1), ["live"]);
});

testOnNats("of subscribers that resume at once, only those of pruned events get a gap", STREAM, async (bus) => {
  const after = await markStart(bus);
  for (const topic of ["kept", "pruned", "kept"]) await bus.publish(topic, topic);
  await bus.prune({ filter: "pruned", keep: 0 });
  await Promise.all(
    listNumbers(200).map(async (_, at) => {
      const events = bus.subscribe(at % 2 ? "pruned" : "kept", { ...REJECT_ON_LOSS, from: { after } });
      if (at % 2) await assert.rejects(events.next(), GapError);
      else assert.deepEqual(await takeTexts(events, 2), ["kept", "kept"]);
    }),
  );
});

for (const from of ["start", "latest"] as const) {
  testOnNats(`stalled replays from ${from} give up their consumers, and miss nothing`, STREAM, async (bus, server) => {
    // A process that exceeds its own limit soon meets this one, and warns.
    const config = { name: "EVENTS", subjects: ["ollie.>"], max_consumers: 2 * MAX_REPLAY_CONSUMERS };
    await server.administer(({ streams }) => streams.add(config));
    using warnings = captureConsole("warn");
    const texts = listNumbers(200);
    await Promise.all(texts.map((text) => bus.publish(`n.${text}`, text)));
    const stalled: RawSubscription[] = listNumbers(400).map(() =>
      bus.subscribe("n.*", { ...REJECT_ON_LOSS, from, until: "now" })
    );
    await Promise.all(stalled.map((events) => takeTexts(events, 1)));
    const rests = await Promise.all(stalled.map((events) => takeTexts(events, Infinity)));
    for (const rest of rests) assert.deepEqual(rest, texts.slice(1));
    await until("the end of all consumers", async () => await countConsumers(server) === 0);
    assert.deepEqual(warnings.messages, []);
  });
}

testOnNats("a subscriber waits while the stream has no consumer left", STREAM, async (bus, server) => {
  await server.administer(async ({ streams, consumers }) => {
    await streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_consumers: 2 });
    for (const name of ["a", "b"]) await consumers.add("EVENTS", { durable_name: name });
  });
  await bus.publish("n", "stored");
  using warnings = captureConsole("warn");
  const reads = (["now", undefined] as const).map((until) =>
    takeTexts(bus.subscribe("n", { from: "start", until }), 1)
  );
  await Promise.race([until("the warning", () => warnings.messages.length > 0), ...reads]);
  await server.administer(({ consumers }) => Promise.all(["a", "b"].map((name) => consumers.delete("EVENTS", name))));
  assert.deepEqual(await within(Promise.all(reads), "the events"), [["stored"], ["stored"]]);
  assert.match(warnings.messages.join("\n"), /^the stream "EVENTS" at \S+ has no consumer left, .*max_consumers.*$/);
});

testOnNats("a stalled replay gives up the stream's last consumer", STREAM, async (bus, server) => {
  await server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_consumers: 1 }));
  const texts = listNumbers(200);
  await Promise.all(texts.map((text) => bus.publish("n", text)));
  using _warnings = captureConsole("warn");
  const replay = () => bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start", until: "now" });
  const stalled = replay();
  await takeTexts(stalled, 1);
  assert.deepEqual(await takeTexts(replay(), Infinity), texts);
  assert.deepEqual(await takeTexts(stalled, Infinity), texts.slice(1));
});

testOnNats("a hub's clients resume although the stream allows few consumers", STREAM, async (bus, server) => {
  await server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_consumers: 3 }));
  const after = await markStart(bus);
  const numbers = listNumbers(100).map(Number);
  await Promise.all(numbers.map((number) => bus.publish("n", `${number}`)));
  using _warnings = captureConsole("warn");
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await Promise.all(
    listNumbers(30).map(async () => {
      using client = await RawWebSocket.connect(Number(new URL(hub.url).port));
      await client.say({ type: "__subscribe", payload: { topic: "n", after }, ref: 1 });
      const received = [];
      while (received.length < numbers.length) {
        const { type, payload } = JSON.parse(new TextDecoder().decode((await client.frame())?.payload));
        assert(type !== "__gap" && type !== "__error", JSON.stringify(payload));
        if (type === "n") received.push(payload);
      }
      assert.deepEqual(received, numbers);
    }),
  );
});
