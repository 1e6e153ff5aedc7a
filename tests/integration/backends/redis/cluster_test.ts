/** A Redis Cluster of three servers. An address may name any of them. */
import assert from "node:assert/strict";
import "../../../../lib/backends/redis/mod.ts";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { startHub } from "../../../servers/hub/running_hub.ts";
import { until } from "../../../support/deadline.ts";
import { ollie, Running } from "../../../support/ollie.ts";
import { takeTexts } from "../../../support/reading.ts";
import { CLIENT, TestRedis } from "./redis_server.ts";

const CLUSTERED = ["--cluster-enabled", "yes"];

/** Starts three servers. Each has a third of the slots. */
async function startCluster(stack: AsyncDisposableStack): Promise<readonly TestRedis[]> {
  const starting = Array.from({ length: 3 }, () => TestRedis.start(CLUSTERED));
  const servers = (await Promise.all(starting)).map((server) => stack.use(server));
  const args = ["--cluster", "create", ...servers.map(({ port }) => `127.0.0.1:${port}`), "--cluster-yes"];
  const { success, stdout } = await new Deno.Command(CLIENT, { args }).output();
  assert(success, new TextDecoder().decode(stdout));
  for (const server of servers) {
    await until("the cluster", async () => /cluster_state:ok/.test(await server.run("CLUSTER", "INFO")));
  }
  return servers;
}

/** Returns the server that has a key. */
async function findOwner(key: string, servers: readonly TestRedis[]): Promise<TestRedis> {
  const replies = await Promise.all(servers.map((server) => server.run("EXISTS", key)));
  return servers[replies.findIndex((reply) => !reply.startsWith("MOVED"))];
}

/** Begins to move the slot of a key. Returns the function that moves its keys, and ends the migration. */
async function beginMigration(key: string, owner: TestRedis, next: TestRedis): Promise<() => Promise<void>> {
  const slot = await owner.run("CLUSTER", "KEYSLOT", key);
  const [from, to] = [await owner.run("CLUSTER", "MYID"), await next.run("CLUSTER", "MYID")];
  await next.run("CLUSTER", "SETSLOT", slot, "IMPORTING", from);
  await owner.run("CLUSTER", "SETSLOT", slot, "MIGRATING", to);
  return async () => {
    for (let keys; (keys = await owner.run("CLUSTER", "GETKEYSINSLOT", slot, "100")) !== "";) {
      await owner.run("MIGRATE", "127.0.0.1", `${next.port}`, "", "0", "5000", "KEYS", ...keys.split("\n"));
    }
    for (const server of [next, owner]) await server.run("CLUSTER", "SETSLOT", slot, "NODE", to);
  };
}

Deno.test("a publisher waits while its slot moves, and its events are stored once", async () => {
  await using stack = new AsyncDisposableStack();
  const servers = await startCluster(stack);
  const owner = await findOwner("app", servers);
  const retain = { headers: { retain: "true" } };
  const [keyed, retaining] = [0, 1].map(() => stack.use(new RedisBus(owner.url("app"))));
  for (const bus of [keyed, retaining]) await bus.publish("state", "first", retain);
  const finish = await beginMigration("app", owner, servers.find((server) => server !== owner) ?? owner);
  const publishing = Promise.all([
    keyed.publish("n", "1"),
    keyed.publish("n", "2", { key: "k", producer: { id: "p", sequence: 0, oldest: 0 } }),
    // The first of these removes the hash of retained events, which the second needs.
    retaining.publish("state", "", retain),
    retaining.publish("state", "last", retain),
  ]);
  const isRefused = async () => /TRYAGAIN:count=([4-9]|\d\d)/.test(await owner.run("INFO", "errorstats"));
  let isSettled = false;
  Promise.allSettled([publishing]).then(() => isSettled = true);
  await until("the retries", async () => isSettled || await isRefused());
  const read = async (filter: string, from: "start" | "latest" | "retained") =>
    await Array.fromAsync(keyed.subscribe(filter, { from, until: "now" }), (event) => event.text());
  assert.deepEqual(await read("state", "retained"), ["first"]);
  await finish();
  await publishing;
  assert.deepEqual(await read("n", "start"), ["1", "2"]);
  assert.deepEqual(await read("state", "start"), ["first", "first", "", "last"]);
  assert.deepEqual(await read("n", "latest"), ["2"]);
});

Deno.test("each script names all keys that it uses", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url(), { retention: { keep: 1, olderThanMs: 1000 } });
  await using monitor = new Running([CLIENT, "-p", `${server.port}`, "MONITOR"]);
  await monitor.stdout.next();
  const keyQuota = { user: "ann", limit: 9 };
  for (const [sequence, keyForMs] of [120_000, 345_600_000, 7000].entries()) {
    const producer = { id: "p", sequence, oldest: 0 };
    await bus.publish("n", "x", { key: `ü${sequence}`, keyForMs, keyQuota, producer, headers: { retain: "true" } });
  }
  for (const from of ["start", "latest", "retained"] as const) {
    await Array.fromAsync(bus.subscribe(">", { from, until: "now", onGap() {} }));
  }
  await server.run("ECHO", "end");
  let named: string[] = [];
  const used = new Set<string>();
  for (let line; (line = await monitor.stdout.next()) !== undefined && !line.endsWith('"ECHO" "end"');) {
    const words = Array.from(line.matchAll(/"((?:[^"\\]|\\.)*)"/g), ([, word]) => word);
    if (words[0] === "EVAL") named = words.slice(3, 3 + Number(words[2]));
    if (!line.includes(" lua] ")) continue;
    for (const key of words.filter((word) => /^ollie$|^{ollie}/.test(word))) {
      assert(named.includes(key), line);
      used.add(key);
    }
  }
  assert(used.has("{ollie}:name:quota:ann"));
});

Deno.test("a bus in a cluster works at any of its servers, also when its slot moves", async () => {
  await using stack = new AsyncDisposableStack();
  const servers = await startCluster(stack);
  const owner = await findOwner("app", servers);
  const buses = servers.map((server) => stack.use(new RedisBus(server.url("app"), { channels: true })));
  const subscriptions = buses.map((bus) => stack.use(bus.subscribe("n")));
  await Promise.all(subscriptions.map(({ ready }) => ready));
  for (const [number, bus] of buses.entries()) await bus.publish("n", `${number}`);
  for (const events of subscriptions) assert.deepEqual(await takeTexts(events, 3), ["0", "1", "2"]);
  assert.equal(new Set(await Promise.all(buses.map((bus) => bus.identity()))).size, 1);
  const [bus] = buses;

  const next = servers.find((server) => server !== owner) ?? owner;
  await (await beginMigration("app", owner, next))();
  await bus.publish("n", "moved");
  for (const events of subscriptions) assert.deepEqual(await takeTexts(events, 1), ["moved"]);
  assert.equal(await findOwner("app", servers), next);
});

Deno.test("the command line and a hub follow a cluster's reference to another server", async () => {
  await using stack = new AsyncDisposableStack();
  const servers = await startCluster(stack);
  const owner = await findOwner("app", servers);
  const other = servers.find((server) => server !== owner) ?? owner;
  assert.deepEqual((await ollie(["pub", "-d", "1", other.url("app"), "n"])).stderr, "");
  await using hub = await startHub(other.url("app"));
  assert.deepEqual((await ollie(["pub", "-d", "2", hub.url, "n"])).stderr, "");
  assert.equal((await ollie(["events", "-f", "text", owner.url("app")])).stdout, "n 1\nn 2\n");
});

Deno.test("a bus and a hub continue when a replica replaces the server of a cluster that they name", async () => {
  await using stack = new AsyncDisposableStack();
  const servers = await startCluster(stack);
  const owner = await findOwner("app", servers);
  const replica = stack.use(await TestRedis.start(CLUSTERED));
  const id = await owner.run("CLUSTER", "MYID");
  await replica.run("CLUSTER", "MEET", "127.0.0.1", `${owner.port}`);
  await until("the meeting", async () => await replica.run("CLUSTER", "REPLICATE", id) === "OK");
  await replica.linked();
  // A cluster lists a replica only when it has received a change.
  await owner.run("SET", "{app}:other", "");
  for (const server of servers) {
    await until("the replica", async () => (await server.run("CLUSTER", "SLOTS")).includes(`\n${replica.port}\n`));
  }
  const hub = stack.use(await startHub(owner.url("app")));
  const buses = [stack.use(new RedisBus(owner.url("app"))), stack.use(await openRawBus(hub.url))];
  const subscriptions = buses.map((bus) => stack.use(bus.subscribe("n")));
  await Promise.all(subscriptions.map(({ ready }) => ready));
  await buses[0].publish("n", "1");
  await owner.replicatedTo(replica);
  await owner.kill();
  assert.equal(await replica.run("CLUSTER", "FAILOVER", "TAKEOVER"), "OK");
  for (const bus of buses) await bus.publish("n", "2");
  for (const events of subscriptions) assert.deepEqual(await takeTexts(events, 3), ["1", "2", "2"]);
  const both = stack.use(new RedisBus(`redis://127.0.0.1:${owner.port},127.0.0.1:${replica.port}/app`));
  assert.deepEqual(await takeTexts(both.subscribe("n", { from: "start" }), 3), ["1", "2", "2"]);
});
