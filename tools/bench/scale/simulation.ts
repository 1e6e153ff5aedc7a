/**
 * The interest of 100 hubs on a cluster of three NATS servers. One server is killed, and more events are published
 * right after that. Only the connections of the hubs to NATS are real, with a subscription for each topic that a hub
 * wants. Their clients are not there.
 */
import { connect } from "@nats-io/transport-node";
import { NatsBus } from "../../../lib/backends/nats/mod.ts";
import type { Selection } from "../../../mod.ts";
import { temporaryDirectory, thousands, timed } from "../measure.ts";
import { NatsServer } from "../nats_server.ts";

const HUBS = 100;
/** Number of topics, and of hubs that want each of them. So a hub wants a tenth of the topics. */
const TOPICS = 10_000;
const FANOUT = 10;
const STEP = HUBS / FANOUT;

/** Number of events in a round. Each topic has one of them. */
const ROUND = TOPICS;
const ROUNDS = 5;
/** Maximum number of events in flight. */
const UNANSWERED = 500;
/** Maximum time for the events of a round to arrive, in milliseconds. */
const PATIENCE_MS = 5000;

/**
 * The topics that a hub wants, and the events that it has received. The events that it wants have every tenth number.
 */
class SimulatedHub {
  readonly #first: number;
  readonly #bus: NatsBus;
  readonly #selection: Selection;
  /** Number of the last event. */
  last: number;
  received = 0;
  lost = 0;
  repeated = 0;
  gaps = 0;
  /** Number of losses that no gap error has reported yet. */
  unreported = 0;
  /** Whether the last gap error was reported after the last event. */
  #isAfterGap = false;

  /**
   * @param number of the hub
   * @param address of the bus
   * @param published number of events that were published before
   */
  constructor(number: number, address: string, published: number) {
    this.#first = number % STEP;
    this.last = published + this.#first - STEP;
    this.#bus = new NatsBus(address);
    if (this.#bus.select === undefined) throw new Error("this bus cannot select events");
    this.#selection = this.#bus.select({
      onGap: () => {
        this.gaps++;
        this.unreported = 0;
        this.#isAfterGap = true;
      },
    });
  }

  /** Subscribes to its topics. */
  async start(): Promise<void> {
    await this.#selection.ready;
    const topics = Array.from({ length: TOPICS / STEP }, (_, i) => `room.${this.#first + i * STEP}`);
    await Promise.all(topics.map((topic) => this.#selection.add(topic)));
    this.#read();
  }

  /** Whether it has all events before a number. */
  hasAllBefore(end: number): boolean {
    return this.last + STEP >= end;
  }

  async #read(): Promise<void> {
    for await (const event of this.#selection) {
      const number = Number(event.text());
      const missed = (number - this.last) / STEP - 1;
      if (missed < 0) {
        this.repeated++;
        continue;
      }
      if (missed > 0 && !this.#isAfterGap) this.unreported++;
      this.#isAfterGap = false;
      this.lost += missed;
      this.received++;
      this.last = number;
    }
  }

  close(): Promise<void> {
    return this.#bus.close();
  }
}

/** Returns the lines of a separate table. */
export async function simulation(): Promise<string[]> {
  using directory = temporaryDirectory();
  await using stack = new AsyncDisposableStack();
  const cluster = await NatsServer.cluster(directory.path);
  for (const server of cluster) stack.use(server);
  const [killed, { address: surviving }] = cluster;
  const servers = cluster.map(({ address }) => address);
  const publisher = new RoundPublisher(stack.use(new NatsBus(`nats://${surviving}/rooms`)));
  const measure = async (what: string, received: () => Promise<unknown>) => {
    const bytes = async () => (await Promise.all(cluster.map((server) => server.bytesToOllie()))).reduce(add);
    const [bytesBefore, cpuBefore] = [await bytes(), cpuOf(cluster)];
    for (let round = 0; round < ROUNDS; round++) await publisher.publishRound();
    await received();
    const [cpu, sent] = [cpuOf(cluster) - cpuBefore, await bytes() - bytesBefore].map((sum) => sum / ROUNDS / ROUND);
    return [what, `${(cpu * 1000).toFixed(0)} µs CPU in all servers, ${thousands(sent)} bytes to the hubs`];
  };

  const readers = await Promise.all(Array.from({ length: HUBS }, () => connect({ servers, name: "ollie" })));
  for (const reader of readers) reader.subscribe("rooms.>", { callback: () => {} });
  const flushed = () => Promise.all(readers.map((reader) => reader.flush()));
  await flushed();
  const all = await measure(`an event, if each of ${HUBS} hubs reads all`, flushed);
  await Promise.all(readers.map((reader) => reader.close()));

  const hubs = Array.from({ length: HUBS }, (_, i) => {
    return new SimulatedHub(i, `nats://${servers.join(",")}/rooms`, publisher.published);
  });
  stack.defer(async () => void await Promise.all(hubs.map((hub) => hub.close())));
  const cpuBefore = cpuOf(cluster);
  const startMs = await timed(() => Promise.all(hubs.map((hub) => hub.start())));
  const subscriptions = HUBS * TOPICS / STEP;
  const subscribing = [
    `${thousands(subscriptions)} subscriptions at once`,
    `${(startMs / 1000).toFixed(1)} s, ${((cpuOf(cluster) - cpuBefore) * 1000 / subscriptions).toFixed(0)} µs CPU each`,
  ];
  const some = await measure(`an event, if ${FANOUT} hubs want it`, () => haveAll(hubs, publisher.published));

  await killed.kill();
  const { published } = publisher;
  do await publisher.publishRound(); while (!await haveAll(hubs, publisher.published));
  const moved = hubs.filter(({ gaps }) => gaps > 0);
  const stayed = hubs.filter(({ gaps }) => gaps === 0);
  return [
    "| what | cost, or events |",
    "| --- | --- |",
    ...[
      all,
      some,
      subscribing,
      [
        `${thousands(published)} events before a server is killed`,
        `${thousands(publisher.published - published)} after it`,
      ],
      [`the ${stayed.length} hubs of the other servers`, summaryOf(stayed)],
      [`the ${moved.length} hubs that have to connect to another server`, summaryOf(moved)],
    ].map((row) => `| ${row.join(" | ")} |`),
  ];
}

/** Publishes numbered events, some at a time. */
class RoundPublisher {
  readonly #bus: NatsBus;
  /** Number of events so far. */
  published = 0;

  constructor(bus: NatsBus) {
    this.#bus = bus;
  }

  /** Publishes an event of each topic. */
  async publishRound(): Promise<void> {
    const waiting = new Set<Promise<unknown>>();
    for (let i = 0; i < ROUND; i++) {
      const number = this.published++;
      const done: Promise<unknown> = this.#bus.publish(`room.${number % TOPICS}`, `${number}`)
        .then(() => waiting.delete(done));
      waiting.add(done);
      if (waiting.size >= UNANSWERED) await Promise.race(waiting);
    }
    await Promise.all(waiting);
  }
}

/** Waits until all hubs have the events before a number, but only for a while. Returns whether they have. */
async function haveAll(hubs: readonly SimulatedHub[], end: number): Promise<boolean> {
  for (const since = performance.now(); performance.now() - since < PATIENCE_MS;) {
    if (hubs.every((hub) => hub.hasAllBefore(end))) return true;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  return false;
}

function summaryOf(hubs: readonly SimulatedHub[]): string {
  const sum = (valueOf: (hub: SimulatedHub) => number) => thousands(hubs.map(valueOf).reduce(add, 0));
  const silent = hubs.filter(({ unreported }) => unreported > 0).length;
  return `${sum(({ received }) => received)} received, ${sum(({ lost }) => lost)} lost, ` +
    `${sum(({ repeated }) => repeated)} received twice; ${silent} hubs lost events without a gap error`;
}

function cpuOf(servers: readonly NatsServer[]): number {
  return servers.map(({ cpu }) => cpu).reduce(add);
}

function add(one: number, other: number): number {
  return one + other;
}
