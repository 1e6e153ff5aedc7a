/** Clients whose messages of 1 MB need much work, and the other clients of their hub. */
import assert from "node:assert/strict";
import process from "node:process";
import { DirectoryBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { Hub, type HubSocket } from "../../../../lib/servers/hub/mod.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** A client in this process. When `say` returns, the hub has done the first slice of the work. */
class Client {
  readonly heard: string[] = [];
  readonly #hub: Hub;
  readonly socket: HubSocket;

  /**
   * @param options whether the client reads, and a callback for `__pong`
   */
  constructor(hub: Hub, { isReading = true, pong = () => {} }: { isReading?: boolean; pong?: () => void } = {}) {
    this.#hub = hub;
    let handed = 0;
    this.socket = {
      get bufferedAmount() {
        return isReading ? 0 : handed;
      },
      send: (text: string) => {
        handed += text.length;
        this.heard.push(text);
        if (text.includes("__pong")) pong();
      },
      close() {},
      addEventListener() {},
    };
    hub.addConnection(this.socket);
  }

  say(type: string, payload: unknown): void {
    this.#hub.receive(this.socket, JSON.stringify({ type, payload }));
  }

  leave(): void {
    this.#hub.removeConnection(this.socket);
  }

  get hasPong(): boolean {
    return this.heard.some((text) => text.includes("__pong"));
  }
}

/** Filters that fill a message. */
const MANY = Array.from({ length: 150_000 }, (_, index) => index.toString(36));
/** The most filters that a client may have, all long and different. */
const MOST = Array.from({ length: 10_000 }, (_, index) => `s${index}.*.${"a.".repeat(40)}>`);

for (
  const [what, type, topic] of [
    ["cancels 150,000 filters that it does not have", "__unsubscribe", MANY],
    ["asks for 150,000 filters, which are too many", "__subscribe", MANY],
    ["asks for 150,000 filters, of which the last is wrong", "__subscribe", [...MANY.slice(1), "a..b"]],
    ["asks for 10,000 filters", "__subscribe", MOST],
  ] as const
) {
  Deno.test(`the hub answers a client while another ${what}`, async () => {
    await using bus = new MemoryBus();
    const hub = new Hub(bus);
    await hub.ready;
    const order: string[] = [];
    const busy = new Client(hub, { pong: () => order.push("busy") });
    const other = new Client(hub, { pong: () => order.push("other") });
    busy.say(type, { topic });
    busy.say("__ping", 1);
    other.say("__ping", 2);
    await until("both answers", () => order.length === 2);
    assert.deepEqual(order, ["other", "busy"]);
    const errors = busy.heard.filter((text) => text.includes("__error"));
    assert.equal(errors.length, what.endsWith("wrong") || what.endsWith("many") ? 1 : 0);
    assert.equal(hub.stats.subscriptions, topic === MOST ? MOST.length : 0);
    await hub.close();
  });
}

Deno.test("a client that cancels 9,999 filters receives events for the remaining one", async () => {
  await using bus = new MemoryBus();
  const hub = new Hub(bus);
  await hub.ready;
  const client = new Client(hub);
  client.say("__subscribe", { topic: MOST });
  client.say("__unsubscribe", { topic: MOST.slice(1) });
  client.say("__ping", 1);
  // The hub publishes these after it has done the work above.
  for (const first of ["s1", "s0"]) client.say(`${first}.x.${"a.".repeat(40)}y`, 1);
  await until("an event", () => client.heard.length > 1);
  assert.deepEqual(client.heard.map((text) => JSON.parse(text).type), ["__pong", `s0.x.${"a.".repeat(40)}y`]);
  assert.equal(hub.stats.subscriptions, 1);
  await hub.close();
});

Deno.test("a client that leaves while it subscribes to 10,000 filters leaves no subscription behind", async () => {
  await using bus = new MemoryBus();
  const hub = new Hub(bus);
  await hub.ready;
  for (const isDone of [true, false]) {
    const client = new Client(hub);
    client.say("__subscribe", { topic: MOST });
    client.say("__ping", 1);
    if (isDone) await until("all of them", () => client.hasPong);
    client.leave();
    assert.deepEqual([hub.stats.connections, hub.stats.subscriptions], [0, 0]);
    const other = new Client(hub);
    other.say("__subscribe", { topic: ">" });
    await hub.publish(`s9999.x.${"a.".repeat(40)}y`, "1");
    await until("an event", () => other.heard.length > 0);
    assert.equal(client.heard.filter((text) => text.includes("s9999")).length, 0);
    other.leave();
  }
  await hub.close();
});

Deno.test("a request for stored events is refused if a field has more than 1000 characters", async () => {
  await using bus = new MemoryBus();
  const hub = new Hub(bus);
  await hub.ready;
  const client = new Client(hub);
  const long = "x".repeat(1000);
  client.say("__subscribe", { topic: "n", after: long });
  hub.receive(
    client.socket,
    JSON.stringify({ type: "__subscribe", payload: { topic: "n", replay: "all" }, ref: long }),
  );
  client.say("__subscribe", { topic: Array(100_000).fill("n"), replay: 0 });
  await until("the answer", () => client.heard.length === 3);
  const payloads = client.heard.map((text) => JSON.parse(text).payload);
  assert.deepEqual(
    payloads.slice(0, 2).map(({ reason }) => reason),
    ["after", "ref"].map((name) => `"${name}" has more than 1000 characters`),
  );
  assert.deepEqual(payloads[2].topic, ["n"]);
  await hub.close();
});

/** Returns the CPU time of this process in milliseconds. Other processes do not add to it. */
function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

/** Returns the shortest CPU time of an answer in three attempts, in milliseconds. */
async function fastest(client: Client, type: string, topic: readonly string[]): Promise<number> {
  let least = Infinity;
  for (let round = 0; round < 3; round++) {
    client.heard.length = 0;
    const began = cpuMs();
    client.say(type, { topic });
    client.say("__identify", null);
    await until("the answer", () => client.heard.some((text) => text.includes("__identity")));
    least = Math.min(least, cpuMs() - began);
  }
  return least;
}

Deno.test("cancelling filters takes no longer for a client with 9,990 filters whose replay is pending", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  for (let index = 0; index < 200; index++) await bus.publish("n", "x".repeat(1000));
  const hub = new Hub(bus, { maxQueueBytes: 64 * 1024 * 1024 });
  await hub.ready;
  const usual = await fastest(new Client(hub), "__unsubscribe", MANY);
  const waiting = new Client(hub, { isReading: false });
  waiting.say("__subscribe", { topic: "n", replay: "all" });
  for (let index = 0; index < 9990; index += 10) {
    const topic = Array.from({ length: 10 }, (_, more) => `w.${index + more}`);
    waiting.say("__subscribe", { topic, replay: "all" });
  }
  await until("the first stored event", () => waiting.heard.length > 0);
  const began = cpuMs();
  waiting.say("__unsubscribe", { topic: MANY });
  waiting.say("__subscribe", { topic: "done" });
  await until("the last filter", () => hub.stats.subscriptions > 1);
  const took = cpuMs() - began;
  assert(took < 10 * usual, `${took} ms, and ${usual} ms without pending replays`);
  await hub.close();
});
