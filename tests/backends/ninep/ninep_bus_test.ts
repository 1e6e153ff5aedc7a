import {
  DirectoryBus,
  MemoryBus,
  NinepBus,
  openRawBus,
  type RawPublishOptions,
  type RawSubscribeOptions,
} from "../../../lib/backends/mod.ts";
import { markPublic } from "../../../lib/platform/errors/bus_error.ts";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { BusError, FilterError, SlowConsumerError, TopicError, UnreadableEventError } from "../../../mod.ts";
import { event, ScriptedBus } from "../../servers/ninep/scripted.ts";
import { serve } from "../../servers/ninep/transcript.ts";
import { until, within } from "../../support/deadline.ts";
import { startLossyProxy } from "../../support/lossy_proxy.ts";
import { REJECT_ON_LOSS, storedTexts, take, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import assert from "node:assert/strict";

Deno.test("an event published through a server is on its bus, to the byte, with the id that publish returned", async () => {
  await using served = serve("directory");
  await using bus = new NinepBus(`unix:${served.path}`);
  const payloads = [
    new Uint8Array(0),
    new TextEncoder().encode("red\n"),
    new TextEncoder().encode("a\nb\n\n"),
    new TextEncoder().encode('"5"'),
    new TextEncoder().encode(" 5 \r\n"),
    Uint8Array.from({ length: 256 }, (_, i) => i),
    new Uint8Array(3_000_000).fill(7),
  ];
  const published = [];
  for (const payload of payloads) published.push(await bus.publish("color", payload));
  await using there = served.bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  await using here = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  const events = await take(there, payloads.length);
  assert.deepEqual(events.map(({ payload }) => payload), payloads);
  assert.deepEqual(events.map(({ id, time }) => ({ id, time })), published);
  assert.deepEqual(await take(here, payloads.length), events);
});

Deno.test("events published at once arrive whole, in the order of their publication", async () => {
  await using served = serve("mem", { maxMessageBytes: 8192 });
  await using bus = new NinepBus(`unix:${served.path}`);
  const events = bus.subscribe("n.*", REJECT_ON_LOSS);
  await events.ready;
  const sent = Array.from({ length: 200 }, (_, i) => `${i} ${"x".repeat(i * 100)}`);
  await Promise.all(sent.map((payload, i) => bus.publish(`n.${i}`, payload)));
  assert.deepEqual(await takeTexts(events, sent.length), sent);
});

Deno.test("a subscription begins at its start position", async () => {
  await using served = serve("directory");
  await using bus = new NinepBus(`unix:${served.path}`);
  const ids = [];
  for (let i = 0; i < 5; i++) ids.push((await bus.publish("n", `${i}`)).id);
  assert.deepEqual(await takeTexts(bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" }), 5), [
    "0",
    "1",
    "2",
    "3",
    "4",
  ]);
  assert.deepEqual(await takeTexts(bus.subscribe("n", { ...REJECT_ON_LOSS, from: { after: ids[2] } }), 2), ["3", "4"]);
  assert.deepEqual(await takeTexts(bus.subscribe("n", { ...REJECT_ON_LOSS, from: { last: 1 } }), 1), ["4"]);
  const now = bus.subscribe("n", REJECT_ON_LOSS);
  await now.ready;
  await served.bus.publish("n", "5");
  assert.deepEqual(await takeTexts(now, 1), ["5"]);
});

Deno.test("a subscription misses no event that is published after it is ready", async () => {
  await using served = serve("directory");
  await using bus = new NinepBus(`unix:${served.path}`);
  for (let i = 0; i < 20; i++) {
    await using events = bus.subscribe("n.*", REJECT_ON_LOSS);
    await events.ready;
    await served.bus.publish(`n.${i}`, "x");
    // An event that was published a moment before may arrive, too.
    for (;;) {
      const [{ topic }] = await take(events, 1);
      if (topic === `n.${i}`) break;
    }
  }
});

Deno.test("a cancelled subscription frees its fids at the server", async () => {
  await using served = serve();
  await using bus = new NinepBus(`unix:${served.path}`);
  const kept = bus.subscribe("kept", REJECT_ON_LOSS);
  await kept.ready;
  for (let i = 0; i < 10; i++) {
    await using events = bus.subscribe("n", REJECT_ON_LOSS);
    await events.ready;
  }
  await bus.publish("kept", "x");
  await takeTexts(kept, 1);
  // The client has sent the Tclunk messages before it published the event.
  assert.equal(served.tree.counters.subscriptions, 1);
});

Deno.test("the server refuses a request with a reason", async () => {
  await using served = serve();
  await using bus = new NinepBus(`unix:${served.path}`);
  await assert.rejects(bus.publish("a..b", ""), TopicError);
  assert.throws(() => bus.subscribe("a.>.b", REJECT_ON_LOSS), FilterError);
  assert.throws(() => bus.subscribe("two words", REJECT_ON_LOSS), BusError);
  assert.throws(() => bus.subscribe("replay=all", REJECT_ON_LOSS), BusError);
  const past = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
  await assert.rejects(past.ready, /unix:.*: a mem: bus keeps no events/);
  await assert.rejects(past.next(), BusError);
  // The connection still works after a refusal.
  await bus.publish("n", "x");
});

Deno.test("an event that the server cannot read is reported in its place, and the next one is delivered", async () => {
  const events = [event("1"), new UnreadableEventError("cannot read it"), event("3")];
  await using served = serve(new ScriptedBus([events]));
  await using bus = new NinepBus(`unix:${served.path}`);
  const subscription = bus.subscribe("n", REJECT_ON_LOSS);
  assert.deepEqual(await takeTexts(subscription, 1), ["1"]);
  await assert.rejects(subscription.next(), UnreadableEventError);
  assert.deepEqual(await takeTexts(subscription, 1), ["3"]);
});

Deno.test("a subscription returns no event after an error that leaves a gap", async () => {
  // After the error, the server subscribes again and answers the reads that still wait. That is right for a client that
  // reads one event at a time.
  const lost = Object.assign(new SlowConsumerError(markPublic("too slow")), {});
  await using served = serve(new ScriptedBus([[event("1"), event("2"), lost], [event("9"), event("10")]]));
  await using bus = new NinepBus(`unix:${served.path}`);
  const subscription = bus.subscribe("n", REJECT_ON_LOSS);
  assert.deepEqual(await takeTexts(subscription, 2), ["1", "2"]);
  await assert.rejects(subscription.next(), /too slow/);
  assert.deepEqual(await subscription.next(), { done: true, value: undefined });
});

Deno.test("an id may have white space and quotes, as file names do", async () => {
  await using served = serve("directory");
  await using bus = new NinepBus(`unix:${served.path}`);
  await served.bus.publish("first", "0");
  const directory = served.path.replace(/s$/, "bus/events");
  const odd = '2001-01-01T00:00:00,000000001+00:00_has "white" space';
  Deno.writeTextFileSync(`${directory}/${odd}`, "1");
  const [{ id }] = await take(bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" }), 1);
  assert.equal(id, odd);
  assert.deepEqual(await takeTexts(bus.subscribe(">", { ...REJECT_ON_LOSS, from: { after: odd } }), 1), ["0"]);
});

Deno.test("the event after a refused one gets its own id", async () => {
  let published = 0;
  const scripted = new ScriptedBus([], () => {
    published++;
    if (published % 2 === 1) return Promise.reject(new BusError("failed", markPublic("the disk is full")));
    return Promise.resolve({ id: `${published}`, time: "2026-05-08T12:34:56.123456789Z" });
  });
  await using served = serve(scripted);
  await using bus = new NinepBus(`unix:${served.path}`);
  for (let i = 2; i < 20; i += 2) {
    await assert.rejects(bus.publish("n", "x"), /the disk is full/);
    assert.equal((await bus.publish("n", "x")).id, `${i}`);
  }
});

Deno.test("a 9P server stores a resent event once", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`);
  await using server = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
  using proxy = await startLossyProxy(Number(server.addresses[0].split(":")[2]));
  await using client = new NinepBus(`tcp:127.0.0.1:${proxy.port}`);
  await client.publish("n", "1");
  proxy.loseAnswer();
  await client.publish("n", "2");
  assert.deepEqual(await storedTexts(bus), ["1", "2"]);
  await client.publish("n", "3", { key: "k" });
  assert((await client.publish("n", "3", { key: "k" })).duplicate);
});

Deno.test("a server that stops while events are published causes no unhandled rejection", async () => {
  for (let i = 0; i < 20; i++) {
    const served = serve();
    await using bus = new NinepBus(`unix:${served.path}`);
    const publishing = Array.from({ length: 20 }, () => bus.publish("n", "x".repeat(100_000)));
    const all = Promise.allSettled(publishing);
    await publishing[i % 5].catch(() => {});
    await served[Symbol.asyncDispose]();
    // Unanswered events wait until the server is back.
    await bus[Symbol.asyncDispose]();
    for (const outcome of await all) assert(outcome.status === "fulfilled" || outcome.reason instanceof BusError);
  }
});

Deno.test("a closed bus stays closed, even if it was connecting", async () => {
  await using served = serve();
  const bus = new NinepBus(`unix:${served.path}`);
  const first = bus.publish("n", "1");
  const second = bus.publish("n", "2").catch((error) => error);
  await first;
  await bus[Symbol.asyncDispose]();
  assert(await second instanceof BusError || "id" in await second);
  await assert.rejects(bus.publish("n", "3"), /was closed/);
  await until("the end of the connection", () => served.server.connections === 0);

  using silent = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const stuck = new NinepBus(`tcp:127.0.0.1:${silent.addr.port}`);
  const publishing = stuck.publish("n", "x").catch((error) => error);
  using _accepted = await silent.accept();
  await within(stuck[Symbol.asyncDispose](), "the end of a bus whose server is silent");
  assert(await publishing instanceof BusError);
});

Deno.test("a NinepBus reports a server that serves no bus", async () => {
  const odd = { id: 5, time: "", topic: "n", payload: new Uint8Array(0) };
  // An id that is a number, as another kind of server might send it.
  await using served = serve(new ScriptedBus([[odd as unknown as ReturnType<typeof event>]]));
  await using bus = new NinepBus(`unix:${served.path}`);
  await assert.rejects(bus.subscribe("n", REJECT_ON_LOSS).next(), /sent a line without "id": it is not a bus of Ollie/);
});

Deno.test("a subscription asks a 9P server for a period, and ends with it", async () => {
  await using served = serve("directory");
  await using bus = new NinepBus(`unix:${served.path}`);
  for (const topic of ["a", "b", "a"]) await bus.publish(topic, topic);
  const { time } = await bus.publish("b", "last");
  const read = async (options: RawSubscribeOptions) => {
    const texts = [];
    for await (const event of bus.subscribe(">", { ...REJECT_ON_LOSS, ...options })) texts.push(event.text());
    return texts;
  };
  assert.deepEqual(await read({ from: "start", until: "now" }), ["a", "b", "a", "last"]);
  assert.deepEqual(await read({ from: "latest", until: "now" }), ["a", "last"]);
  assert.deepEqual(await read({ from: { last: 2 }, until: { before: time } }), ["b", "a"]);
  assert.deepEqual(await read({ from: { since: time }, until: "now" }), ["last"]);
  assert.deepEqual(await read({ until: "now" }), []);
  assert.deepEqual(await read({ from: { since: time }, until: { before: "2001-01-01" } }), []);
});

Deno.test("a subscription resumes after the server was restarted, and returns each event once", async () => {
  using directory = temporaryDirectory();
  await using stored = new DirectoryBus(`${directory.path}/bus`, { sync: false });
  const listen = `unix:${directory.path}/socket`;
  await using first = await serveNinep(stored, { listen });
  await using bus = new NinepBus(listen);
  await using events = bus.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  await stored.publish("n", "before");
  assert.deepEqual(await takeTexts(events, 1), ["before"]);
  await first.close();
  await stored.publish("n", "outage");
  await using _second = await serveNinep(stored, { listen });
  await stored.publish("n", "after");
  assert.deepEqual(await takeTexts(events, 2), ["outage", "after"]);
});

Deno.test("a subscription from now until now returns no events of an outage", async () => {
  /** Withholds the end of a period, so that the connection closes before it. */
  class EndlessBus extends DirectoryBus {
    override subscribe(filter: string | readonly string[], options?: RawSubscribeOptions) {
      return super.subscribe(filter, { ...options, until: undefined });
    }
  }
  using directory = temporaryDirectory();
  await using stored = new EndlessBus(`${directory.path}/bus`);
  await stored.publish("n", "before");
  const listen = `unix:${directory.path}/socket`;
  await using first = await serveNinep(stored, { listen });
  await using bus = new NinepBus(listen);
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, until: "now" });
  await events.ready;
  const { position } = events;
  await first.close();
  await using reopened = new DirectoryBus(`${directory.path}/bus`);
  await reopened.publish("n", "outage");
  await using _second = await serveNinep(reopened, { listen });
  assert.equal((await within(events.next(), "the end")).value?.text(), undefined);
  assert.equal(events.position, position);
});

Deno.test("a 9P server sends and receives headers", async () => {
  await using served = serve("mem");
  await using bus = new NinepBus(`unix:${served.path}`);
  await using events = bus.subscribe("color", REJECT_ON_LOSS);
  await events.ready;
  await bus.publish("color", "red", { headers: { "Content-Type": "text/plain" } });
  await bus.publish("color", "green");
  assert.deepEqual((await take(events, 2)).map(({ headers }) => headers), [
    { "content-type": "text/plain" },
    undefined,
  ]);
});

Deno.test("a 9P server passes the time of a copy to its bus", async () => {
  const times: unknown[] = [];
  class TimesBus extends MemoryBus {
    override publish(topic: string, payload: Uint8Array | string, options: RawPublishOptions = {}) {
      times.push(options.time);
      return super.publish(topic, payload, options);
    }
  }
  await using served = serve(new TimesBus());
  await using bus = new NinepBus(`unix:${served.path}`);
  await bus.publish("color", "red", { time: "2026-01-02T03:04:05.123456789Z" });
  await bus.publish("color", "green");
  assert.deepEqual(times, ["2026-01-02T03:04:05.123456789Z", undefined]);
});

Deno.test("a bus at a 9P server refuses a worker, and names the file of its group", async () => {
  await using bus = new NinepBus("tcp:127.0.0.1:1");
  assert.throws(() => bus.work("g"), { code: "unsupported", message: /read the file work\/g/ });
});
