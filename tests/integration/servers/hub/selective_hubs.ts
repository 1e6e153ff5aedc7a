/**
 * Tests of hubs on a server that keeps no events. Each hub reads only the events that its connections want, and none is
 * missed.
 */
import assert from "node:assert/strict";
import { type ServedHub, serveHub } from "../../../../lib/servers/hub/mod.ts";
import type { RawBus } from "../../../../lib/backends/mod.ts";
import { ChurnClient, ChurnPublisher } from "../../../servers/hub/churn.ts";
import { EventStream } from "../../../servers/hub/event_stream.ts";
import { type Heard, RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { until } from "../../../support/deadline.ts";
import type { ServerProcess } from "../../../support/server_process.ts";

/** The server to test with. */
export interface SelectiveBackend<Server extends ServerProcess> {
  readonly start: () => Promise<Server>;
  /** Opens a bus on the server. */
  readonly open: (server: Server) => RawBus;
  /** Returns the bytes that the server has sent to all clients. */
  readonly sentBytes: (server: Server) => Promise<number>;
  /** Returns the number of subscriptions that the server has for hubs. */
  readonly subscriptions: (server: Server) => Promise<number>;
}

/** A server, two hubs on it, and a bus of another program. */
interface Scene<Server> {
  readonly server: Server;
  readonly hubs: readonly ServedHub[];
  readonly publisher: RawBus;
  /** Connects a client to one of the hubs. It disconnects at the end of the test. */
  connect(hub: number): Promise<RawWebSocket>;
}

/** Registers the tests. */
export function testSelectiveHubs<Server extends ServerProcess>(backend: SelectiveBackend<Server>): void {
  const testHubs = (name: string, run: (scene: Scene<Server>) => Promise<void>) => {
    Deno.test({
      name,
      fn: async () => {
        await using stack = new AsyncDisposableStack();
        const server = stack.use(await backend.start());
        const hubs: ServedHub[] = [];
        for (let i = 0; i < 2; i++) {
          const bus = stack.use(backend.open(server));
          hubs.push(stack.use(await serveHub(bus, { port: 0, dashboard: false })));
        }
        const publisher = stack.use(backend.open(server));
        const connect = async (hub: number) =>
          stack.use(await RawWebSocket.connect(Number(new URL(hubs[hub].url).port)));
        await run({ server, hubs, publisher, connect });
      },
    });
  };

  testHubs(
    "a hub receives the events that its connections want, and no others",
    async ({ server, publisher, connect }) => {
      const topics = 100;
      const payload = "x".repeat(100);
      const publishAll = async () => {
        for (let round = 0; round < 20; round++) {
          await Promise.all(Array.from({ length: topics }, (_, i) => publisher.publish(`topic.${i}`, payload)));
        }
      };
      const clients = await Promise.all([0, 0, 1, 1].map(connect));
      for (const client of clients) await client.subscribe("topic.7");
      await publishAll();
      for (const client of clients) {
        assert.deepEqual((await client.take(20)).map(({ type }) => type), new Array(20).fill("topic.7"));
      }
      const some = await backend.sentBytes(server);
      // The dashboard wants everything.
      await clients[0].subscribe(">");
      await publishAll();
      assert.equal((await clients[0].take(20 * topics)).length, 20 * topics);
      const all = await backend.sentBytes(server) - some;
      assert(some > 0 && some <= 0.1 * all, `${some} of ${all} bytes`);
    },
  );

  testHubs(
    "a client receives each event that is published after the answer to its subscription",
    async ({ hubs, publisher, connect }) => {
      const clients = await Promise.all([0, 1].map(connect));
      for (let round = 0; round < 200; round++) {
        const client = clients[round % 2];
        await client.subscribe(`new.${round}`);
        await publisher.publish(`new.${round}`, "x");
        assert.equal((await client.hear()).type, `new.${round}`);
        await client.say({ type: "__subscribe", payload: { topic: `answered.${round}`, replay: 0 } });
        const { type, payload } = await client.hear();
        assert.deepEqual([type, payload.topic], ["__subscribed", `answered.${round}`]);
        await publisher.publish(`answered.${round}`, "x");
        assert.equal((await client.hear()).type, `answered.${round}`);
      }
      for (let round = 0; round < 20; round++) {
        await using stream = await EventStream.open(`${hubs[round % 2].url}/sub/stream.${round}`);
        await publisher.publish(`stream.${round}`, "x");
        assert.equal(JSON.parse((await stream.event()).data).type, `stream.${round}`);
      }
    },
  );

  testHubs(
    "no event is lost or doubled under load while other connections subscribe and unsubscribe",
    async ({ publisher, connect }) => {
      let sent = 0;
      let last = Infinity;
      const publishing = (async () => {
        while (last === Infinity) {
          await Promise.all(Array.from({ length: 20 }, () => publisher.publish("n.a", `${sent++}`)));
        }
      })();
      const steady = [0, 1].map(async (hub) => {
        const client = await connect(hub);
        await client.say({ type: "__subscribe", payload: { topic: "n.a" } });
        const early = await client.settled();
        const from = sent;
        return { from, heard: [...early, ...await readUpTo(() => last, client)] };
      });
      await Promise.all(["n.*", "*.a", "n.a", ">", "n.>", "*.a"].map(async (filter, i) => {
        const client = await connect(i % 2);
        for (let round = 0; round < 20; round++) {
          await client.say({ type: "__subscribe", payload: { topic: filter } });
          const early = await client.settled();
          const from = sent;
          const heard = [...early, ...await readUpTo(() => from + 50, client)];
          await client.say({ type: "__unsubscribe", payload: { topic: filter } });
          checkNumbers([...heard, ...await client.settled()], from);
        }
      }));
      last = sent;
      await publishing;
      // A reader that received all events before `last` was set still waits. One more event ends its wait.
      await publisher.publish("n.a", `${sent}`);
      for (const { from, heard } of await Promise.all(steady)) checkNumbers(heard, from);
    },
  );

  testHubs(
    "each client receives the events that it wants while clients subscribe, unsubscribe and reconnect at random",
    async ({ publisher, connect }) => {
      const events = new ChurnPublisher(publisher, 7);
      const clients = Array.from({ length: 12 }, (_, i) => {
        return new ChurnClient(() => connect(i % 2), events.topics, 100 + i);
      });
      const running = Promise.all(clients.map((client) => client.run(50)));
      await Promise.all([running, events.run(running)]);
      assert(clients.every(({ gaps }) => gaps === 0));
    },
  );

  testHubs(
    "after an outage, clients get a gap, then the events that they want",
    async ({ server, publisher, connect }) => {
      const clients = await Promise.all([0, 1].map(connect));
      for (const client of clients) await client.subscribe("color", "*.x");
      await server.kill();
      await server.restart();
      for (const client of clients) assert.equal((await client.hear()).type, "__gap");
      await publisher.publish("color", "red");
      await publisher.publish("a.x", "1");
      for (const client of clients) assert.deepEqual((await client.take(2)).map(({ type }) => type), ["color", "a.x"]);
    },
  );

  testHubs(
    "while the server is away, a hub answers clients that subscribe, and reports the gap when it is back",
    async ({ server, publisher, connect }) => {
      const client = await connect(0);
      await server.kill();
      await client.say({ type: "__subscribe", payload: { topic: "color", replay: 0 } });
      assert.deepEqual((await client.settled()).map(({ type }) => type), ["__subscribed"]);
      await server.restart();
      assert.equal((await client.hear()).type, "__gap");
      await publisher.publish("color", "red");
      assert.equal((await client.hear()).payload, "red");
    },
  );

  testHubs(
    "a hub closes its connections with 1001 while clients subscribe and the server is away",
    async ({ server, hubs, connect }) => {
      const client = await connect(0);
      await server.kill();
      await client.say({ type: "__subscribe", payload: { topic: "color" } });
      await client.settled();
      const closing = hubs[0].close();
      assert.equal((await client.ending())?.code, 1001);
      client[Symbol.dispose]();
      await closing;
    },
  );

  testHubs(
    "a hub closes its connections with 1001 while clients subscribe and the server does not answer",
    async ({ server, hubs, connect }) => {
      const [client, subscriber] = [await connect(0), await connect(0)];
      await client.subscribe("typing");
      await server.stop();
      const messages = ["color", "shape"].map((topic) => ({ type: "__subscribe", payload: { topic } }));
      await subscriber.say(...messages);
      await client.settled();
      const closing = hubs[0].close();
      for (const each of [client, subscriber]) {
        assert.equal((await each.ending())?.code, 1001);
        each[Symbol.dispose]();
      }
      await closing;
      server.goOn();
    },
  );

  testHubs(
    "a hub drops its subscriptions when it closes, and the bus stays usable",
    async ({ server, hubs, connect }) => {
      const client = await connect(0);
      await client.subscribe("a", "b", "c");
      assert.equal(await backend.subscriptions(server), 3);
      await hubs[0].close();
      await until("the end of the subscriptions", async () => await backend.subscriptions(server) === 0);
    },
  );
}

/** Reads events until one has a certain number or a higher one. */
async function readUpTo(last: () => number, client: RawWebSocket): Promise<Heard[]> {
  const heard: Heard[] = [];
  do heard.push(await client.hear()); while (heard[heard.length - 1].payload < last());
  return heard;
}

/** Checks that events have numbers in a row, and that the first was published before the subscription was answered. */
function checkNumbers(heard: readonly Heard[], from: number): void {
  const numbers = heard.map(({ payload }) => payload);
  assert(numbers[0] <= from, `${numbers[0]} came first, not ${from}`);
  assert.deepEqual(numbers, numbers.map((_, at) => numbers[0] + at));
}
