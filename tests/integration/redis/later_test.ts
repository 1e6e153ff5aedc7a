/** Delayed events on Redis, with races between processes, lost answers and a killed server. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../lib/backends/redis/mod.ts";
import { cancelWhenDue, tickAtOnce } from "../bus/delayed_races.ts";
import { storedTexts, take } from "../../support/reading.ts";
import { ollie, startServer } from "../../support/ollie.ts";
import { until } from "../../support/deadline.ts";
import { Switchboard } from "../../hub/switchboard.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { TestRedis } from "./redis_server.ts";

const FAR = "2999-12-24T18:00:00.000000001Z";

Deno.test("an event on Redis is either cancelled or published if a client cancels it when it is due", async () => {
  await using server = await TestRedis.start();
  await cancelWhenDue(() => new RedisBus(server.url()));
});

Deno.test("several processes publish each delayed event on Redis once", async () => {
  await using server = await TestRedis.start();
  await tickAtOnce(() => new RedisBus(server.url()), [server.url()]);
});

Deno.test("delayed events survive a server that is killed, and are published when it is back", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url(), { channels: true });
  await using channels = new RedisBus(server.url(""));
  await using events = bus.subscribe("n");
  await events.ready;
  const { id, time } = await bus.publish("n", "far", { due: FAR });
  assert.equal(time, FAR);
  const due = Date.now() + 300;
  await bus.publish("n", "near", { due: new Date(due).toISOString(), headers: { a: "b" } });
  await server.kill();
  await until("the moment", () => Date.now() > due);
  await server.restart();
  await using messages = channels.subscribe("m");
  const [near] = await take(events, 1);
  assert.deepEqual([near.text(), near.headers], ["near", { a: "b" }]);
  assert.deepEqual(await bus.later?.list(), [{ id, time: FAR, topic: "n" }]);
  await messages.ready;
  await bus.publish("m", "soon", { due: new Date(Date.now() + 20).toISOString() });
  assert.deepEqual((await take(messages, 1)).map((event) => event.text()), ["soon"]);
  assert.deepEqual(await storedTexts(bus), ["near", "soon"]);
  assert.deepEqual((await take(bus.subscribe(">", { from: "latest" }), 2)).map((event) => event.text()), [
    "near",
    "soon",
  ]);
});

Deno.test("an event is delayed once, and stays cancelled, when the answers are lost", async () => {
  await using server = await TestRedis.start();
  let [isLosing, lost] = [false, 0];
  // The server receives the command, but the connection ends before its answer.
  await using line = new Switchboard(server.port, (sent) => {
    if (isLosing && /ZADD|ZREM/.test(sent) && lost++ < 2) setTimeout(() => line.disconnect(), 5);
    return true;
  });
  await using bus = new RedisBus(`redis://127.0.0.1:${line.port}/ollie`);
  await bus.identity();
  isLosing = true;
  const { id } = await bus.publish("n", "1", { due: FAR });
  assert.equal(await server.run("ZCARD", "{ollie}:later"), "1");
  lost = 0;
  assert.equal(await bus.later?.cancel(id), true);
  assert.equal(await server.run("ZCARD", "{ollie}:later"), "0");
  assert.equal(await server.run("KEYS", "{ollie}:later*"), "");
});

Deno.test("the command line delays, lists and cancels events on Redis", async () => {
  await using server = await TestRedis.start();
  const bus = server.url();
  const id = (await ollie(["pub", "-v", "--at", "2999-12-24T18:00Z", "-d", "1", bus, "n"])).stdout.trimEnd();
  assert.equal((await ollie(["later", bus])).stdout, `2999-12-24T18:00:00.000000000Z\tn\t${id}\n`);
  assert.deepEqual((await ollie(["later", "cancel", bus, id])).code, 0);
  assert.deepEqual((await ollie(["later", "cancel", bus, id])).code, 1);
  assert.equal((await ollie(["later", bus])).stdout, "");
});

Deno.test("a 9P server publishes an event on Redis when it is due while no client reads", async () => {
  using directory = temporaryDirectory();
  await using server = await TestRedis.start();
  const { running } = await startServer("--listen", `unix:${directory.path}/socket`, server.url());
  await using _running = running;
  assert.equal((await ollie(["pub", "--in", "1s", "-d", "1", server.url(), "n"])).code, 0);
  await until("the event", async () => await server.run("XLEN", "ollie") === "1");
});

Deno.test("large delayed events on Redis are published one by one, so that others have their turn", async () => {
  await using server = await TestRedis.start();
  const due = Date.now() + 1000;
  {
    await using bus = new RedisBus(server.url());
    const payload = new Uint8Array(2 * 1024 * 1024);
    for (let i = 0; i < 4; i++) await bus.publish("n", payload, { due: new Date(due).toISOString() });
  }
  await until("the moment", () => Date.now() > due);
  await server.run("CONFIG", "RESETSTAT");
  assert.equal((await ollie(["tick", server.url()])).code, 0);
  assert.equal(await server.run("XLEN", "ollie"), "4");
  const [, calls] = /cmdstat_eval:calls=(\d+)/.exec(await server.run("INFO", "commandstats")) ?? [];
  assert(Number(calls) >= 4, `${calls} scripts`);
});
