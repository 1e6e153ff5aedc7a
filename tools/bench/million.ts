/** A directory of a million events: queries and live events, against the same in a directory of a thousand. */
import { rmSync } from "node:fs";
import { MTIME_GRANULARITY_MS } from "../../lib/backends/directory/layout.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { sleep } from "./interrupt.ts";
import {
  collectInterleaved,
  DENO_RUN,
  execute,
  formatThousands,
  measureMs,
  median,
  quantile,
  type Row,
  runInterleaved,
} from "./measure.ts";
import { OldEvents } from "./old_events.ts";
import { requirePrograms } from "./peers.ts";
import { measureCpuPercent, readPeakMemoryMb } from "./process.ts";
import { type Bursts, fillBus, publishBursts } from "./publisher.ts";
import { Server } from "./server.ts";
import { readLine, startSubscriber } from "./subscriber.ts";

const [LARGE_COUNT, SMALL_COUNT, TOPICS] = [1_000_000, 1000, 1000];
const BASELINE_LABEL = `${formatThousands(SMALL_COUNT)} events`;

const ROUNDS = 3;

const BURSTS: Bursts = { count: 50, size: 300, intervalMs: 200 };

/** Time for which a subscriber is observed without events, in milliseconds. */
const IDLE_MS = 10_000;

/** The queries by name, and their command lines without the bus. */
const QUERIES = {
  "`events --last 10`": ["events", "--last", "10"],
  "`topics`": ["topics"],
  "`sub -e` of the last topic": ["sub", "-e", `old.${TOPICS - 1}`],
} as const;

/** Runs all benchmarks that need the large directory, which takes long to fill. */
export async function benchMillion(scratch: string): Promise<Row[]> {
  requirePrograms("time");
  const [large, small] = [`${scratch}/large`, `${scratch}/small`];
  await new OldEvents(large, TOPICS).growTo(LARGE_COUNT);
  await new OldEvents(small, TOPICS).growTo(SMALL_COUNT);
  return [
    ...await measureListings(large, scratch),
    ...await measureQueries(large, small),
    ...await measureBursts(large, scratch),
  ];
}

/** Measures the cases in which a query has to list the directory. */
async function measureListings(bus: string, scratch: string): Promise<Row[]> {
  const [listing, memory] = [`${scratch}/listing.js`, `${scratch}/memory`];
  Deno.writeTextFileSync(listing, "for await (const _ of Deno.readDir(Deno.args[0]));");
  const queryCommand = [...OLLIE, "events", "--last", "10", bus];
  const timeBuilding = () => {
    rmSync(`${bus}/index`, { recursive: true, force: true });
    // GNU time reports the peak memory of a process that has exited.
    return measureMs(() => execute(["time", "--format=%M", `--output=${memory}`, ...queryCommand]));
  };
  const [building, updating, baseline] = await runInterleaved(
    ROUNDS,
    timeBuilding,
    () => fillBus(bus, 1).then(() => measureMs(() => execute(queryCommand))),
    () => measureMs(() => execute([...DENO_RUN, listing, `${bus}/events`])),
  );
  const against = ["`Deno.readDir`", baseline] as const;
  return [
    { label: "the first question, which builds the index", unit: "ms", value: building, baseline: against },
    { label: "its peak memory", unit: "MB", value: Number(Deno.readTextFileSync(memory)) / 1024 },
    { label: "a question after an unobserved event", unit: "ms", value: updating, baseline: against },
  ];
}

/** Measures the queries that an index answers, each as a whole process. */
async function measureQueries(large: string, small: string): Promise<Row[]> {
  // An index is not trusted while the last change of its directory is recent.
  await sleep(MTIME_GRANULARITY_MS);
  const rows: Row[] = [];
  for (const [label, args] of Object.entries(QUERIES)) {
    const timeQuery = (bus: string) => () => measureMs(() => execute([...OLLIE, ...args, bus]));
    const [value, few] = await runInterleaved(9, timeQuery(large), timeQuery(small));
    rows.push({ label, unit: "ms", value, baseline: [BASELINE_LABEL, few] });
  }
  return rows;
}

/** Measures how late bursts reach `ollie sub`, from the directory and through 9P. */
async function measureBursts(large: string, scratch: string): Promise<Row[]> {
  // The bursts would make one small directory large.
  const createSmall = async () => {
    const small = new OldEvents(Deno.makeTempDirSync({ dir: scratch }), TOPICS);
    await small.growTo(SMALL_COUNT);
    return small.path;
  };
  const rounds = await collectInterleaved(
    ROUNDS,
    () => measureSubscriber(large, large, IDLE_MS),
    () => createSmall().then((small) => measureSubscriber(small, small)),
    () => measureSubscriberOver9p(large),
    () => createSmall().then(measureSubscriberOver9p),
  );
  const [many, few, manyBy9p, fewBy9p] = rounds.map(computeMedians);
  return [
    {
      label: "`sub -m`: delay in bursts, 99th percentile",
      unit: "ms",
      value: many.p99DelayMs,
      baseline: [BASELINE_LABEL, few.p99DelayMs],
    },
    {
      label: "the same through `serve9p`",
      unit: "ms",
      value: manyBy9p.p99DelayMs,
      baseline: [BASELINE_LABEL, fewBy9p.p99DelayMs],
    },
    {
      label: "`sub -m`: CPU in bursts",
      unit: "% of a core",
      value: many.busyCpu,
      baseline: [BASELINE_LABEL, few.busyCpu],
    },
    { label: "`sub -m`: CPU without events", unit: "% of a core", value: many.idleCpu },
    { label: "`sub -m`: peak memory", unit: "MB", value: many.memory, baseline: [BASELINE_LABEL, few.memory] },
  ];
}

/** The measurements of one subscriber. */
interface SubscriberStats {
  /** The 99th percentile of the time from the date of an event to its line, in milliseconds. */
  readonly p99DelayMs: number;
  /** Percent of a core without events, and in bursts. */
  readonly idleCpu: number;
  readonly busyCpu: number;
  /** Peak memory in MB. */
  readonly memory: number;
}

/** Returns the median of each measurement. */
function computeMedians(rounds: readonly SubscriberStats[]): SubscriberStats {
  const pick = (name: keyof SubscriberStats) => median(rounds.map((round) => round[name]));
  return { p99DelayMs: pick("p99DelayMs"), idleCpu: pick("idleCpu"), busyCpu: pick("busyCpu"), memory: pick("memory") };
}

async function measureSubscriberOver9p(bus: string): Promise<SubscriberStats> {
  const address = `unix:${bus}.sock`;
  await using _ = await Server.start([...OLLIE, "serve9p", "--listen", address, bus], "stderr", {}, "any core");
  return await measureSubscriber(address, bus);
}

async function measureSubscriber(address: string, bus: string, idleMs = 0): Promise<SubscriberStats> {
  await using subscriber = await startSubscriber(bus, address);
  await sleep(MTIME_GRANULARITY_MS);
  const idleCpu = await measureCpuPercent(subscriber.pid, () => sleep(idleMs));
  const delays: number[] = [];
  const receive = async () => {
    while (delays.length < BURSTS.count * BURSTS.size) {
      const { time } = JSON.parse(await readLine(subscriber));
      delays.push(Date.now() - Date.parse(time));
    }
  };
  const busyCpu = await measureCpuPercent(subscriber.pid, () => Promise.all([publishBursts(bus, BURSTS), receive()]));
  return { p99DelayMs: quantile(delays, 0.99), idleCpu, busyCpu, memory: readPeakMemoryMb(subscriber.pid) };
}
