/** Hubs on Redis. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { HubBus } from "../../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { checkPausedName } from "../../../servers/auth/paused_name.ts";
import { startHub } from "../../../servers/hub/running_hub.ts";
import { within } from "../../../support/deadline.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";
import { take } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";

Deno.test("a client of one hub receives each event of another one while Redis is killed 20 times", async () => {
  await using server = await TestRedis.start();
  await using one = await startHub(server.url());
  await using other = await startHub(server.url());
  await using publisher = new HubBus(one.url);
  await using subscriber = new HubBus(other.url);
  assert.equal(await publisher.identity(), await subscriber.identity());
  const gaps: string[] = [];
  await using events = subscriber.subscribe("n", { onGap: ({ message }) => gaps.push(message) });
  await events.ready;
  const published: Promise<unknown>[] = [];
  for (let kills = 0; kills < 20; kills++) {
    for (let i = 0; i < 20; i++) published.push(publisher.publish("n", `${published.length}`));
    await Promise.race(published.slice(-20));
    await server.kill();
    published.push(publisher.publish("n", `${published.length}`));
    await server.repairLog();
    await server.restart();
  }
  await within(Promise.all(published), "the acknowledgements");
  const received = await within(take(events, published.length), "the events");
  assert.deepEqual(received.map((event) => event.text()), [...published.keys()].map(String));
  assert.deepEqual(gaps, []);
});

Deno.test("a hub with tokens names the publisher on a stream, and publishes without the name on channels", async () => {
  await using server = await TestRedis.start();
  for (const [address, name] of [[server.url(), "ann"], [server.url(""), undefined]] as const) {
    await using bus = new RedisBus(address);
    await using hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("secret ann all") });
    await using client = new HubBus(hub.url.replace("http", "ws"), { token: "secret" });
    await using events = client.subscribe("chat");
    await events.ready;
    await client.publish("chat", "x", { headers: { "published-by": "bob" } });
    const [{ headers }] = await take(events, 1);
    assert.equal(headers?.["published-by"], name);
  }
});

Deno.test("the first line of a server reports that the channels of Redis keep no events", async () => {
  await using server = await TestRedis.start();
  const channels = ", but it keeps no events, since it has only channels; name a stream, as in redis://HOST:PORT/KEY";
  for (const [address, remark] of [[server.url(), ""], [server.url("0"), channels]]) {
    await using hub = new Running([...OLLIE, "hub", "--listen", "0", address]);
    assert.equal(await hub.stderr.next(), `ollie hub: serving ${address}${remark}`);
  }
});

Deno.test("a name that sits out delays no other name on Redis", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await checkPausedName(bus, { hasJobs: false });
});
