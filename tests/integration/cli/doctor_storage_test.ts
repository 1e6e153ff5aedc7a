/** `ollie doctor` reads the replicas and the storage settings of NATS and Redis. */
import assert from "node:assert/strict";
import { StorageType } from "../../../lib/backends/nats/library.ts";
import { until } from "../../support/deadline.ts";
import { ollie } from "../../support/ollie.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { TestRedis } from "../backends/redis/redis_server.ts";

async function assertReport(args: readonly string[], status: number, ...lines: readonly RegExp[]): Promise<void> {
  const { code, stdout, stderr } = await ollie(["doctor", ...args]);
  assert.deepEqual([code, stderr], [status, ""], stdout + stderr);
  for (const line of lines) assert.match(stdout, line);
}

Deno.test("doctor reports the persistence and the eviction policy of Redis", async () => {
  await using server = await TestRedis.start(["--appendfsync", "always"]);
  await assertReport([server.url()], 0, /ok +storage/, /ok +eviction/, /note +replicas +no replica/);
  await server.run("ACL", "SETUSER", "me", "on", ">secret", "~*", "+@all", "-config");
  await assertReport([server.url("app", "me:secret@")], 0, /note +storage .*\+config\|get/, /ok +eviction/);
  await server.run("CONFIG", "SET", "appendonly", "no", "maxmemory", "1gb", "maxmemory-policy", "allkeys-lru");
  await assertReport([server.url()], 1, /note +storage .*loses all events/, /problem +eviction +with allkeys-lru/);
});

Deno.test("doctor reports that a failover of Redis can lose events", async () => {
  await using primary = await TestRedis.start(["--appendfsync", "everysec"]);
  await using replica = await TestRedis.start(["--replicaof", "127.0.0.1", `${primary.port}`]);
  await replica.linked();
  const named = new RegExp(`replicas +the replica at port ${replica.port}`);
  await assertReport([primary.url()], 0, /note +storage .*everysec/, named, /note +failover .*set min-replicas/);
  await primary.run("CONFIG", "SET", "min-replicas-to-write", "1");
  await assertReport([primary.url()], 0, /note +failover .*can still lose/);
});

Deno.test("doctor reports how NATS stores a stream", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using syncing = await NatsServer.start({ jetStream: true, config: "jetstream { sync_interval: always }" });
  await server.administer(async ({ streams }) => {
    await streams.add({ name: "file", subjects: ["file.>"] });
    await streams.add({ name: "memory", subjects: ["memory.>"], storage: StorageType.Memory });
    await streams.add({ name: "async", subjects: ["async.>"], persist_mode: "async" });
  });
  const monitors = [server, syncing].flatMap(({ monitorUrl }) => ["--nats-monitor", monitorUrl]);
  await assertReport([...monitors, server.url("file")], 0, /ok +storage/, /note +sync .*last 120 s.*\nok +sync/);
  await assertReport([server.url("memory")], 0, /note +storage .*in memory/);
  await assertReport([server.url("async")], 0, /note +storage .*persist_mode async/);
});

Deno.test("doctor reports a single replica, an offline one and a missing leader in a NATS cluster", async () => {
  await using nodes = await NatsServer.startJetStreamCluster();
  const bus = nodes[0].url("app");
  await until("the cluster", async () => (await ollie(["pub", "-d", "1", bus, "n"])).code === 0);
  await nodes[0].administer(({ streams }) => streams.add({ name: "one", subjects: ["one.>"] }));
  await assertReport([nodes[0].url("one")], 0, /note +replicas .*one replica.*nats stream edit one --replicas 3/);
  await NatsServer.awaitReplicas(nodes);
  await assertReport([bus], 0, /ok +replicas .*3 replicas/, /note +sync .*--nats-monitor/);

  await nodes[2].kill();
  await until("the note", async () => /note +replicas .*node2 is offline/.test((await ollie(["doctor", bus])).stdout));
  await nodes[1].kill();
  await until("the problem", async () => {
    const { code, stdout } = await ollie(["doctor", bus]);
    return code === 1 && /problem .*leader/.test(stdout);
  });
});
