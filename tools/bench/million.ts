/** A directory of a million events: queries and live events, against the same in a directory of a thousand. */
import { SETTLED_MS } from "../../lib/backends/directory/layout.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { sleep } from "./interrupt.ts";
import { execute, inTurn, quantile, type Row, RUN, thousands, timed } from "./measure.ts";
import { OldEvents } from "./old_events.ts";
import { need } from "./peers.ts";
import { coreShareDuring, peakMemoryOf } from "./process.ts";
import { type Bursts, fill, publishBursts } from "./publisher.ts";
import { Server } from "./server.ts";
import { nextLine, startSubscriber } from "./subscriber.ts";

const [MANY, FEW, TOPICS] = [1_000_000, 1000, 1000];
const SMALL = `${thousands(FEW)} events`;

const BURSTS: Bursts = { count: 50, size: 300, intervalMs: 200 };

/** Time for which a subscriber is observed without events, in milliseconds. */
const IDLE_MS = 10_000;

/** The queries by name, and their command lines without the bus. */
const QUESTIONS = {
  "`events --last 10`": ["events", "--last", "10"],
  "`topics`": ["topics"],
  "`sub -e` of the last topic": ["sub", "-e", `old.${TOPICS - 1}`],
} as const;

/** Runs all benchmarks that need the large directory, which takes long to fill. */
export async function million(scratch: string): Promise<Row[]> {
  need("time");
  const [large, small] = [`${scratch}/large`, `${scratch}/small`];
  await new OldEvents(large, TOPICS).growTo(MANY);
  await new OldEvents(small, TOPICS).growTo(FEW);
  return [...await listings(large, scratch), ...await questions(large, small), ...await bursts(large, small)];
}

/** Measures the cases in which a query has to list the directory. */
async function listings(bus: string, scratch: string): Promise<Row[]> {
  const [listing, memory] = [`${scratch}/listing.js`, `${scratch}/memory`];
  Deno.writeTextFileSync(listing, "for await (const _ of Deno.readDir(Deno.args[0]));");
  const ask = [...OLLIE, "events", "--last", "10", bus];
  // GNU time reports the peak memory of a process that has exited.
  const building = await timed(() => execute(["time", "--format=%M", `--output=${memory}`, ...ask]));
  const [updating, bare] = await inTurn(
    3,
    () => fill(bus, 1).then(() => timed(() => execute(ask))),
    () => timed(() => execute([...RUN, listing, `${bus}/events`])),
  );
  const against = ["`Deno.readDir`", bare] as const;
  return [
    { what: "the first question, which builds the index", unit: "ms", value: building, against },
    { what: "its peak memory", unit: "MB", value: Number(Deno.readTextFileSync(memory)) / 1024 },
    { what: "a question after an unobserved event", unit: "ms", value: updating, against },
  ];
}

/** Measures the queries that an index answers, each as a whole process. */
async function questions(large: string, small: string): Promise<Row[]> {
  // An index is not trusted while the last change of its directory is recent.
  await sleep(SETTLED_MS);
  const rows: Row[] = [];
  for (const [what, args] of Object.entries(QUESTIONS)) {
    const asking = (bus: string) => () => timed(() => execute([...OLLIE, ...args, bus]));
    const [value, few] = await inTurn(9, asking(large), asking(small));
    rows.push({ what, unit: "ms", value, against: [SMALL, few] });
  }
  return rows;
}

/** Measures how late bursts reach `ollie sub`, from the directory and through 9P. */
async function bursts(large: string, small: string): Promise<Row[]> {
  const [many, few] = [await follow(large, large, IDLE_MS), await follow(small, small)];
  const [manyBy9p, fewBy9p] = [await followBy9p(large), await followBy9p(small)];
  return [
    { what: "`sub -m`: delay in bursts, 99th percentile", unit: "ms", value: many.late, against: [SMALL, few.late] },
    { what: "the same through `serve9p`", unit: "ms", value: manyBy9p.late, against: [SMALL, fewBy9p.late] },
    { what: "`sub -m`: CPU in bursts", unit: "% of a core", value: many.busy, against: [SMALL, few.busy] },
    { what: "`sub -m`: CPU without events", unit: "% of a core", value: many.idle },
    { what: "`sub -m`: peak memory", unit: "MB", value: many.memory, against: [SMALL, few.memory] },
  ];
}

/** The measurements of one subscriber. */
interface Followed {
  /** The 99th percentile of the time from the date of an event to its line, in milliseconds. */
  readonly late: number;
  /** Percent of a core without events, and in bursts. */
  readonly idle: number;
  readonly busy: number;
  /** Peak memory in MB. */
  readonly memory: number;
}

async function followBy9p(bus: string): Promise<Followed> {
  const address = `unix:${bus}.sock`;
  await using _ = await Server.start([...OLLIE, "serve9p", "--listen", address, bus], "stderr", {}, "any core");
  return await follow(address, bus);
}

async function follow(address: string, bus: string, idleMs = 0): Promise<Followed> {
  await using subscriber = await startSubscriber(bus, address);
  await sleep(SETTLED_MS);
  const idle = await coreShareDuring(subscriber.pid, () => sleep(idleMs));
  const delays: number[] = [];
  const receive = async () => {
    while (delays.length < BURSTS.count * BURSTS.size) {
      const { time } = JSON.parse(await nextLine(subscriber));
      delays.push(Date.now() - Date.parse(time));
    }
  };
  const busy = await coreShareDuring(subscriber.pid, () => Promise.all([publishBursts(bus, BURSTS), receive()]));
  return { late: quantile(delays, 0.99), idle, busy, memory: peakMemoryOf(subscriber.pid) };
}
