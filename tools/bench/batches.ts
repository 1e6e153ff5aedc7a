/**
 * Jobs in batches of 500, with few, many and large rows: the CPU time of `ollie work --batch` beside single commands, and
 * the rate of a function in Node beside BullMQ. Each queue is filled first and syncs, and its jobs do nothing.
 */
import { tryOrUndefined } from "../../lib/platform/runtime/errors.ts";
import { installLibrary } from "../../tests/integration/packages/npm_project.ts";
import { node } from "../../tests/integration/runtimes.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { execute, formatThousands, type Row, runInterleaved } from "./measure.ts";
import { installNpmPackages, PEERS_DIRECTORY } from "./peers.ts";
import { readChildrenCpuMs, readPeakMemoryMb } from "./process.ts";
import { fillBus } from "./publisher.ts";
import { startRedis } from "./redis.ts";
import { Server } from "./server.ts";

/** The number and the size of the rows of an import. */
interface Shape {
  readonly count: number;
  readonly bytes: number;
}

const SHAPES: readonly Shape[] = [
  { count: 2000, bytes: 50 },
  { count: 200_000, bytes: 50 },
  { count: 2000, bytes: 50_000 },
];

const BATCH_SIZE = 500;

/** Number of rows that get a command each, as in one shape of each size. The cost of a row does not depend on it. */
const SINGLE_ROWS = 2000;

const BULLMQ_CONCURRENCIES = [64, 256, 1024];
const SAMPLE_INTERVAL_MS = 50;

/** Runs all benchmarks of batches. */
export async function benchBatches(scratch: string): Promise<Row[]> {
  const rows: Row[] = [];
  for (const [bytes, shapes] of Map.groupBy(SHAPES, ({ bytes }) => bytes)) {
    rows.push(...await compareWithCommands(`${scratch}/${bytes}`, shapes));
  }
  return [...rows, ...await compareWithBullMq(scratch)];
}

function describeShape({ count, bytes }: Shape): string {
  return `${formatThousands(count)} rows of ${formatThousands(bytes)} bytes`;
}

/** Measures shapes whose rows have one size. */
async function compareWithCommands(path: string, shapes: readonly Shape[]): Promise<Row[]> {
  const payload = "x".repeat(shapes[0].bytes);
  const toBus = (count: number) => `sqlite:${path}-${count}.db`;
  for (const { count } of shapes) await fillBus(toBus(count), count, payload);
  const rows: Row[] = [];
  for (const usesHub of [false, true]) {
    const baseline = ["a command each", 1000 * (await drain(toBus(SINGLE_ROWS), usesHub)).cpuMs / SINGLE_ROWS] as const;
    for (const shape of shapes) {
      const { cpuMs, memoryMb } = await drain(toBus(shape.count), usesHub, "--batch", `${BATCH_SIZE}`);
      const label = `${describeShape(shape)}, ${usesHub ? "through a hub" : "on SQLite"}`;
      rows.push({ label: `${label}: CPU for a row`, unit: "µs", value: 1000 * cpuMs / shape.count, baseline });
      if (!usesHub) rows.push({ label: `${label}: peak memory`, unit: "MB", value: memoryMb });
    }
  }
  return rows;
}

/** Drains a new group. Returns the CPU time of the worker, its commands and its hub, and the worker's peak memory. */
async function drain(
  bus: string,
  usesHub: boolean,
  ...options: string[]
): Promise<{ cpuMs: number; memoryMb: number }> {
  await using hub = usesHub
    ? await Server.start([...OLLIE, "hub", "-l", "0", bus], "stderr", {}, "any core")
    : undefined;
  const address = hub === undefined ? bus : `ws://127.0.0.1:${hub.port}`;
  const [program, ...args] = [
    ...OLLIE,
    "work",
    "-g",
    crypto.randomUUID(),
    ...options,
    "--drain",
    address,
    "--",
    "true",
  ];
  const readTotalCpuMs = () => readChildrenCpuMs() + (hub?.cpu ?? 0);
  const before = readTotalCpuMs();
  const worker = new Deno.Command(program, { args, stdin: "null", stderr: "null" }).spawn();
  let memoryMb = 0;
  // A process that has exited reports no memory.
  const sample = () => memoryMb = tryOrUndefined(() => readPeakMemoryMb(worker.pid)) || memoryMb;
  const sampler = setInterval(sample, SAMPLE_INTERVAL_MS);
  const { code } = await worker.status;
  clearInterval(sampler);
  if (code !== 0) throw new Error(`cannot drain ${address}: the worker exited with ${code}`);
  return { cpuMs: readTotalCpuMs() - before, memoryMb };
}

async function compareWithBullMq(scratch: string): Promise<Row[]> {
  const packages = await installNpmPackages();
  await using redis = await startRedis(scratch);
  await installLibrary(scratch);
  Deno.copyFileSync(new URL("embedded_jobs.mjs", import.meta.url), `${scratch}/embedded_jobs.mjs`);
  const run = async (...args: (string | number)[]) =>
    Number(await execute([node, "--no-warnings", ...args.map(String)]));
  const rows: Row[] = [];
  for (const shape of SHAPES) {
    const { count, bytes } = shape;
    const [value, ...peerRates] = await runInterleaved(
      count > SINGLE_ROWS ? 1 : 3,
      () =>
        run(`${scratch}/embedded_jobs.mjs`, `sqlite:${scratch}/${crypto.randomUUID()}.db`, count, 1, bytes, BATCH_SIZE),
      ...BULLMQ_CONCURRENCIES.map((concurrency) => () =>
        run(`${PEERS_DIRECTORY}/bullmq.mjs`, packages, redis.port, count, concurrency, bytes)
      ),
    );
    const baseline = ["BullMQ at its best", Math.max(...peerRates)] as const;
    rows.push({ label: `${describeShape(shape)}, inside Node`, unit: "/s", value, baseline });
  }
  return rows;
}
