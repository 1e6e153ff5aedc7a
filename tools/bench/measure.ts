/** Functions for all benchmarks: they run processes in turn and summarise the results. */

/** The source of the executable. */
export const CLI = new URL("../../cli.ts", import.meta.url).pathname;

/** The command with which the tasks of deno.json run a program. */
export const RUN = [Deno.execPath(), "run", "--quiet", "--no-prompt", "--allow-read", "--allow-write"];

/** A line of the table of docs/benchmarks.md. */
export interface Row {
  readonly what: string;
  readonly target: string;
  readonly measured: string;
}

/** Returns the median. */
export function median(numbers: readonly number[]): number {
  return quantile(numbers, 0.5);
}

/** Returns the number below which a share of the others lies. */
export function quantile(numbers: readonly number[], share: number): number {
  const sorted = [...numbers].sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))];
}

/** Formats a whole number with separators. */
export function thousands(number: number): string {
  return Math.round(number).toLocaleString("en");
}

/** Runs a function and returns its time in milliseconds. */
export async function timed(work: () => unknown): Promise<number> {
  const began = performance.now();
  await work();
  return performance.now() - began;
}

/** Runs a command without input until it exits. */
export async function execute([program, ...args]: readonly string[]): Promise<void> {
  const { success } = await new Deno.Command(program, { args, stdin: "null", stdout: "null", stderr: "inherit" })
    .output();
  if (!success) throw new Error(`${program} ${args.join(" ")} failed`);
}

/**
 * Runs commands in turn, so that the load of the machine affects all. Returns the medians of their times in
 * milliseconds. Their order changes, so that no command always runs after the same other one.
 */
export async function inTurn(times: number, commands: readonly (readonly string[])[]): Promise<number[]> {
  const runs = commands.map((command) => ({ command, took: new Array<number>() }));
  // The first run of each fills the caches.
  for (const { command } of runs) await execute(command);
  for (let i = 0; i < times; i++) {
    for (const { command, took } of shuffled(runs)) took.push(await timed(() => execute(command)));
  }
  return runs.map(({ took }) => median(took));
}

function shuffled<T>(items: readonly T[]): T[] {
  return items.map((item) => ({ item, place: Math.random() })).sort((a, b) => a.place - b.place).map(({ item }) =>
    item
  );
}

/** Creates a temporary directory, in another one if that is given. It is removed at the end of the block. */
export function temporaryDirectory(dir?: string): Disposable & { readonly path: string } {
  const path = Deno.makeTempDirSync({ prefix: "ollie-bench-", dir });
  return { path, [Symbol.dispose]: () => Deno.removeSync(path, { recursive: true }) };
}

/** Starts `ollie sub` and waits until it has subscribed. */
export async function startSub(...args: string[]): Promise<Deno.ChildProcess> {
  const child = new Deno.Command(RUN[0], {
    args: [...RUN.slice(1), CLI, "sub", "-v", ...args],
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  let said = "";
  const reader = child.stderr.getReader();
  while (!said.includes("subscribed")) said += new TextDecoder().decode((await reader.read()).value);
  reader.releaseLock();
  child.stderr.pipeTo(new WritableStream()).catch(() => {});
  return child;
}
