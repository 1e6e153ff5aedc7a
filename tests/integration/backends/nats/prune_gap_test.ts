/** The gaps that `ollie prune` causes in a stream, also if it leaves older events of other subjects. */
import assert from "node:assert/strict";
import type { Socket } from "node:net";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import type { RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import { awaitReady, REJECT_ON_LOSS, storedTexts, takeTexts } from "../../../support/reading.ts";
import { startTcpProxy } from "../../../support/tcp_proxy.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" };

/** Publishes each word to the topic of its first letter, and returns the ids. */
async function publish(bus: NatsBus, words: string): Promise<string[]> {
  const published = await Promise.all(words.split(" ").map((word) => bus.publish(word[0], word)));
  return published.map(({ id }) => id);
}

/** Returns the payloads of the stored events, and `GAP` for each gap. */
async function read(bus: NatsBus, filter: string, options: RawSubscribeOptions): Promise<string> {
  const found: string[] = [];
  const events = bus.subscribe(filter, { until: "now", onGap: () => found.push("GAP"), ...options });
  for await (const event of events) found.push(event.text());
  return found.join(" ");
}

/** Reads the stored events with a new subscription for each, which resumes where the last one has stopped. */
async function readByResuming(bus: NatsBus, from: RawSubscribeOptions["from"]): Promise<string> {
  const found: string[] = [];
  while (found.length < 20) {
    await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from, until: "now" });
    const text = await events.next().then(({ value }) => value?.text(), (error) => error.code.toUpperCase());
    if (text === undefined) break;
    found.push(text);
    from = { after: events.position ?? "" };
  }
  return found.join(" ");
}

testOnNats("a prune with a filter is a gap only for the subscribers that miss its events", STREAM, async (bus) => {
  const ids = await publish(bus, "a1 b1 a2 b2 a3 b3");
  await bus.prune({ filter: "b", keep: 1 });
  assert.equal(await read(bus, ">", { from: { after: ids[0] } }), "GAP a2 a3 b3");
  assert.equal(await read(bus, "b", { from: { after: ids[1] } }), "GAP b3");
  assert.equal(await read(bus, "a", { from: { after: ids[0] } }), "a2 a3");
  assert.equal(await read(bus, ">", { from: { after: ids[3] } }), "a3 b3");
});

testOnNats("a subscriber that resumes after the gap of a prune gets no second one", STREAM, async (bus) => {
  const [after] = await publish(bus, "a1 b1 b2 a2 b3 a3 b4 a4");
  await bus.prune({ filter: "b", keep: 0 });
  assert.equal(await readByResuming(bus, { after }), "GAP a2 a3 a4");
});

testOnNats("a prune with a filter is one gap if it also removes the first events", STREAM, async (bus) => {
  const [after] = await publish(bus, "b1 b2 a1 b3 a2");
  await bus.prune({ filter: "b", keep: 0 });
  assert.equal(await readByResuming(bus, { after }), "GAP a1 a2");
});

testOnNats("a subscriber that begins after a prune gets no gap, also when it resumes", STREAM, async (bus) => {
  await publish(bus, "a1 b1 c1 b2 d1 b3");
  await bus.prune({ filter: "b", keep: 0 });
  for (const from of ["start", "latest", { last: 3 }, { since: "2020-01-01T00:00:00Z" }] as const) {
    assert.equal(await readByResuming(bus, from), "a1 c1 d1", JSON.stringify(from));
  }
});

testOnNats("a cursor gets one gap for each prune of its unread events", STREAM, async (bus) => {
  let text: string | undefined;
  const options = {
    from: "start",
    cursor: { load: () => text, save: (saved: string) => void (text = saved) },
  } as const;
  await publish(bus, "a1");
  assert.equal(await read(bus, ">", options), "a1");
  for (const round of [2, 3]) {
    await publish(bus, `b1 a${round} b2`);
    await bus.prune({ filter: "b", keep: 0 });
    assert.equal(await read(bus, ">", options), `GAP a${round}`);
    assert.equal(await read(bus, ">", options), "");
  }
});

testOnNats("a subscriber within an old prune gets a gap for a new one that ends earlier", STREAM, async (bus) => {
  await publish(bus, "a1 c1 a2 b1");
  await bus.prune({ filter: "b", keep: 0 });
  await using events = bus.subscribe(">", { from: "start", until: "now" });
  await events.next();
  await bus.prune({ filter: "c", keep: 0 });
  assert.equal(await read(bus, ">", { from: { after: events.position ?? "" } }), "GAP a2");
});

testOnNats("a prune is no gap for the topics of an earlier rule, and hides none", STREAM, async (bus) => {
  const [after] = await publish(bus, "a1 b1 a2 b2 c1");
  await bus.prune({ rules: [{ filter: "a" }, { keep: 1 }] });
  assert.equal(await read(bus, "a", { from: { after } }), "a2");
  assert.equal(await read(bus, ">", { from: { after } }), "GAP a2 c1");
});

testOnNats("a prune of a shared stream is a gap only on its own bus", STREAM, async (bus, server) => {
  await publish(bus, "a0");
  await using one = new NatsBus(server.url("ollie.one"), STREAM);
  await using other = new NatsBus(server.url("ollie.other"), STREAM);
  const [otherId] = await publish(other, "a1 a2");
  const [after] = await publish(one, "a1 a2 a3");
  await one.prune({ keep: 1 });
  assert.equal(await read(one, ">", { from: { after } }), "GAP a3");
  assert.equal(await read(other, ">", { from: { after: otherId } }), "a2");
});

testOnNats("a read gets a gap when a prune with a filter passes its end", STREAM, async (bus) => {
  await publish(bus, `a1${" b".repeat(1000)}`);
  const found: string[] = [];
  const events = bus.subscribe("b", { from: "start", until: "now", onGap: () => found.push("GAP") });
  await events.next();
  await publish(bus, "b1 b2");
  await bus.prune({ filter: "b", keep: 1 });
  for await (const event of events) if (event.text() !== "b") found.push(event.text());
  assert.deepEqual(found, ["GAP"]);
});

testOnNats("a read of the latest events gets a gap for a prune with a filter", STREAM, async (bus) => {
  await Promise.all(["a", ...Array.from({ length: 200 }, (_, number) => `b.${number}`)].map((t) => bus.publish(t, "")));
  const events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "latest", until: "now" });
  await events.next();
  await bus.prune({ filter: "b.*", keep: 0 });
  await assert.rejects(Array.fromAsync(events), { name: "GapError" });
});

testOnNats("a read of the retained events gets a gap for a prune, but none for new values", STREAM, async (bus) => {
  const retainAll = () =>
    Promise.all(Array.from({ length: 700 }, (_, n) => bus.publish(`b.${n}`, "1", { headers: { retain: "true" } })));
  const readWhile = async (change: () => Promise<unknown>) => {
    const events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "retained", until: "now" });
    await events.next();
    await change();
    return 1 + (await Array.fromAsync(events)).length;
  };
  await retainAll();
  assert.equal(await readWhile(retainAll), 700);
  await assert.rejects(readWhile(() => bus.prune({ maxBytes: 1000 })), { name: "GapError" });
});

testOnNats("a subscriber gets a gap for new events that are pruned while it reads the latest", STREAM, async (bus) => {
  await Promise.all(Array.from({ length: 200 }, (_, number) => bus.publish(`a.${number}`, "")));
  await using slow = await awaitReady(bus.subscribe(">", { ...REJECT_ON_LOSS, from: "latest" }));
  await using quick = await awaitReady(bus.subscribe(">"));
  await publish(bus, "b1");
  await quick.next();
  await takeTexts(slow, 1);
  await bus.prune({ filter: "b", keep: 0 });
  await assert.rejects(takeTexts(slow, 200), { name: "GapError" });
});

testOnNats("a live subscriber gets a gap for a prune during its outage", STREAM, async (bus, server) => {
  let isDown = false;
  using proxy = await startTcpProxy(server.port, (client, nats) => {
    if (isDown) client.destroy();
    else client.pipe(nats).pipe(client);
  });
  await using reader = new NatsBus(`nats://127.0.0.1:${proxy.port}/ollie`, STREAM);
  await publish(bus, "a1");
  await using events = await awaitReady(reader.subscribe("b", REJECT_ON_LOSS));
  isDown = true;
  proxy.closeConnections();
  await publish(bus, "b1 b2");
  await bus.prune({ filter: "b", keep: 1 });
  isDown = false;
  await assert.rejects(events.next(), { name: "GapError" });
  assert.deepEqual(await takeTexts(events, 1), ["b2"]);
});

for (const filter of ["b", ">"]) {
  const name = `a live subscriber gets a gap for a prune of ${filter} while the server holds its events back`;
  testOnNats(name, STREAM, async (bus, server) => {
    const clients: Socket[] = [];
    using proxy = await startTcpProxy(server.port, (client, nats) => {
      clients.push(client);
      client.pipe(nats).pipe(client);
    });
    await using reader = new NatsBus(`nats://127.0.0.1:${proxy.port}/ollie`, STREAM);
    await publish(bus, "a1");
    let gaps = 0;
    await using events = await awaitReady(reader.subscribe("b", { onGap: () => gaps++ }));
    // The server sends 2 MiB before it waits for an answer.
    for (const client of clients) client.cork();
    for (let number = 0; number < 30; number++) await bus.publish("b", new Uint8Array(100_000));
    await bus.prune({ filter, keep: 0 });
    const { id } = await bus.publish("b", "");
    for (const client of clients) client.uncork();
    for await (const event of events) if (event.id === id) break;
    assert.equal(gaps, 1);
  });
}

testOnNats("prunes that run at the same time each leave their gap", STREAM, async (bus) => {
  const topics = [..."bcdefg"];
  const [after] = await publish(bus, ["a", ...topics].join(" "));
  await Promise.all(topics.map((filter) => bus.prune({ filter, keep: 0 })));
  for (const topic of topics) assert.equal(await read(bus, topic, { from: { after } }), "GAP", topic);
});

testOnNats("a prune that is aborted while it waits for a killed one removes nothing", STREAM, async (bus, server) => {
  await publish(bus, "a1 b1");
  await server.administer((manager) => manager.consumers.add("EVENTS", { name: "ollie-config-lock" }));
  const stop = new AbortController();
  using proxy = await startTcpProxy(server.port, (client, nats) => {
    nats.pipe(client).pipe(nats);
    client.on("data", (bytes) => bytes.includes("ollie-config-lock") && stop.abort());
  });
  await using pruner = new NatsBus(`nats://127.0.0.1:${proxy.port}/ollie`, STREAM);
  assert.equal((await pruner.prune({ filter: "b", keep: 0, signal: stop.signal })).events, 0);
  assert.deepEqual(await storedTexts(bus), ["a1", "b1"]);
});

testOnNats("a stream with a damaged record of its prunes says how to mend it", STREAM, async (bus, server) => {
  await publish(bus, "a1");
  await server.administer((manager) => manager.streams.update("EVENTS", { metadata: { "ollie.purges": "[{" } }));
  await assert.rejects(bus.ping(), /ollie\.purges is damaged; remove that/);
});

testOnNats("a subscriber gets no events of a prune that has yet to purge them", STREAM, async (bus, server) => {
  const isHeld = Promise.withResolvers<void>();
  using proxy = await startTcpProxy(server.port, (client, nats) => {
    nats.pipe(client);
    client.on("data", (bytes) => bytes.includes('{"seq":2,"no_erase"') ? isHeld.resolve() : nats.write(bytes));
  });
  await publish(bus, "a1 b1 a2 b2");
  const pruner = new NatsBus(`nats://127.0.0.1:${proxy.port}/ollie`, STREAM);
  const pruning = assert.rejects(pruner.prune({ filter: "b", keep: 1 }));
  await isHeld.promise;
  assert.equal(await read(bus, ">", { from: "start" }), "a1 a2 b2");
  await pruner.close();
  await pruning;
});

for (const request of ["MSG.DELETE", "UPDATE"]) {
  Deno.test(`a prune with a filter removes nothing if the user may not send STREAM.${request}`, async () => {
    const user = `{ user: me, password: x, permissions: { publish: { deny: "$JS.API.STREAM.${request}.>" } } }`;
    await using server = await NatsServer.start({ jetStream: true, config: `authorization { users = [${user}] }` });
    await using bus = new NatsBus(server.url().replace("//", "//me:x@"), STREAM);
    await publish(bus, "a1 b1");
    await assert.rejects(bus.prune({ filter: "b", keep: 0 }), new RegExp(`Permissions Violation.*${request}`));
    assert.deepEqual(await storedTexts(bus), ["a1", "b1"]);
  });
}

testOnNats("a stream refuses a prune whose gaps it cannot record", STREAM, async (bus) => {
  const topics = Array.from({ length: 257 }, (_, number) => `room.${number}`);
  await Promise.all(["a", ...topics].map((topic) => bus.publish(topic, "")));
  await bus.prune({ filter: topics.slice(1), keep: 0 });
  await assert.rejects(
    bus.prune({ filter: topics[0], keep: 0 }),
    /only 256 pruned filters for gap errors; prune with a filter that covers/,
  );
  await bus.publish(topics[0], "");
  assert.equal((await bus.prune({ filter: "room.*", keep: 0 })).events, 2);
});

for (
  const [cause, filter, later, expected] of [
    ["no gap for older events", undefined, undefined, "b2"],
    ["no gap for older events of a filter", "b", undefined, "a1 b2"],
    ["a gap that includes an event from after its start", "b", "b3 b4", "GAP a1"],
  ] as const
) {
  testOnNats(`a first read from the start gets ${cause}`, STREAM, async (bus, server) => {
    await publish(bus, "a1 b1 b2");
    using proxy = await startTcpProxy(server.port, (client, nats) => {
      nats.pipe(client);
      client.on("data", async (bytes) => {
        if (!bytes.includes("CONSUMER.CREATE")) return void nats.write(bytes);
        client.pause();
        if (later !== undefined) await publish(bus, later);
        await bus.prune({ filter, keep: 1 });
        nats.write(bytes);
        client.resume();
      });
    });
    await using reader = new NatsBus(`nats://127.0.0.1:${proxy.port}/ollie`, STREAM);
    assert.equal(await read(reader, ">", { from: "start" }), expected);
  });
}
