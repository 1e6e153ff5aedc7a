/**
 * The change from stored to live events while another process publishes: each connection receives each event once, in
 * order.
 */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { type Heard, RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** The payload of the last event. */
const LAST = -1;

/** A connection that asks for stored events, too, and reads up to the last event. */
class Reader {
  readonly payloads: number[] = [];
  /** Number of events before `__subscribed`. */
  stored: number | undefined;
  readonly #subscribed = Promise.withResolvers<void>();
  readonly subscribed = this.#subscribed.promise;

  async read(peer: RawWebSocket): Promise<void> {
    while (this.payloads.at(-1) !== LAST || this.stored === undefined) {
      for (const line of (await peer.text()).split("\n")) {
        const { type, payload } = JSON.parse(line);
        if (type === "__position" || type === "__live") continue;
        if (type !== "__subscribed") {
          this.payloads.push(payload);
          continue;
        }
        this.stored = this.payloads.length;
        this.#subscribed.resolve();
      }
    }
  }
}

Deno.test("a client that connects at any moment of a burst receives all of it, once and in order", async () => {
  using directory = temporaryDirectory();
  await using hub = await HubProcess.start(directory.path);
  await using publisher = new Running([...OLLIE, "pub", "--lines", directory.path, "n"]);
  using first = await RawWebSocket.connect(hub.port);
  await first.subscribe("n");

  let seen = 0;
  let allSubscribed = false;
  // The stream goes on until every connection has changed from the stored events to the live ones.
  const writing = (async () => {
    let count = 0;
    while (!allSubscribed) {
      await publisher.write(Array.from({ length: 100 }, (_, i) => `${count + i}\n`).join(""));
      count += 100;
      while (seen < count - 200) await new Promise((resolve) => setTimeout(resolve, 1));
    }
    await publisher.write(`${LAST}\n`);
    await publisher.closeInput();
    return count;
  })();
  const connecting = 30;
  const peers: RawWebSocket[] = [];
  const readers: Reader[] = [];
  const reading: Promise<void>[] = [];
  let payload: unknown;
  while (payload !== LAST) {
    payload = (await first.hear()).payload;
    if (payload !== LAST) assert.equal(payload, seen++);
    // A new client connects after each 100 events of the first one.
    if (seen % 100 !== 1 || peers.length === connecting) continue;
    const at = peers.length;
    const peer = await RawWebSocket.connect(hub.port);
    if (at % 3 === 0) await peer.agree();
    peers.push(peer);
    // Some filters overlap, and one client has many filters.
    const topic = [">", ["n", "*"], ["a", "n"], "n"][at % 4];
    await peer.say({ type: "__subscribe", payload: { topic, replay: "all" } });
    const reader = new Reader();
    readers.push(reader);
    const done = reader.read(peer);
    // The test awaits this below, unless it has failed by then.
    done.catch(() => {});
    reading.push(done);
    if (peers.length === connecting) {
      Promise.all(readers.map(({ subscribed }) => subscribed)).then(() => allSubscribed = true);
    }
  }
  const count = await writing;
  assert.equal((await publisher.status).code, 0);
  await Promise.all(reading);
  const all = [...Array.from({ length: count }, (_, i) => i), LAST];
  for (const { payloads, stored } of readers) {
    assert.deepEqual(payloads, all);
    assert(stored !== undefined && stored > 0 && stored <= count, `${stored} of ${count}`);
  }
  for (const peer of peers) {
    assert.deepEqual(await peer.settled(), []);
    peer[Symbol.dispose]();
  }
  assert.equal(await hub.metric("slow_consumers_total"), 0);
});

Deno.test("a client that is disconnected again and again resumes after its last event and misses none", async () => {
  using directory = temporaryDirectory();
  await using hub = await HubProcess.start(directory.path);
  await using publisher = new Running([...OLLIE, "pub", "--lines", directory.path, "n"]);
  const count = 3000;
  await publisher.write(Array.from({ length: count }, (_, i) => `${i}\n`).join(""));
  await publisher.closeInput();
  const had: number[] = [];
  let from: Record<string, unknown> = { replay: "all" };
  for (let connections = 0; had.length < count; connections++) {
    using peer = await RawWebSocket.connect(hub.port);
    await peer.say({ type: "__subscribe", payload: { topic: ["n", "other"], ...from } });
    for (let i = 0; i < 97 && had.length < count; i++) {
      const { type, payload, at } = await peer.hear();
      if (type === "__subscribed") continue;
      had.push(payload);
      from = { after: at };
    }
    assert(connections < count);
  }
  // One process publishes, so that the order of ids is that of arrival.
  assert.deepEqual(had, Array.from({ length: count }, (_, i) => i));
});

Deno.test("an event is delivered once during a replay of another filter", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const count = 12_000;
  for (let i = 0; i < count; i++) await bus.publish("s", "");
  await using hub = await HubProcess.start(directory.path);
  using peer = await RawWebSocket.connect(hub.port);
  await peer.subscribe("color");
  await peer.say(
    { type: "__subscribe", payload: { topic: ">", replay: "all" } },
    { type: "color", payload: "red" },
    { type: "color", payload: "blue" },
  );
  const heard: Heard[] = [];
  do heard.push(await peer.hear()); while (heard.at(-1)?.type !== "__subscribed");
  heard.push(...await peer.settled());
  const events = heard.filter(({ at }) => at !== undefined);
  assert.deepEqual(events.filter(({ type }) => type === "color").map(({ payload }) => payload), ["red", "blue"]);
  assert.equal(events.length, count + 2);
  assert.equal(new Set(events.map(({ at }) => at)).size, count + 2);
});
