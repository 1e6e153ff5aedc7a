/**
 * A bus on three nodes of NATS: what repeated idempotency keys cost a publisher, and how much longer than a bare client
 * the bus waits when its leader is killed.
 */
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { NatsBus } from "../../lib/backends/nats/nats_bus.ts";
import { PAYLOAD } from "./backend.ts";
import { sleep } from "./interrupt.ts";
import { measurePerSecond, type Row, runInterleaved } from "./measure.ts";
import { NatsServer } from "./nats_server.ts";
import { NATS_SERVER, requirePrograms } from "./peers.ts";

const EVENTS = 10_000;
const ROUNDS = 7;
/** One of this many events repeats a key. */
const REPEAT_INTERVAL = 100;
const KILLS = 10;
/** Time between two requests of the bare client, in milliseconds. */
const POLL_INTERVAL_MS = 100;

/** The milliseconds from a kill until each kind of client works again. */
export interface Stalls {
  readonly publisher: number;
  readonly subscriber: number;
  readonly worker: number;
}

/** Runs all benchmarks of a cluster. */
export async function benchNatsCluster(scratch: string): Promise<Row[]> {
  requirePrograms(NATS_SERVER);
  const keyRows = await measureRepeatedKeys(`${scratch}/keys`);
  const kills = await Array.fromAsync({ length: KILLS }, (_, round) => measureKill(`${scratch}/${round}`));
  const killRows = (["publisher", "subscriber", "worker"] as const).map((client): Row => ({
    label: `the leader is killed: a ${client} waits longer than a bare client, at most`,
    unit: "ms",
    value: Math.max(...kills.map(({ ollie, bare }) => ollie[client] - bare[client])),
  }));
  return [...keyRows, ...killRows];
}

/** Starts a cluster with a stream, which the stack stops. */
async function startCluster(stack: AsyncDisposableStack, directory: string) {
  const nodes = (await NatsServer.startCluster(directory)).map((node) => stack.use(node));
  const open = async ({ address }: NatsServer) => {
    const bus = stack.use(new NatsBus(`nats://${address}/app`));
    await poll(() => bus.ping());
    return bus;
  };
  return { nodes, open };
}

/** Compares publishing with and without repeats. Their keys are from another connection, as behind several hubs. */
export async function measureRepeatedKeys(directory: string): Promise<Row[]> {
  await using stack = new AsyncDisposableStack();
  const { nodes, open } = await startCluster(stack, directory);
  const [bus, other] = [await open(nodes[0]), await open(nodes[1])];
  const measure = async (inFlight: number, allHaveKeys: boolean, hasRepeats: boolean) => {
    const run = crypto.randomUUID();
    const isSpecial = (n: number) => n % REPEAT_INTERVAL === REPEAT_INTERVAL - 1;
    const publish = (bus: NatsBus, n: number) =>
      bus.publish("order", PAYLOAD, allHaveKeys || isSpecial(n) ? { key: `${run} ${n}` } : {});
    const numbers = Array.from({ length: EVENTS }, (_, n) => n);
    if (hasRepeats) await Promise.all(numbers.filter(isSpecial).map((n) => publish(other, n)));
    const queue = numbers.values();
    return await measurePerSecond(EVENTS, () =>
      Promise.all(Array.from({ length: inFlight }, async () => {
        for (const n of queue) await publish(bus, n);
      })));
  };
  const rows: Row[] = [];
  for (const allHaveKeys of [false, true]) {
    for (const inFlight of [1000, 100]) {
      const [value, without] = await runInterleaved(
        ROUNDS,
        () => measure(inFlight, allHaveKeys, true),
        () => measure(inFlight, allHaveKeys, false),
      );
      const label = `1 % repeated keys, ${allHaveKeys ? "all" : "no"} other events with keys, ${inFlight} in flight`;
      rows.push({ label, unit: "/s", value, baseline: ["no repeats", without] });
    }
  }
  return rows;
}

/**
 * Kills the leader of a stream, which has a publisher, a subscriber and a worker at each node. Each election takes a
 * random time, so the bare client waits for the same ones: it repeats the requests that it would need for the same job.
 */
export async function measureKill(directory: string): Promise<{ readonly ollie: Stalls; readonly bare: Stalls }> {
  await using stack = new AsyncDisposableStack();
  const { nodes, open } = await startCluster(stack, directory);
  const buses = await Array.fromAsync(nodes, open);
  const subscriptions = buses.map((bus) => stack.use(bus.subscribe("first")));
  const workers = buses.map((bus) => stack.use(bus.work("paint", "job")));
  await Promise.all([...subscriptions, ...workers].map(({ ready }) => ready));
  const [events, jobs] = [subscriptions, workers].map((readers) => readers.map((reader) => reader.next()));
  const connections = await Array.fromAsync(nodes, async ({ address }) => {
    return stack.adopt(await connect({ servers: address }), (nats) => nats.close());
  });
  const { cluster } = await (await jetstreamManager(connections[0])).streams.info("app");
  const victim = Number(cluster?.leader?.slice("server".length));
  const nats = connections[(victim + 1) % nodes.length];
  // The followers must have the Raft logs, or they cannot vote.
  await sleep(2000);

  await nodes[victim].kill();
  const killedAt = performance.now();
  const time = (calls: readonly Promise<unknown>[]) => Promise.all(calls).then(() => performance.now() - killedAt);
  const published = poll(() => request(nats, "app.first"));
  const consumer = JSON.stringify({ stream_name: "app", config: { ack_policy: "none", mem_storage: true } });
  const [publisher, subscriber, worker, ...bare] = await Promise.all([
    time(buses.map((bus) => bus.publish("job", PAYLOAD))),
    time(events),
    time(jobs),
    time([published]),
    time([published.then(() => poll(() => request(nats, "$JS.API.CONSUMER.CREATE.app", consumer)))]),
    time([published, poll(() => request(nats, "$JS.API.CONSUMER.INFO.app.work-paint"))]),
  ]);
  return {
    ollie: { publisher, subscriber, worker },
    bare: { publisher: bare[0], subscriber: bare[1], worker: bare[2] },
  };
}

async function request(nats: NatsConnection, subject: string, body = ""): Promise<void> {
  const { error } = (await nats.request(subject, body, { timeout: 1000 })).json<{ error?: { description: string } }>();
  if (error !== undefined) throw new Error(error.description);
}

/** Begins an action at each interval, until one has succeeded. */
async function poll(action: () => Promise<unknown>): Promise<void> {
  const { promise: success, resolve } = Promise.withResolvers<true>();
  do action().then(() => resolve(true), () => {}); while (!await Promise.race([success, sleep(POLL_INTERVAL_MS)]));
}
