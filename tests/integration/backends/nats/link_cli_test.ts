/** `ollie link` from and to NATS: a stream receives each event once, even if processes are killed. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { readPayloads } from "../../../backends/directory/bus_files.ts";
import { until, within } from "../../../support/deadline.ts";
import { ollie, Running } from "../../../support/ollie.ts";
import { take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer, type NatsServerOptions } from "./nats_server.ts";

function testOnNats(
  name: string,
  options: NatsServerOptions,
  run: (server: NatsServer, directory: string) => Promise<void>,
): void {
  Deno.test({
    name,
    fn: async () => {
      using directory = temporaryDirectory();
      await using server = await NatsServer.start(options);
      await run(server, directory.path);
    },
  });
}

/** Returns the number of events in a stream. */
async function countMessages(server: NatsServer, stream: string): Promise<number> {
  let count = 0;
  await server.administer(async ({ streams }) => {
    count = (await streams.info(stream).catch(() => undefined))?.state.messages ?? 0;
  });
  return count;
}

/** Returns the payloads of the events in a stream. */
async function fetchPayloads(server: NatsServer, stream: string, count: number): Promise<string[]> {
  await using bus = new NatsBus(server.url(), { stream });
  await using events = bus.subscribe(">", { from: "start" });
  return (await take(events, count)).map(({ payload }) => new TextDecoder().decode(payload));
}

const TO_STREAM = ["--stream", "EVENTS"];

testOnNats(
  "a stream has each event once, in order, when the link is killed again and again",
  { jetStream: true },
  async (server, directory) => {
    const a = `${directory}/a`;
    await using bus = new DirectoryBus(a);
    const count = 3000;
    for (let i = 0; i < count; i++) await bus.publish("n", `${i}`);
    const args = ["--cursor", `${directory}/cursor`, ...TO_STREAM, a, server.url()];
    for (let run = 0; run < 5; run++) {
      await using link = await Running.link(...args);
      const before = await countMessages(server, "EVENTS");
      await until("some more", async () => await countMessages(server, "EVENTS") > Math.min(count - 1, before + 100));
      link.signal("SIGKILL");
    }
    await using link = await Running.link(...args);
    await until("all of them", async () => await countMessages(server, "EVENTS") >= count);
    await bus.publish("n", "last");
    await until("the last one", async () => await countMessages(server, "EVENTS") > count);
    assert.equal(await countMessages(server, "EVENTS"), count + 1);
    link.signal("SIGTERM");
    assert.equal((await within(link.status, "the end")).code, 0);
    const all = [...Array.from({ length: count }, (_, i) => `${i}`), "last"];
    assert.deepEqual(await fetchPayloads(server, "EVENTS", count + 1), all);
  },
);

testOnNats(
  "a stream has each event once when its server is killed and restarted",
  { jetStream: true },
  async (server, directory) => {
    const a = `${directory}/a`;
    await using bus = new DirectoryBus(a);
    await using link = await Running.link("--cursor", `${directory}/cursor`, ...TO_STREAM, a, server.url());
    await bus.publish("n", "0");
    await until("the first", async () => await countMessages(server, "EVENTS") === 1);
    await server.kill();
    for (let i = 1; i < 50; i++) await bus.publish("n", `${i}`);
    assert.equal(await link.stderr.next(), `ollie link: ${server.url()} does not answer; events wait until it does`);
    await server.restart();
    assert.equal(await link.stderr.next(), `ollie link: ${server.url()} is back`);
    await until("all of them", async () => await countMessages(server, "EVENTS") >= 50);
    assert.deepEqual(await fetchPayloads(server, "EVENTS", 50), Array.from({ length: 50 }, (_, i) => `${i}`));
  },
);

testOnNats(
  "links in a circle through a stream copy each event once",
  { jetStream: true },
  async (server, directory) => {
    const a = `${directory}/a`;
    const address = server.url();
    await using there = await Running.link(a, address);
    await using back = await Running.link(address, a);
    await using bus = new DirectoryBus(a);
    await using nats = new NatsBus(address);
    await using events = nats.subscribe(">");
    await events.ready;
    for (let n = 0; n < 50; n++) await Promise.all([bus.publish("n", `a ${n}`), nats.publish("n", `nats ${n}`)]);
    await bus.publish("n", "last");
    const seen = (await take(events, 101)).map(({ payload }) => new TextDecoder().decode(payload));
    await nats.publish("n", "the very last");
    await until("the very last", () => readPayloads(a).includes("the very last"));
    for (const link of [there, back]) {
      link.signal("SIGTERM");
      await link.status;
      assert.deepEqual(await link.stderr.rest(), []);
    }
    const expected = Array.from({ length: 50 }, (_, n) => [`a ${n}`, `nats ${n}`]).flat();
    assert.deepEqual(seen.sort(), [...expected, "last"].sort());
    assert.deepEqual(readPayloads(a).sort(), [...expected, "last", "the very last"].sort());
    // This event was published after the others, so those have arrived.
    const { value } = await events.next();
    assert.equal(new TextDecoder().decode(value?.payload), "the very last");
  },
);

testOnNats("a link between two streams copies each event once", { jetStream: true }, async (server, directory) => {
  await ollie(["pub", "-d", "red", ...TO_STREAM, server.url("a"), "color"]);
  const args = ["--stream", "COPY", server.url("a"), server.url("ollie")];
  await using link = await Running.link("--cursor", `${directory}/cursor`, ...args);
  await until("the event", async () => await countMessages(server, "COPY") === 1);
  assert.deepEqual(await fetchPayloads(server, "COPY", 1), ["red"]);
  link.signal("SIGTERM");
  assert.equal((await link.status).code, 0);
});

testOnNats(
  "a link to NATS reports events that are too long",
  { jetStream: true, config: "max_payload: 2000" },
  async (server, directory) => {
    const cursor = ["--cursor", `${directory}/cursor`];
    const a = `${directory}/a`;
    await using bus = new DirectoryBus(a);
    await using link = await Running.link(...cursor, a, server.url());
    await using nats = new NatsBus(server.url());
    await using events = nats.subscribe(">");
    await events.ready;
    await bus.publish("n", "x".repeat(3000));
    await bus.publish("n", "short");
    assert.equal((await take(events, 1))[0].payload.length, 5);
    assert.match(
      await link.stderr.next() ?? "",
      /is not copied: the event has 3000 bytes: nats:\S+ takes at most 2000/,
    );
  },
);

testOnNats(
  "a link copies each of the equal rows that were imported into a stream",
  { jetStream: true },
  async (server, directory) => {
    const sales = ["coffee", "tea", "coffee", "coffee", "last"];
    const stdin = sales.map((payload) => JSON.stringify({ topic: "sale", time: "2020-01-01T00:00:00Z", payload })).join(
      "\n",
    );
    assert.equal((await ollie(["pub", "--json", server.url()], { stdin })).code, 0);
    await using _link = await Running.link("--cursor", `${directory}/cursor`, server.url(), `${directory}/copy`);
    const readCopy = async () => (await ollie(["events", `${directory}/copy`])).stdout.match(/.+/g) ?? [];
    await until("the last copy", async () => (await readCopy()).some((text) => text === "last"));
    assert.deepEqual(await readCopy(), sales);
  },
);
