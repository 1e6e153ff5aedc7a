/**
 * A Python function as a worker with two processes: `ollie work --persistent` beside Celery, Dramatiq and huey. Each
 * queue is filled first and syncs. The time runs from the first job to the last.
 */
import { createClient } from "@redis/client";
import { openRawBus } from "../../lib/backends/mod.ts";
import { sleep } from "../../lib/platform/async/timers.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { execute, formatThousands, type Row, runInterleaved } from "./measure.ts";
import { CELERY, DRAMATIQ, HUEY, installPythonPackage, PEERS_DIRECTORY } from "./peers.ts";
import { startRedis } from "./redis.ts";
import { Server } from "./server.ts";

/** The size of the payloads, and the number of jobs. */
interface Shape {
  readonly bytes: number;
  readonly count: number;
}

const SHAPES: readonly Shape[] = [{ bytes: 50, count: 10_000 }, { bytes: 50_000, count: 2000 }];

const ROUNDS = 3;
const SCRIPT = `${PEERS_DIRECTORY}/python_jobs.py`;

/** The package of each peer, and the arguments of Python that start its two workers. */
const PEERS = {
  celery: [CELERY, "-m celery -q -A python_jobs worker -c 2 -l error --without-gossip --without-mingle"],
  dramatiq: [DRAMATIQ, "-m dramatiq python_jobs -p 2 -t 1"],
  huey: [HUEY, "-m huey.bin.huey_consumer python_jobs.huey -w 2 -k process -q"],
} as const;

/** Runs all benchmarks of persistent commands. */
export async function benchPersistent(scratch: string): Promise<Row[]> {
  await using redis = await startRedis(scratch);
  const url = `redis://127.0.0.1:${redis.port}`;
  const client = await createClient({ url }).on("error", () => {}).connect();
  await client.configSet("appendfsync", "always");
  client.destroy();
  const rows: Row[] = [];
  for (const shape of SHAPES) {
    const bus = `sqlite:${scratch}/${shape.bytes}.db`;
    await fillBus(bus, shape);
    await using hub = await Server.start([...OLLIE, "hub", "-l", "0", bus], "stderr", {}, "any core");
    const [single, batched, hubSingle, hubBatched, celery, dramatiq, huey] = await runInterleaved(
      ROUNDS,
      ...[bus, `ws://127.0.0.1:${hub.port}`].flatMap((address) => [
        () => measureOllie(scratch, address, shape),
        () => measureOllie(scratch, address, shape, "--batch", "50"),
      ]),
      () => measurePeer(scratch, "celery", url, shape),
      () => measurePeer(scratch, "dramatiq", url, shape),
      () => measurePeer(scratch, "huey", `${scratch}/${crypto.randomUUID()}.db`, shape),
    );
    const addRow = (what: string, value: number, ...baseline: [string, number]) =>
      rows.push({ label: `${formatThousands(shape.bytes)} bytes, ${what}`, unit: "/s", value, baseline });
    addRow("one at a time", single, "Celery", celery);
    addRow("one at a time", single, "Dramatiq", dramatiq);
    addRow("one at a time", single, "huey", huey);
    addRow("`--batch 50`", batched, "huey", huey);
    addRow("one at a time, through a hub", hubSingle, "on SQLite", single);
    addRow("`--batch 50`, through a hub", hubBatched, "on SQLite", batched);
  }
  return rows;
}

async function fillBus(address: string, { bytes, count }: Shape): Promise<void> {
  await using bus = await openRawBus(address, { sync: false });
  for (let number = 0; number < count; number++) {
    await bus.publish("job", JSON.stringify({ number, text: "x".repeat(bytes) }));
  }
}

function measureOllie(scratch: string, address: string, { count }: Shape, ...options: string[]): Promise<number> {
  const work = ["work", "-g", crypto.randomUUID(), "--persistent", "-j", "2", ...options, address];
  return measureRate([...OLLIE, ...work, "--", "python3", SCRIPT], createEnvironment(scratch, "ollie", "", count));
}

async function measurePeer(scratch: string, queue: keyof typeof PEERS, url: string, shape: Shape): Promise<number> {
  const [requirement, args] = PEERS[queue];
  // These take far longer for a job, so fewer suffice.
  const count = queue === "huey" ? shape.count : Math.min(shape.count, 2000);
  const PYTHONPATH = `${await installPythonPackage(requirement)}:${PEERS_DIRECTORY}`;
  const env = { ...createEnvironment(scratch, queue, url, count), PYTHONPATH };
  await execute(["python3", SCRIPT, `${shape.bytes}`], { env });
  return await measureRate(["python3", ...args.split(" ")], env);
}

function createEnvironment(scratch: string, QUEUE: string, URL: string, count: number): Record<string, string> {
  return { QUEUE, URL, COUNT: `${count}`, MARKS: `${scratch}/${crypto.randomUUID()}`, PYTHONDONTWRITEBYTECODE: "1" };
}

/** Runs a worker until it has begun its first and its last job, and returns the jobs a second. */
async function measureRate([program, ...args]: readonly string[], env: Record<string, string>): Promise<number> {
  Deno.writeTextFileSync(env.MARKS, "");
  const worker = new Deno.Command(program, { args, env, stdin: "null", stdout: "null", stderr: "piped" }).spawn();
  let errors: string | undefined;
  const ended = worker.output().then(({ stderr }) => errors = new TextDecoder().decode(stderr));
  const readMarks = () => Deno.readTextFileSync(env.MARKS).split("\n").slice(0, -1).map(Number);
  while (readMarks().length < 2) {
    if (errors !== undefined) throw new Error(`cannot measure ${env.QUEUE}: its worker has exited: ${errors}`);
    await sleep(100);
  }
  worker.kill("SIGTERM");
  await ended;
  const [first, last] = readMarks();
  return (Number(env.COUNT) - 1) / (last - first);
}
