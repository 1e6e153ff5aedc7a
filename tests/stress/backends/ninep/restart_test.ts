/**
 * A bus at a 9P server that stops and restarts: which errors subscribers and publishers receive, and which they do not.
 */
import {
  DirectoryBus,
  MemoryBus,
  NinepBus,
  type RawBus,
  type RawSubscribeOptions,
} from "../../../../lib/backends/mod.ts";
import { REJECT_ON_LOSS } from "../../../../lib/core/bus/subscription/subscription.ts";
import { type ServedNinep, serveNinep } from "../../../../lib/servers/ninep/mod.ts";
import { listenAt } from "../../../../lib/servers/ninep/server/listen.ts";
import { NinepServer } from "../../../../lib/servers/ninep/server/server.ts";
import { EventTree } from "../../../../lib/servers/ninep/tree/event_tree.ts";
import { BusError, GapError } from "../../../../mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { decodePayloads, take, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import assert from "node:assert/strict";
import { pruneDirectory } from "../../../support/prune.ts";

/** A directory, and a socket at which the test serves it or not. */
class Place implements AsyncDisposable {
  readonly #directory = temporaryDirectory();
  readonly path = `${this.#directory.path}/s`;
  readonly address = `unix:${this.path}`;
  readonly directory = `${this.#directory.path}/bus`;
  readonly bus = new DirectoryBus(this.directory);
  #serving: ServedNinep | undefined;
  #served: DirectoryBus | undefined;

  async start(bus?: RawBus): Promise<this> {
    bus ??= this.#served = new DirectoryBus(this.directory);
    this.#serving = await serveNinep(bus, { listen: this.address });
    return this;
  }

  async stop(): Promise<void> {
    await this.#serving?.close();
    await this.#served?.close();
    this.#serving = this.#served = undefined;
  }

  /** Accepts a number of connections and closes them at once, while the server is down. */
  async turnAway(count: number): Promise<void> {
    using listening = await listenAt({ transport: "unix", path: this.path }, 0o600);
    for (let i = 0; i < count; i++) (await within(listening.accept(), "another attempt"))?.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    await this.bus.close();
    this.#directory[Symbol.dispose]();
  }
}

const START_PARAMETERS: [string, RawSubscribeOptions["from"], string[]][] = [
  ["now", "now", []],
  ["at the start", "start", ["0", "1"]],
  ["with the last one", { last: 1 }, ["1"]],
  ["with the last two", { last: 2 }, ["0", "1"]],
  ["with the latest ones", "latest", ["1"]],
  ["at a time", { since: "2001-01-01" }, ["0", "1"]],
];

for (const [where, from, past] of START_PARAMETERS) {
  Deno.test(`a subscription to a 9P server that begins ${where} resumes when the server is back`, async () => {
    await using place = await new Place().start();
    for (const payload of ["0", "1"]) await place.bus.publish("n", payload);
    await using bus = new NinepBus(place.address);
    await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from });
    await events.ready;
    const got = await takeTexts(events, past.length);
    const published = ["0", "1"];
    for (let round = 0; round < 5; round++) {
      await place.stop();
      // In the first round, no event is published meanwhile. Each further round has one more.
      for (let i = 0; i < round; i++) await place.bus.publish("n", published[published.push(`away ${round}.${i}`) - 1]);
      await place.turnAway(2);
      await place.start();
      await place.bus.publish("n", published[published.push(`back ${round}`) - 1]);
      await place.bus.publish("other", "none of it");
      got.push(...await takeTexts(events, round + 1));
    }
    assert.deepEqual(got, [...past, ...published.slice(2)]);
  });

  Deno.test(`a subscription that begins ${where} receives an old event that came while its 9P server was down`, async () => {
    await using place = await new Place().start();
    for (const payload of ["0", "1"]) await place.bus.publish("n", payload);
    await using bus = new NinepBus(place.address);
    await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from });
    await events.ready;
    await take(events, past.length);
    await place.stop();
    await place.bus.publish("copy", "old", { time: "2020-01-01T00:00:00Z" });
    await place.bus.publish("n", "2");
    await place.start();
    await place.bus.publish("n", "3");
    assert.deepEqual(await takeTexts(events, 2), ["old", "2"]);
  });
}

Deno.test("a subscription to the latest events does not go back to earlier ones when its 9P server restarts", async () => {
  await using place = await new Place().start();
  for (const [topic, payload] of [["a", "0"], ["b", "1"], ["b", "2"]]) await place.bus.publish(topic, payload);
  await using bus = new NinepBus(place.address);
  await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "latest" });
  assert.deepEqual(await takeTexts(events, 2), ["0", "2"]);
  await place.stop();
  for (const payload of ["3", "4"]) await place.bus.publish("b", payload);
  await place.start();
  assert.deepEqual(await takeTexts(events, 2), ["3", "4"]);
});

Deno.test("a subscription from the latest events of an empty bus resumes", async () => {
  await using place = await new Place().start();
  await using bus = new NinepBus(place.address);
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "latest" });
  await events.ready;
  await place.stop();
  await place.bus.publish("n", "0");
  await place.start();
  assert.deepEqual(await takeTexts(events, 1), ["0"]);
});

Deno.test("a subscription to stored events ends after the last one, also if its 9P server restarts", async () => {
  await using place = await new Place().start();
  const payloads = Array.from({ length: 5 }, (_, i) => `${i} ${"x".repeat(900_000)}`);
  for (const payload of payloads) await place.bus.publish("n", payload);
  await using bus = new NinepBus(place.address);
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start", until: "now" });
  const got = await takeTexts(events, 1);
  await place.stop();
  await place.start();
  for await (const event of events) got.push(event.text());
  assert.deepEqual(got, payloads);
});

Deno.test("a slow subscriber receives each event once when events are published while its 9P server restarts", async () => {
  await using place = await new Place().start();
  await using bus = new NinepBus(place.address);
  await using events = bus.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  const count = 3000;
  const filling = "x".repeat(2000);
  const got: number[] = [];
  for (let i = 0; i < count; i++) {
    await place.bus.publish("n", `${i} ${filling}`);
    if (i % 500 !== 499) continue;
    await place.stop();
    await place.start();
    got.push(...(await takeTexts(events, 100)).map((payload) => parseInt(payload ?? "")));
  }
  got.push(...(await takeTexts(events, count - got.length)).map((payload) => parseInt(payload ?? "")));
  assert.deepEqual(got, Array.from({ length: count }, (_, i) => i));
});

Deno.test("a late event that is published while a 9P server is down arrives once, as do those around it", async () => {
  await using place = await new Place().start();
  await using bus = new NinepBus(place.address);
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
  for (const payload of ["0", "1", "2"]) await place.bus.publish("n", payload);
  const ids = (await take(events, 3)).map(({ id }) => id);
  await place.stop();
  // Its publisher was slow: the name is between two names that the subscriber has read.
  Deno.writeTextFileSync(`${place.directory}/tmp/late`, "late");
  const name = ids[1].replace(/\d{9}/, (nanoseconds) => `${Number(nanoseconds) + 1}`.padStart(9, "0"));
  Deno.renameSync(`${place.directory}/tmp/late`, `${place.directory}/events/${name}`);
  await place.start();
  assert.deepEqual(await takeTexts(events, 1), ["late"]);
  await place.bus.publish("n", "3");
  assert.deepEqual(await takeTexts(events, 1), ["3"]);
});

Deno.test("a subscription to a 9P server reports a gap when events were removed while the server was down", async () => {
  await using place = await new Place().start();
  await using bus = new NinepBus(place.address);
  await using events = bus.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  await place.stop();
  const ids = [];
  for (const payload of ["0", "1", "2"]) ids.push((await place.bus.publish("n", payload)).id);
  await pruneDirectory(place.directory, { keep: 1 });
  await place.start();
  const gap = await within(events.next(), "the gap").catch((error) => error);
  assert(gap instanceof GapError, String(gap));
  assert.equal(gap.until.id, ids[1]);
  assert.deepEqual(await takeTexts(events, 1), ["2"]);
  // The gap is reported once.
  await place.stop();
  await place.bus.publish("n", "3");
  await place.start();
  assert.deepEqual(await takeTexts(events, 1), ["3"]);
});

Deno.test("a thousand subscriptions to a 9P server resume", async () => {
  await using place = await new Place().start();
  await using bus = new NinepBus(place.address);
  const subscriptions = Array.from({ length: 1000 }, (_, i) => bus.subscribe(`n.${i}`, REJECT_ON_LOSS));
  await Promise.all(subscriptions.map(({ ready }) => ready));
  await place.stop();
  for (let i = 0; i < subscriptions.length; i++) await place.bus.publish(`n.${i}`, `${i}`);
  await place.start();
  for (const [i, subscription] of subscriptions.entries()) assert.deepEqual(await takeTexts(subscription, 1), [`${i}`]);
});

Deno.test("a subscription to a 9P server without stored events returns the received events, then fails when the server stops", async () => {
  await using place = await new Place().start(new MemoryBus());
  await using bus = new NinepBus(place.address);
  await using events = bus.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  await bus.publish("n", "0");
  await place.stop();
  await place.start(new MemoryBus());
  assert.deepEqual(await takeTexts(events, 1), ["0"]);
  await assert.rejects(
    within(events.next(), "word of it"),
    (error) =>
      error instanceof BusError &&
      /^cannot resume at unix:\S+: .*, and its bus keeps no events; events may have been missed$/.test(error.message),
  );
  assert.deepEqual(await events.next(), { done: true, value: undefined });
  // The bus still works.
  await using again = bus.subscribe("n", REJECT_ON_LOSS);
  await again.ready;
  await bus.publish("n", "1");
  assert.deepEqual(await takeTexts(again, 1), ["1"]);
});

Deno.test("a subscription from the last events of an empty bus receives all that came while its 9P server was down", async () => {
  await using place = await new Place().start();
  await using bus = new NinepBus(place.address);
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: { last: 1 } });
  await events.ready;
  await place.stop();
  for (const payload of ["0", "1"]) await place.bus.publish("n", payload);
  await place.start();
  assert.deepEqual(await takeTexts(events, 2), ["0", "1"]);
});

Deno.test("a bus fails at once if its 9P server has never answered, or closes the first connection", async () => {
  await using place = new Place();
  await using bus = new NinepBus(place.address);
  await assert.rejects(bus.publish("n", "x"), /cannot connect to unix:\S+: no such file or directory/);
  await assert.rejects(bus.identity(), /cannot connect/);
  await using events = bus.subscribe("n", REJECT_ON_LOSS);
  await assert.rejects(events.ready, /cannot connect/);
  await assert.rejects(events.next(), /cannot connect/);
  using listening = await listenAt({ transport: "unix", path: place.path }, 0o600);
  const hangingUp = listening.accept().then((connection) => connection?.close());
  await assert.rejects(bus.publish("n", "x"), /the connection to unix:\S+ ended/);
  await hangingUp;
});

Deno.test("a subscription fails when another program answers at the address of its 9P server", async () => {
  await using place = await new Place().start();
  await using bus = new NinepBus(place.address);
  await using events = bus.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  await place.stop();
  using http = Deno.listen({ transport: "unix", path: place.path });
  const next = events.next();
  next.catch(() => {});
  using connection = await within(http.accept(), "another attempt");
  await connection.write(new TextEncoder().encode("HTTP/1.1 400 Bad Request\r\n\r\n"));
  await assert.rejects(
    within(next, "word of it"),
    /cannot resume at .*the peer speaks HTTP, not 9P; events may have been missed/,
  );
});

Deno.test("a subscription fails when its 9P server restarts without the file event", async () => {
  await using place = await new Place().start();
  await using bus = new NinepBus(place.address);
  await using events = bus.subscribe("n", REJECT_ON_LOSS);
  await events.ready;
  await place.stop();
  const { root } = new EventTree(place.bus);
  const server = new NinepServer({ ...root, entries: new Map() });
  using listening = await listenAt({ transport: "unix", path: place.path }, 0o600);
  const next = events.next();
  next.catch(() => {});
  const connection = await within(listening.accept(), "another attempt");
  assert(connection);
  server.serve(connection);
  await assert.rejects(within(next, "word of it"), /cannot resume at .*No such file or directory; events may/);
  await server.close();
});

Deno.test("events published while a 9P server is down are on its bus, in order, when it is back", async () => {
  await using place = await new Place().start();
  await using bus = new NinepBus(place.address);
  await bus.publish("n", "first");
  await place.stop();
  const publishing = Array.from({ length: 50 }, (_, i) => bus.publish("n", `${i}`));
  const identity = bus.identity();
  await place.turnAway(3);
  await place.start();
  const published = await within(Promise.all(publishing), "the answers");
  assert.equal(await identity, await place.bus.identity());
  await using events = place.bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
  const there = await take(events, 51);
  assert.deepEqual(decodePayloads(there), ["first", ...Array.from({ length: 50 }, (_, i) => `${i}`)]);
  assert.deepEqual(there.slice(1).map(({ id, time }) => ({ id, time })), published);
});

Deno.test("the publish queue for a 9P server that is down is bounded", async () => {
  await using place = await new Place().start();
  await using bus = new NinepBus(place.address);
  await bus.publish("n", "first");
  await place.stop();
  const payload = new Uint8Array(1_000_000);
  const waiting = [];
  // A publisher cannot know when the bus notices that the server is down.
  await until("an end of it", async () => {
    const outcome = await Promise.race([bus.publish("n", payload), new Promise((resolve) => setTimeout(resolve))])
      .catch((error) => error);
    if (outcome instanceof BusError) {
      assert.match(
        outcome.message,
        /^cannot publish to unix:\S+: the server is unreachable, and \d+ bytes are already queued for it; publish later$/,
      );
      return true;
    }
    waiting.push(outcome);
    return false;
  });
  // Base64 makes each payload a third longer.
  assert(waiting.length >= 12 && waiting.length < 20, `${waiting.length} wait`);
  await place.start();
  // An event that was refused because the queue was full can be published later.
  await until("room", () => bus.publish("n", payload).then(() => true, () => false));
});

Deno.test("a bus can be closed, and a subscription cancelled, while their 9P server is down", async () => {
  await using place = await new Place().start();
  const bus = new NinepBus(place.address);
  const stop = new AbortController();
  const [ended, aborted, kept] = [
    bus.subscribe("n", REJECT_ON_LOSS),
    bus.subscribe("n", { ...REJECT_ON_LOSS, signal: stop.signal }),
    bus.subscribe("n", REJECT_ON_LOSS),
  ];
  await Promise.all([ended.ready, aborted.ready, kept.ready]);
  await place.stop();
  const nexts = [ended.next(), aborted.next(), kept.next()];
  const publishing = bus.publish("n", "x").catch((error) => error);
  await place.turnAway(1);
  await ended.return();
  stop.abort();
  await within(bus[Symbol.asyncDispose](), "the end of the bus");
  for (const next of nexts) assert.deepEqual(await within(next, "the end"), { done: true, value: undefined });
  assert.match((await within(publishing, "word of it")).message, /was closed/);
  await assert.rejects(bus.publish("n", "x"), /was closed/);
});

Deno.test("a cursor at a 9P server receives events that arrived with old names between its runs", async () => {
  await using place = await new Place().start();
  await using bus = new NinepBus(place.address);
  const run = async (count: number) => {
    const events = bus.subscribe("n", { ...REJECT_ON_LOSS, cursor: `${place.directory}.cursor` });
    const read = await take(events, count);
    for (const event of read) await event.ack();
    await events.return();
    return read.map((event) => event.text());
  };
  const publish = (payload: string, age: number) => {
    return place.bus.publish("n", payload, { time: new Date(Date.now() - age).toISOString() });
  };
  for (const [payload, age] of [["0", 90_000], ["1", 60_000], ["2", 0]] as const) await publish(payload, age);
  assert.deepEqual(await run(3), ["0", "1", "2"]);
  await publish("old", 75_000);
  await publish("3", 0);
  assert.deepEqual(await run(2), ["old", "3"]);
});
