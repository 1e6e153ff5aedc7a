/** A hub on SQLite as an application uses it, against Redis and JetStream with the same workload. */
import { execute, median, quantile, type Row, runInterleaved, type Unit } from "../measure.ts";
import { NATS_SERVER, requirePrograms } from "../peers.ts";
import { readPeakMemoryMb } from "../process.ts";
import { startHubBroker, startJetStreamBroker, startRedisBroker } from "./brokers.ts";
import { type Broker, createMessage, type Figures, Workload } from "./workload.ts";

const ROUNDS = 3;

/** The results of a broker in one round, at each load. */
interface Round {
  readonly full: Figures;
  readonly at1000: Figures;
  readonly at5000: Figures;
  readonly peakMemoryMb: number;
}

const MEASURES: readonly [label: string, Unit, (round: Round) => number][] = [
  ["events at full load", "/s", ({ full }) => full.rate],
  ["CPU for an event at full load", "µs", ({ full }) => full.cpuUsPerEvent],
  ["CPU at 1,000 a second", "% of a core", ({ at1000 }) => at1000.cpuPercent],
  ["written for an event at full load", "bytes", ({ full }) => full.bytesPerEvent],
  ["written for an event at 1,000 a second", "bytes", ({ at1000 }) => at1000.bytesPerEvent],
  ["latency at 1,000 a second, 99th percentile", "ms", ({ at1000 }) => quantile(at1000.latenciesMs, 0.99)],
  ["latency at 5,000 a second, median", "ms", ({ at5000 }) => median(at5000.latenciesMs)],
  ["peak memory", "MB", ({ peakMemoryMb }) => peakMemoryMb],
];

const PAYLOAD_SIZES = [["100 bytes", 100], ["2 KB", 2000], ["100 KB", 100_000]] as const;
const SINGLE_PUBLISHER_MS = 1000;

/** Runs the benchmarks of an application. */
export async function benchApplication(scratch: string): Promise<Row[]> {
  requirePrograms(NATS_SERVER);
  return [...await compareWorkloads(scratch), ...await compareSinglePublishers(scratch)];
}

async function compareWorkloads(scratch: string): Promise<Row[]> {
  await using stack = new AsyncDisposableStack();
  const contenders = [];
  const starters = { Ollie: startHubBroker, Redis: startRedisBroker, JetStream: startJetStreamBroker };
  for (const [name, start] of Object.entries(starters)) {
    const broker = stack.use(await start(Deno.makeTempDirSync({ dir: scratch })));
    const workload = await Workload.connect(broker);
    await workload.fill();
    contenders.push({ name, pid: broker.pid, workload, rounds: new Array<Round>() });
  }
  for (let round = 0; round < ROUNDS; round++) {
    for (const { pid, workload, rounds } of contenders) {
      // The writes of the last broker would slow the syncs of this one.
      await execute(["sync", "-f", scratch]);
      rounds.push({
        at1000: await workload.runAtRate(1000, 4),
        at5000: await workload.runAtRate(5000, 2),
        full: await workload.runAtFullLoad(5),
        peakMemoryMb: readPeakMemoryMb(pid),
      });
    }
  }
  const [ours, ...peers] = contenders;
  return peers.flatMap(({ name, rounds }) =>
    MEASURES.map(([label, unit, select]): Row => {
      return { label, unit, value: median(ours.rounds.map(select)), baseline: [name, median(rounds.map(select))] };
    })
  );
}

async function compareSinglePublishers(scratch: string): Promise<Row[]> {
  await using hub = await startHubBroker(Deno.makeTempDirSync({ dir: scratch }));
  await using redis = await startRedisBroker(Deno.makeTempDirSync({ dir: scratch }));
  const rows: Row[] = [];
  for (const [size, bytes] of PAYLOAD_SIZES) {
    const message = createMessage(0, bytes);
    const rate = (broker: Broker) => async () => {
      const publish = await broker.connectPublisher();
      const startedAt = performance.now();
      let events = 0;
      for (; performance.now() - startedAt < SINGLE_PUBLISHER_MS; events++) await publish(0, 0, message);
      return events / (performance.now() - startedAt) * 1000;
    };
    const [value, theirs] = await runInterleaved(ROUNDS, rate(hub), rate(redis));
    rows.push({ label: `a single publisher, ${size}`, unit: "/s", value, baseline: ["Redis", theirs] });
  }
  return rows;
}
