/** The order of one publisher's events in a replicated stream, while its cluster fails. */
import assert from "node:assert/strict";
import { jetstreamManager } from "../../../../lib/backends/nats/library.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { publishInOrder } from "../../../../lib/core/bus/publish/batch.ts";
import { sleep } from "../../../../lib/platform/async/timers.ts";
import { NatsServer } from "./nats_server.ts";

/** Retries a request until the cluster has a leader. */
async function retry<Answer>(request: () => Promise<Answer>): Promise<Answer> {
  for (let attempt = 1;; attempt++) {
    try {
      return await request();
    } catch (error) {
      if (attempt === 100) throw error;
      await sleep(200);
    }
  }
}

/** Forwards one connection to a server. The first event of the topic `lost` gets a subject that no stream stores. */
async function forwardWithLoss(listener: Deno.Listener, port: number): Promise<void> {
  const client = await listener.accept();
  const server = await Deno.connect({ hostname: "127.0.0.1", port });
  let isLost = false;
  const loss = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, controller) {
      const at = isLost ? -1 : new TextDecoder("latin1").decode(chunk).indexOf("ollie.lost");
      isLost ||= at >= 0;
      controller.enqueue(at < 0 ? chunk : chunk.with(at, "x".charCodeAt(0)));
    },
  });
  await Promise.allSettled([
    client.readable.pipeThrough(loss).pipeTo(server.writable),
    server.readable.pipeTo(client.writable),
  ]);
}

for (const program of ["nats-server", "nats-server-current"]) {
  Deno.test(`a publisher on three nodes of ${program}`, async (test) => {
    await using stack = new AsyncDisposableStack();
    NatsServer.program = program;
    const nodes = stack.use(await NatsServer.startJetStreamCluster());
    const nats = stack.adopt(await nodes[0].connect(), (nats) => nats.close());
    const { streams } = await jetstreamManager(nats, { checkAPI: false, timeout: 1000 });
    const atomic = program === "nats-server" ? {} : { allow_atomic: true };
    await retry(() =>
      streams.add({ name: "s", subjects: ["ollie.>"], num_replicas: 3, max_msg_size: 1000, ...atomic })
    );
    const { cluster } = await retry(() => streams.info("s"));
    const leader = nodes[Number(cluster?.leader?.slice("node".length))];
    await using bus = await NatsBus.open(leader.url());
    const expected: string[] = [];
    const readTexts = () =>
      Array.fromAsync(bus.subscribe(">", { from: "start", until: "now" }), (event) => event.text());

    const publishDuring = async (fault: Promise<unknown>) => {
      const publishing = [];
      const isOver = fault.then(() => true);
      do {
        for (let i = 0; i < 5; i++) {
          const text = `${expected.length}`;
          expected.push(text);
          publishing.push(bus.publish("n", text, i === 0 ? { key: text } : {}));
          if (i === 2) publishing.push(bus.publish("n", "repeat", { key: `${expected.length - 3}` }));
        }
      } while (!await Promise.race([isOver, sleep(5)]));
      await Promise.all(publishing);
      assert.deepEqual(await readTexts(), expected);
    };

    await test.step("stores no event of a series after one that the stream refuses", async () => {
      const events = ["a", "b", "x".repeat(2000), "c"].map((payload) => ({ topic: "n", payload }));
      await assert.rejects(Array.fromAsync(publishInOrder(bus, events)), /exceeds maximum/);
      expected.push("a", "b");
      assert.deepEqual(await readTexts(), expected);
    });

    await test.step("stores an id once that a batch repeats", async () => {
      const results = await Promise.all(
        ["d", "e", "d", "f"].map((id) => bus.publish("n", id, { key: id })),
      );
      expected.push("d", "e", "f");
      assert.deepEqual(results[2], { ...results[0], duplicate: true });
      assert.deepEqual(await readTexts(), expected);
    });

    await test.step("keeps its order among the keys of another publisher, and reports their first events", async () => {
      await using other = await NatsBus.open(leader.url());
      const texts = Array.from({ length: 1500 }, (_, n) => `k${n}`);
      const repeated = texts.filter((_, n) => n % 100 === 50);
      const firsts = await Promise.all(repeated.map((key) => other.publish("n", `first ${key}`, { key })));
      const results = await Promise.all(texts.map((key) => bus.publish("n", key, { key })));
      assert.deepEqual(
        results.filter(({ duplicate }) => duplicate),
        firsts.map((first) => ({ ...first, duplicate: true })),
      );
      expected.push(...repeated.map((key) => `first ${key}`), ...texts.filter((text) => !repeated.includes(text)));
      assert.deepEqual(await readTexts(), expected);
    });

    await test.step("does not send its other events again and again while keys repeat", async () => {
      const publishRound = (round: number) =>
        Promise.all(Array.from({ length: 1000 }, (_, n) => {
          if (n % 100 === 50) return bus.publish("n", "repeat", { key: `k${n}` });
          expected.push(`${round} ${n}`);
          return bus.publish("n", `${round} ${n}`);
        }));
      let count = 0;
      const direct = stack.adopt(await leader.connect(), (direct) => direct.close());
      const sent = direct.subscribe("ollie.n", { callback: () => void count++ });
      await direct.flush();
      for (let round = 0; round < 5; round++) await publishRound(round);
      await sent.drain();
      // The first duplicate aborts a batch, and a stalled machine may have the publisher repeat some more.
      assert(count < 9000, `${count} messages for 5,000 events`);
      assert.deepEqual(await readTexts(), expected);
    });

    await test.step("stores no event out of order when one is lost in the middle of a batch", async () => {
      using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
      const forwarding = forwardWithLoss(listener, leader.port);
      await using lossy = await NatsBus.open(`nats://127.0.0.1:${listener.addr.port}/ollie`);
      const topics = ["before", "lost", "after"];
      const results = await Promise.allSettled(topics.map((topic) => lossy.publish(topic, topic)));
      await lossy.close();
      await forwarding;
      const acknowledged = topics.filter((_, at) => results[at].status === "fulfilled");
      assert.deepEqual(acknowledged, atomic.allow_atomic ? topics : ["before", "after"]);
      expected.push(...acknowledged);
      assert.deepEqual(await readTexts(), expected);
    });

    await test.step("waits while both followers are stopped", async () => {
      const followers = nodes.filter((node) => node !== leader);
      for (const node of followers) await node.stop();
      await publishDuring(sleep(2000).then(() => followers.forEach((node) => node.goOn())));
    });

    await test.step("keeps its order when the leader steps down", async () => {
      const stepDown = () => nats.request("$JS.API.STREAM.LEADER.STEPDOWN.s", "", { timeout: 10_000 });
      await publishDuring(sleep(100).then(stepDown).then(() => sleep(1000)));
    });
  });
}

Deno.test("an event with a forbidden subject fails, and does not hold up the next one", async () => {
  const config =
    `authorization { users: [{ user: u, password: p, permissions: { publish: { deny: "ollie.secret" } } }] }`;
  await using server = await NatsServer.start({ jetStream: true, config });
  await using bus = await NatsBus.open(server.url().replace("//", "//u:p@"));
  await assert.rejects(bus.publish("secret", "a"), /did not take the event/);
  await bus.publish("n", "b");
});
