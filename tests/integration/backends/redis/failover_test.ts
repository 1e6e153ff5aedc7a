/** A replica replaces a killed primary server at the same address, as docs/stores/redis.md describes. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import type { RawBus } from "../../../../lib/backends/mod.ts";
import type { Published } from "../../../../mod.ts";
import { Switchboard } from "../../../servers/hub/switchboard.ts";
import { until, within } from "../../../support/deadline.ts";
import { storedTexts, takeTexts } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";

/** A primary server, its replica, and an address that leads to one of them. */
class ReplicatedRedis implements AsyncDisposable {
  readonly primary: TestRedis;
  readonly replica: TestRedis;
  readonly line: Switchboard;

  private constructor(primary: TestRedis, replica: TestRedis) {
    [this.primary, this.replica] = [primary, replica];
    this.line = new Switchboard(primary.port);
  }

  static async start(): Promise<ReplicatedRedis> {
    const primary = await TestRedis.start();
    const replica = await TestRedis.start(["--replicaof", "127.0.0.1", `${primary.port}`]);
    await replica.linked();
    return new ReplicatedRedis(primary, replica);
  }

  get url(): string {
    return `redis://127.0.0.1:${this.line.port}/ollie`;
  }

  /** Makes the replica the primary server. */
  async takeOver(): Promise<void> {
    await this.replica.run("REPLICAOF", "NO", "ONE");
    this.line.target = this.replica.port;
    this.line.disconnect();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.line[Symbol.asyncDispose]();
    await this.replica[Symbol.asyncDispose]();
    await this.primary[Symbol.asyncDispose]();
  }
}

function publish(bus: RawBus, from: number, to: number): Promise<Published[]> {
  return Promise.all(Array.from({ length: to - from }, (_, at) => bus.publish("n", `${from + at}`)));
}

Deno.test("publishers and subscribers continue when a replica that has all events takes over", async () => {
  await using redis = await ReplicatedRedis.start();
  await using bus = new RedisBus(redis.url);
  const gaps: string[] = [];
  await using events = bus.subscribe("n", { onGap: ({ message }) => gaps.push(message) });
  await events.ready;
  const first = await publish(bus, 0, 200);
  const numbers = Array.from({ length: 400 }, (_, number) => `${number}`);
  await redis.primary.replicatedTo(redis.replica);
  await redis.primary.kill();
  // These calls wait until the replica has taken over.
  const second = publish(bus, 200, 400);
  await redis.takeOver();
  const ids = [...first, ...await within(second, "the acknowledgements")].map(({ id }) => id);
  assert.deepEqual(await takeTexts(events, 400), numbers);
  assert.deepEqual(gaps, []);
  const stored = [];
  for await (const { id } of bus.subscribe("n", { from: "start", until: "now" })) stored.push(id);
  assert.deepEqual(stored, ids);
});

Deno.test("a subscriber gets a gap when the replica has lost events", async () => {
  await using redis = await ReplicatedRedis.start();
  await using bus = new RedisBus(redis.url);
  let gaps = 0;
  await using events = bus.subscribe("n", { onGap: () => gaps++ });
  await events.ready;
  await publish(bus, 0, 10);
  await redis.primary.replicatedTo(redis.replica);
  await redis.replica.run("REPLICAOF", "NO", "ONE");
  const lost = await publish(bus, 10, 20);
  assert.equal((await takeTexts(events, 20)).length, 20);
  await redis.primary.kill();
  await redis.takeOver();
  const published = await publish(bus, 20, 30);
  assert(published[0].id > lost[9].id);
  assert.deepEqual(await takeTexts(events, 10), Array.from({ length: 10 }, (_, at) => `${20 + at}`));
  assert.equal(gaps, 1);
  assert.equal((await storedTexts(bus)).length, 20);
});

Deno.test("a publisher waits while its server is a replica, until the address leads to the primary server", async () => {
  await using redis = await ReplicatedRedis.start();
  await using bus = new RedisBus(redis.url);
  await bus.publish("n", "1");
  await redis.primary.replicatedTo(redis.replica);
  await redis.replica.run("REPLICAOF", "NO", "ONE");
  await redis.primary.run("REPLICAOF", "127.0.0.1", `${redis.replica.port}`);
  const published = bus.publish("n", "2");
  await until("the refusal", async () => /READONLY:count=/.test(await redis.primary.run("INFO", "errorstats")));
  redis.line.target = redis.replica.port;
  redis.line.disconnect();
  await within(published, "the acknowledgement");
  assert.deepEqual(await storedTexts(bus), ["1", "2"]);
});

Deno.test("a subscriber receives the first events of a replica whose clock is behind", async () => {
  await using redis = await ReplicatedRedis.start();
  await using bus = new RedisBus(redis.url);
  let gaps = 0;
  await using events = bus.subscribe("n", { onGap: () => gaps++ });
  await events.ready;
  const replicated = await publish(bus, 0, 10);
  await redis.primary.replicatedTo(redis.replica);
  await redis.replica.run("REPLICAOF", "NO", "ONE");
  await publish(bus, 10, 20);
  assert.equal((await takeTexts(events, 20)).length, 20);
  await redis.primary.kill();
  // Until its clock has reached the last event, the replica only counts up the second part of the id.
  const [milliseconds, number] = replicated[9].id.split("-").map(Number);
  for (const next of [1, 2]) {
    const id = `${milliseconds}-${number + next}`;
    await redis.replica.run("XADD", "ollie", id, "topic", "n", "payload", `new ${next}`);
  }
  await redis.takeOver();
  assert.deepEqual(await takeTexts(events, 2), ["new 1", "new 2"]);
  assert.equal(gaps, 1);
});
