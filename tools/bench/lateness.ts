/**
 * How late events reach a subscriber of a directory that holds many old ones: `deno task bench:lateness`.
 *
 * Bursts of 300 events every 200 ms are published by `ollie pub --lines` and by a program that only creates and renames
 * files. `ollie sub -m -n -f json` receives them from the directory, or from `ollie serve9p`. The lateness of an event
 * is the time from the date in its name to its line in the reader. The variable OLLIE selects another `ollie` than the
 * source, see `ollie.ts`.
 *
 * ```
 * --old N,N,...    how many old events there are, ascending (default: 0,200000,1000000)
 * --by WORD,...    how the subscriber reads: files or 9P (default: files,9P)
 * --from WORD,...  the publisher: pub or foreign (default: pub,foreign)
 * --seconds N      how long each kind publishes (default: 20)
 * --idle N         for how long the idle subscriber is measured, in seconds (default: 20)
 * ```
 */
import { parseArgs } from "node:util";
import { runInterruptibly } from "./interrupt.ts";
import { type Durations, type Interface, type Load, measure, type Measured } from "./lateness/measurement.ts";
import { OldEvents } from "./lateness/old_events.ts";
import type { Publishing } from "./lateness/publisher.ts";
import { quantile, type Row, temporaryDirectory, thousands } from "./measure.ts";
import { OLLIE } from "./ollie.ts";

const PUBLISHERS: readonly Publishing[] = ["ollie pub", "foreign"];

/**
 * Returns rows for the table of docs/benchmarks.md. They are fewer and measured for a shorter time than those of `deno
 * task bench:lateness`.
 */
export async function lateness(): Promise<Row[]> {
  using directory = temporaryDirectory();
  const old = new OldEvents(`${directory.path}/bus`);
  const rows: Row[] = [];
  const add = async (count: number, through: Interface) => {
    await old.growTo(count);
    const measured = await measure(old.path, through, PUBLISHERS, { idle: 15, load: 10 });
    rows.push(rowOf(count, through, measured));
  };
  for (const count of [0, 200_000, 1_000_000]) await add(count, "files");
  await add(1_000_000, "9P");
  return rows;
}

function rowOf(count: number, through: Interface, { idle, memory, loads }: Measured): Row {
  const late = loads.flatMap(({ lateness }) => lateness);
  const missing = loads.reduce((sum, load) => sum + load.missing, 0);
  const share = loads[0].share.map((_, i) => Math.max(...loads.map((load) => load.share[i])));
  const address = through === "files" ? "a directory" : "`serve9p` on a directory";
  const never = missing === 0 ? "" : `${thousands(missing)} not within a minute, `;
  return {
    what:
      `\`ollie sub -m -n\` on ${address} with ${thousands(count)} old events, 300 new ones every 200 ms: how late ` +
      "(99th percentile, worst), CPU idle and under this load, peak memory",
    target: "under 100 ms, under 1 s; under 10 % of a core idle",
    measured: `${never}${duration(quantile(late, 0.99))}, ${duration(worst(late))}; ${percents(idle)}, ` +
      `${percents(share)}; ${megabytes(memory)}`,
  };
}

/** Prints the whole table, each row as soon as it is measured. */
async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      old: { type: "string", default: "0,200000,1000000" },
      by: { type: "string", default: "files,9P" },
      from: { type: "string", default: "pub,foreign" },
      seconds: { type: "string", default: "20" },
      idle: { type: "string", default: "20" },
    },
  });
  const durations: Durations = { idle: Number(values.idle), load: Number(values.seconds) };
  const ways = (["files", "9P"] as const).filter((way) => values.by.toUpperCase().includes(way.toUpperCase()));
  const publishers = PUBLISHERS.filter((publishing) => values.from.includes(publishing.replace("ollie ", "")));
  using directory = temporaryDirectory();
  const old = new OldEvents(`${directory.path}/bus`);
  console.log(`${OLLIE.join(" ")}\n`);
  console.log("| old events | by | from | p50 | p99 | worst | not within a minute | idle | under load | peak memory |");
  console.log("| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |");
  for (const count of values.old.split(",").map(Number)) {
    await old.growTo(count);
    for (const way of ways) {
      const measured = await measure(old.path, way, publishers, durations);
      for (const load of measured.loads) console.log(`| ${cells(count, way, load, measured).join(" | ")} |`);
    }
  }
  return 0;
}

function cells(count: number, way: Interface, load: Load, { idle, memory }: Measured): string[] {
  const { publishing, lateness, missing, share } = load;
  const late = [quantile(lateness, 0.5), quantile(lateness, 0.99), worst(lateness)].map(duration);
  const costs = [percents(idle), percents(share), megabytes(memory)];
  return [thousands(count), way, publishing, ...late, thousands(missing), ...costs];
}

function worst(numbers: readonly number[]): number {
  return numbers.reduce((a, b) => Math.max(a, b), 0);
}

function duration(milliseconds = NaN): string {
  if (milliseconds === Infinity) return "over 60 s";
  if (milliseconds >= 1000) return `${(milliseconds / 1000).toFixed(1)} s`;
  return `${milliseconds.toFixed(milliseconds < 10 ? 1 : 0)} ms`;
}

/** Formats the shares of a core that `ollie sub` and its server use. */
function percents(shares: readonly number[]): string {
  return `${shares.map((share) => (share * 100).toFixed(1)).join(" + ")} %`;
}

function megabytes(memory: readonly number[]): string {
  return `${memory.map(Math.round).join(" + ")} MB`;
}

if (import.meta.main) await runInterruptibly(main);
