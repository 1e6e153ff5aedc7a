/** Functions for all benchmarks: they run contenders in turn and summarise the results. */
import { fileURLToPath } from "node:url";

/** The command with which the tasks of deno.json run a program. */
export const DENO_RUN = [Deno.execPath(), "run", "--quiet", "--no-prompt", "--allow-read", "--allow-write"];

/** The command of a program that only starts Deno. */
export const EMPTY_PROGRAM = [...DENO_RUN, "--no-config", fileURLToPath(new URL("empty.ts", import.meta.url))];

/** Returns where benchmarks write. `/var/tmp` is on a disk, also where `/tmp` is in memory: see file-hierarchy(7). */
export function getScratchRoot(): string {
  return Deno.env.get("TMPDIR") ?? "/var/tmp";
}

/** The unit of a figure. */
export type Unit =
  | "/s"
  | "ms"
  | "µs"
  | "MB"
  | "KB"
  | "bytes"
  | "% of a core"
  | "% of frames"
  | "frames"
  | "events"
  | "cells"
  | "wake-ups/s";

/** A line of a table of docs/benchmarks-all.md. */
export interface Row {
  readonly label: string;
  readonly unit: Unit;
  /** Ollie's figure. */
  readonly value: number;
  /** The name and the figure of a peer in the same run. */
  readonly baseline?: readonly [peer: string, value: number];
}

/** Returns the median. */
export function median(numbers: readonly number[]): number {
  return quantile(numbers, 0.5);
}

/** Returns the quantile at a fraction from 0 to 1, without interpolation. */
export function quantile(numbers: readonly number[], fraction: number): number {
  const sorted = [...numbers].sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * fraction))];
}

/** Formats a whole number with separators. */
export function formatThousands(number: number): string {
  return Math.round(number).toLocaleString("en");
}

/** Runs a function and returns its time in milliseconds. */
export async function measureMs(work: () => unknown): Promise<number> {
  const startedAt = performance.now();
  await work();
  return performance.now() - startedAt;
}

/** Runs a function that handles `count` items, and returns the items a second. */
export async function measurePerSecond(count: number, work: () => unknown): Promise<number> {
  return count / await measureMs(work) * 1000;
}

/**
 * Runs a command without input until it exits, and returns its output.
 *
 * @throws {Error} If it fails.
 */
export async function execute([program, ...args]: readonly string[], options?: Deno.CommandOptions): Promise<string> {
  const command = new Deno.Command(program, { args, stdin: "null", stderr: "inherit", ...options });
  const { code, stdout } = await command.output();
  if (code !== 0) throw new Error(`cannot run ${program} ${args.join(" ")}: it exited with ${code}`);
  return new TextDecoder().decode(stdout);
}

/**
 * Runs contenders in turn, so that the load of the machine affects all.
 *
 * @param rounds how often each one runs
 * @returns the results of each one
 */
export async function collectInterleaved<Result>(
  rounds: number,
  ...contenders: readonly ((round: number) => Promise<Result>)[]
): Promise<Result[][]> {
  const results = contenders.map(() => new Array<Result>());
  for (let round = 0; round < rounds; round++) {
    for (const [i, contender] of contenders.entries()) results[i].push(await contender(round));
  }
  return results;
}

/** Runs contenders as {@linkcode collectInterleaved} does, and returns the median of each one's figures. */
export async function runInterleaved(
  rounds: number,
  ...contenders: readonly ((round: number) => Promise<number>)[]
): Promise<number[]> {
  return (await collectInterleaved(rounds, ...contenders)).map(median);
}

/** Times a short command in turn with a program that only starts Deno. */
export async function compareWithEmptyProgram(label: string, command: readonly string[]): Promise<Row> {
  const time = (args: readonly string[]) => () => measureMs(() => execute(args));
  const [value, empty] = await runInterleaved(51, time(command), time(EMPTY_PROGRAM));
  return { label, unit: "ms", value, baseline: ["empty Deno program", empty] };
}

/** Creates a temporary directory. It is removed at the end of the block. */
export function createTemporaryDirectory(): Disposable & { readonly path: string } {
  const path = Deno.makeTempDirSync({ prefix: "ollie-bench-", dir: getScratchRoot() });
  return { path, [Symbol.dispose]: () => Deno.removeSync(path, { recursive: true }) };
}
