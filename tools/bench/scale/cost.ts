/** Measures the cost of an operation several times, each time when the machine is otherwise idle, if possible. */
import { median } from "../measure.ts";

/** Number of measurements of each figure. */
const ROUNDS = 5;

/** Time for which the load of the machine is watched, and maximum time to wait for an idle machine, in milliseconds. */
const WATCH_MS = 500;
const PATIENCE_MS = 15_000;

/** Share of all cores that must be idle. */
const IDLE = 0.75;

/** A line of the table. */
export interface Cost {
  readonly what: string;
  readonly unit: string;
  /** One value for each measurement. */
  readonly values: readonly number[];
}

let begun = 0;
let disturbed = 0;

/**
 * Measures several figures, several times. The first time only warms up the compilers and does not count.
 *
 * @param rows the name and unit of each figure
 * @param work measures each of them once, in that order
 * @param rounds number of measurements
 */
export async function repeated(
  rows: readonly (readonly [what: string, unit: string])[],
  work: () => Promise<readonly number[]>,
  rounds = ROUNDS,
): Promise<Cost[]> {
  const all: (readonly number[])[] = [];
  for (let round = 0; round <= rounds; round++) {
    await quiet();
    const measured = await work();
    if (round > 0) all.push(measured);
  }
  return rows.map(([what, unit], at) => ({ what, unit, values: all.map((measured) => measured[at]) }));
}

/** Waits until the machine is idle, but only for a while. */
export async function quiet(): Promise<void> {
  begun++;
  for (const since = performance.now();;) {
    const before = coreTimes();
    await new Promise((resolve) => setTimeout(resolve, WATCH_MS));
    const after = coreTimes();
    if ((after.idle - before.idle) / (after.all - before.all) >= IDLE) return;
    if (performance.now() - since < PATIENCE_MS) continue;
    disturbed++;
    return;
  }
}

/** Returns a sentence with the number of measurements, and of those that began on a busy machine. */
export function disturbance(): string {
  return `${disturbed} of ${begun} measurements began while other programs used the machine`;
}

/** Formats the median of some values with their range. */
export function shown(values: readonly number[]): string {
  const figure = (value: number) => Number(value.toPrecision(value >= 100 ? 3 : 2)).toLocaleString("en");
  return `${figure(median(values))} (${figure(Math.min(...values))} to ${figure(Math.max(...values))})`;
}

function coreTimes(): { idle: number; all: number } {
  const [line] = Deno.readTextFileSync("/proc/stat").split("\n");
  const times = line.split(/\s+/).slice(1, 9).map(Number);
  return { idle: times[3] + times[4], all: times.reduce((sum, time) => sum + time, 0) };
}
