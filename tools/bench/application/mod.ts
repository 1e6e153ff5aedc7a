/** A hub as an application uses it, against Redis and JetStream with the same workload. */
import { execute, median, quantile, type Row, runInterleaved, type Unit } from "../measure.ts";
import { NATS_SERVER, requirePrograms } from "../peers.ts";
import { type HubOptions, startHubBroker, startJetStreamBroker, startRedisBroker } from "./brokers.ts";
import { type Broker, createMessage, type Figures, Workload } from "./workload.ts";

const ROUNDS = 5;

/** The loads of a round, in their order. The last one shows the work that a server has put off during a burst. */
const LOADS = {
  at1000: (workload: Workload) => workload.runAtRate(1000, 4),
  at2500: (workload: Workload) => workload.runAtRate(2500, 2),
  full: (workload: Workload) => workload.runAtFullLoad(3),
  afterBurst: (workload: Workload) => workload.runAtRate(1000, 2),
};

/** A figure of one load. */
type Measure = readonly [label: string, Unit, keyof typeof LOADS, (figures: Figures) => number];

const RATE: Measure = ["events at full load", "/s", "full", ({ rate }) => rate];
const CPU: Measure = ["CPU for an event at full load", "µs", "full", ({ cpuUsPerEvent }) => cpuUsPerEvent];
const TAIL_LATENCY: Measure = ["latency at 1,000 a second, 99th percentile", "ms", "at1000", findTailLatency];

const MEASURES: readonly Measure[] = [
  RATE,
  CPU,
  ["CPU at 1,000 a second", "% of a core", "at1000", ({ cpuPercent }) => cpuPercent],
  ["written for an event at full load", "bytes", "full", ({ bytesPerEvent }) => bytesPerEvent],
  ["written for an event at 1,000 a second", "bytes", "at1000", ({ bytesPerEvent }) => bytesPerEvent],
  ["latency at 1,000 a second, median", "ms", "at1000", ({ latenciesMs }) => median(latenciesMs)],
  TAIL_LATENCY,
  ["the same just after full load", "ms", "afterBurst", findTailLatency],
  ["latency at 2,500 a second, median", "ms", "at2500", ({ latenciesMs }) => median(latenciesMs)],
  ["latency at full load, 99th percentile", "ms", "full", findTailLatency],
  ["peak memory", "MB", "full", ({ peakMemoryMb }) => peakMemoryMb],
];

/** Rules that keep about as many events as `keep` does. The age is so short that events expire during each load. */
const RETENTION_RULES = ["keep-per-topic=50", "older-than=2s", "max-bytes=15M"];

/** Returns the median of a measure over the rounds that have run. */
type Results = (measure: Measure) => number;

const PAYLOAD_SIZES = [["100 bytes", 100], ["2 KB", 2000], ["100 KB", 100_000]] as const;
const SINGLE_PUBLISHER_MS = 1000;

/** Runs the benchmarks of an application. */
export async function benchApplication(scratch: string): Promise<Row[]> {
  requirePrograms(NATS_SERVER);
  return [...await compareWorkloads(scratch), ...await compareSinglePublishers(scratch)];
}

function findTailLatency({ latenciesMs }: Figures): number {
  return quantile(latenciesMs, 0.99);
}

async function compareWorkloads(scratch: string): Promise<Row[]> {
  await using stack = new AsyncDisposableStack();
  const turns: (() => Promise<void>)[] = [];
  const addContender = async (start: (directory: string) => Promise<Broker>, measures = MEASURES): Promise<Results> => {
    const workload = await Workload.connect(stack.use(await start(Deno.makeTempDirSync({ dir: scratch }))));
    await workload.fill();
    const loads = Object.entries(LOADS).filter(([name]) => measures.some(([, , load]) => load === name));
    const runs: { name: string; figures: Figures }[] = [];
    turns.push(async () => {
      // The writes of the last broker would slow the syncs of this one.
      await execute(["sync", "-f", scratch]);
      for (const [name, run] of loads) runs.push({ name, figures: await run(workload) });
    });
    return ([, , load, select]) =>
      median(runs.filter(({ name }) => name === load).map(({ figures }) => select(figures)));
  };
  const hub = await addContender(startHubBroker);
  const peers = { Redis: await addContender(startRedisBroker), JetStream: await addContender(startJetStreamBroker) };
  const variants: [suffix: string, Measure[], HubOptions][] = [
    [", on a directory", [RATE, CPU], { store: "directory" }],
    [", from `HubBus`es", [RATE], { client: "HubBus" }],
  ];
  for (const retention of RETENTION_RULES) {
    variants.push([`, with \`${retention}\``, [RATE, TAIL_LATENCY], { retention }]);
  }
  const comparisons = [{ suffix: "", measures: MEASURES, ours: hub }];
  for (const [suffix, measures, options] of variants) {
    comparisons.push({ suffix, measures, ours: await addContender((path) => startHubBroker(path, options), measures) });
  }
  for (let round = 0; round < ROUNDS; round++) {
    for (const takeTurn of turns) await takeTurn();
  }
  const compare = (peer: keyof typeof peers, { suffix, measures, ours }: typeof comparisons[number]) =>
    measures.map((measure): Row => {
      const [label, unit] = measure;
      return { label: label + suffix, unit, value: ours(measure), baseline: [peer, peers[peer](measure)] };
    });
  return [
    ...comparisons.flatMap((comparison) => compare("Redis", comparison)),
    ...compare("JetStream", comparisons[0]),
  ];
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
