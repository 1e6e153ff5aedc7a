/** A bus on a JetStream cluster whose nodes die, pause, or lose their leader. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";

Deno.test("a new stream has three replicas in a cluster, unless the options name a number", async () => {
  await using nodes = await NatsServer.startJetStreamCluster();
  for (const [prefix, replicas, expected] of [["a", undefined, 3], ["b", 1, 1]] as const) {
    await using bus = new NatsBus(nodes[0].url(prefix), { replicas });
    await bus.publish("color", "red");
    await nodes[0].administer(async ({ streams }) => {
      assert.equal((await streams.info(prefix)).config.num_replicas, expected);
    });
  }
  await using refused = await NatsBus.open(nodes[0].url("b"), { replicas: 3 });
  await assert.rejects(refused.identity(), /with 3 replicas: it has 1; run nats stream/);
});

Deno.test("a single server refuses three replicas with a remedy", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), { replicas: 3 });
  await assert.rejects(bus.publish("color", "red"), /with 3 replicas: .*name fewer with --replicas/);
});

Deno.test("a bus leaves its only seed when that node is paused", async () => {
  await using nodes = await NatsServer.startJetStreamCluster();
  await using bus = new NatsBus(nodes[0].url());
  await using events = bus.subscribe("color", REJECT_ON_LOSS);
  await events.ready;
  await bus.publish("color", "red");
  await NatsServer.awaitReplicas(nodes);
  await nodes[0].stop();
  await bus.publish("color", "green");
  assert.deepEqual(await takeTexts(events, 2), ["red", "green"]);
});

Deno.test("a subscriber that resumes at a deposed leader gets no gap and no repeat", async () => {
  await using nodes = await NatsServer.startJetStreamCluster();
  await using bus = new NatsBus(nodes[0].url());
  await bus.publish("color", "red");
  await NatsServer.awaitReplicas(nodes);
  let leader: string | undefined;
  await nodes[0].administer(async ({ streams }) => leader = (await streams.info("ollie")).cluster?.leader);
  const stale = nodes[Number(leader?.slice("node".length))];
  const others = nodes.filter((node) => node !== stale);
  await stale.stop();
  // More than the sockets of the paused node can buffer.
  for (let i = 0; i < 16; i++) await bus.publish("filler", new Uint8Array(1_000_000));
  const { id } = await bus.publish("color", "green");
  await bus.publish("color", "blue");
  await Promise.all(others.map((node) => node.kill()));
  stale.goOn();

  await using events = bus.subscribe("color", { ...REJECT_ON_LOSS, from: { after: id } });
  await using refused = await NatsBus.open(stale.url());
  await assert.rejects(refused.identity(), /no leader|unavailable|does not answer/);
  await Promise.all(others.map((node) => node.restart()));
  assert.deepEqual(await takeTexts(events, 1), ["blue"]);
});

Deno.test("a worker that joins without a quorum waits for one, and retries a job on two nodes", async () => {
  await using nodes = await NatsServer.startJetStreamCluster();
  await using bus = new NatsBus(nodes[0].url());
  await bus.publish("color", "red");
  {
    await using first = bus.work("paint");
    await first.ready;
  }
  await NatsServer.awaitReplicas(nodes);
  await Promise.all([nodes[1].kill(), nodes[2].kill()]);
  await using jobs = bus.work("paint");
  await nodes[1].restart();
  await (await jobs.next()).value?.retry({ delayMs: 0 });
  const { value: job } = await jobs.next();
  assert.deepEqual([job?.text(), job?.attempt], ["red", 2]);
});
