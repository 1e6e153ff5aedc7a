/**
 * Measures what the index of a directory saves: each question about a million events, as a whole process, against the
 * same question about a thousand.
 *
 * The variable LARGE_BUS names a directory that has the million events, so that they need not be written each time. Their
 * topics must be `old.0` to `old.999`. The benchmark replaces its index, and removes the events that it publishes there.
 */
import { SETTLED_MS } from "../../lib/backends/directory/layout.ts";
import { DirectoryPublisher } from "../../lib/backends/directory/publish/publisher.ts";
import { unlessMissing } from "../../lib/internal/files/paths.ts";
import { sleep } from "./interrupt.ts";
import { OldEvents } from "./lateness/old_events.ts";
import { CLI, median, type Row, RUN, startSub, temporaryDirectory, thousands } from "./measure.ts";
import { has } from "./server.ts";

const [MANY, FEW, TOPICS] = [1_000_000, 1000, 1000];

/** Number of runs of each question, and of each one that lists the directory. */
const TIMES = 9;
const LISTING_TIMES = 3;

/** Time between two events while they arrive, in milliseconds. */
const ARRIVAL_MS = 10;

/** GNU time, which reports the peak memory of a process that has exited. */
const TIME = "/usr/bin/time";

const BARE_LISTING = "for await (const _ of Deno.readDir(Deno.args[0]));";

/** The cost of a process. */
interface Cost {
  readonly milliseconds: number;
  readonly megabytes: number;
}

/** The questions, and their command lines without the bus. */
const QUESTIONS: Readonly<Record<string, (bus: MeasuredBus) => readonly string[]>> = {
  "`events --last 10`": () => ["events", "--last", "10"],
  "`events --since`": ({ since }) => ["events", "--since", since, "--count", "10"],
  "`events --latest`": () => ["events", "--latest"],
  "`topics`": () => ["topics"],
  "`stat`": () => ["stat"],
  "first event of `sub -e`": () => ["sub", "-e", `old.${TOPICS - 1}`],
  // The first run creates the cursor.
  "`sub --all --cursor`": ({ since, cursor }) => ["sub", "--all", "--since", since, "--cursor", cursor],
};

/** Returns rows for the table of docs/benchmarks.md. */
export async function index(): Promise<Row[]> {
  if (!has(TIME)) {
    console.error(`skipped the index: ${TIME} is missing`);
    return [];
  }
  using directory = temporaryDirectory();
  const largePath = Deno.env.get("LARGE_BUS") ?? await filled(`${directory.path}/large`, MANY);
  using large = new MeasuredBus(largePath, `${directory.path}/large.cursor`);
  using small = new MeasuredBus(await filled(`${directory.path}/small`, FEW), `${directory.path}/small.cursor`);
  const program = `${directory.path}/listing.ts`;
  Deno.writeTextFileSync(program, BARE_LISTING);
  const list = () => costOf([...RUN, program, `${large.path}/events`]);

  const built = await building(large, list);
  for (const bus of [large, small]) await bus.prepare();
  const unchanged = await compared(
    large,
    small,
    "directory unchanged",
    "at most 2 × the time with 1,000 events, 100 MB",
  );
  const followed = await whileFollowed(large, small);
  return [...unchanged, ...followed, ...await afterArrivals(large, list), built];
}

async function filled(path: string, count: number): Promise<string> {
  await new OldEvents(path, TOPICS).growTo(count);
  return path;
}

/** Asks each question of both directories in turn. */
async function compared(large: MeasuredBus, small: MeasuredBus, when: string, target: string): Promise<Row[]> {
  const rows: Row[] = [];
  for (const [name, question] of Object.entries(QUESTIONS)) {
    const [costs, baseline]: Cost[][] = [[], []];
    for (let round = 0; round < TIMES; round++) {
      costs.push(await large.ask(question(large)));
      baseline.push(await small.ask(question(small)));
    }
    rows.push({ what: `${name}, ${when}`, target, measured: ratio(costs, baseline) });
  }
  return rows;
}

async function whileFollowed(large: MeasuredBus, small: MeasuredBus): Promise<Row[]> {
  await using stack = new AsyncDisposableStack();
  for (const bus of [large, small]) {
    const follower = await startSub("-m", "-n", bus.path);
    const reading = follower.stdout.pipeTo(new WritableStream());
    const arrivals = setInterval(() => bus.publish(), ARRIVAL_MS);
    stack.defer(async () => {
      clearInterval(arrivals);
      follower.kill();
      await Promise.all([reading, follower.status]);
    });
  }
  const when = `while ${1000 / ARRIVAL_MS} events a second arrive and \`sub -m\` follows`;
  return await compared(large, small, when, "at most 3 × the time with 1,000 events, 100 MB");
}

/** Publishes an event before each question, so that each one has to list the directory. */
async function afterArrivals(bus: MeasuredBus, list: () => Promise<Cost>): Promise<Row[]> {
  const runs = Object.entries(QUESTIONS).map(([name, question]) => ({ name, question, costs: new Array<Cost>() }));
  const listings: Cost[] = [];
  for (let round = 0; round < LISTING_TIMES; round++) {
    listings.push(await list());
    for (const { question, costs } of runs) {
      await bus.publish();
      costs.push(await bus.ask(question(bus)));
    }
  }
  return runs.map(({ name, costs }) => ({
    what: `${name}, after an event arrived with nothing running`,
    target: "at most 2 × a bare `Deno.readDir`, 150 MB",
    measured: ratio(costs, listings),
  }));
}

async function building(bus: MeasuredBus, list: () => Promise<Cost>): Promise<Row> {
  const [costs, listings]: Cost[][] = [[], []];
  for (let round = 0; round < LISTING_TIMES; round++) {
    listings.push(await list());
    unlessMissing(() => Deno.removeSync(`${bus.path}/index`, { recursive: true }));
    costs.push(await bus.ask(["events", "--last", "10"]));
  }
  return {
    what: "`events --last 10`, which builds the index anew",
    target: "at most 6 × a bare `Deno.readDir`, 200 MB",
    measured: ratio(costs, listings),
  };
}

/** Compares the medians of the times, and names the largest peak memory. */
function ratio(costs: readonly Cost[], baseline: readonly Cost[]): string {
  const [ours, theirs] = [costs, baseline].map((runs) => median(runs.map(({ milliseconds }) => milliseconds)));
  const memory = Math.max(...costs.map(({ megabytes }) => megabytes));
  return `${(ours / theirs).toFixed(2)} × (${thousands(ours)} ms to ${thousands(theirs)} ms), ${thousands(memory)} MB`;
}

/** Runs a command until it exits. */
async function costOf(command: readonly string[]): Promise<Cost> {
  const began = performance.now();
  const { success, stderr } = await new Deno.Command(TIME, {
    args: ["--format=%M", ...command],
    stdin: "null",
    stdout: "null",
  }).output();
  const milliseconds = performance.now() - began;
  const said = new TextDecoder().decode(stderr).trim();
  if (!success) throw new Error(`${command.join(" ")} failed: ${said}`);
  return { milliseconds, megabytes: Number(said.split("\n").at(-1)) / 1024 };
}

/** A directory to ask. Disposing of it removes the events that it has published. */
class MeasuredBus implements Disposable {
  readonly path: string;
  /** The file of its cursor. */
  readonly cursor: string;
  /** The time of its tenth event from the end, once it is prepared. */
  since = "";
  readonly #publisher: DirectoryPublisher;
  readonly #published: string[] = [];

  constructor(path: string, cursor: string) {
    this.path = path;
    this.cursor = cursor;
    this.#publisher = new DirectoryPublisher(path);
  }

  /** Brings the index up to date, and asks each question once. */
  async prepare(): Promise<void> {
    await sleep(SETTLED_MS);
    const [program, ...args] = [...RUN, CLI, "events", "--last", "10", "--format", "{time}", this.path];
    const { stdout } = await new Deno.Command(program, { args, stderr: "inherit" }).output();
    [this.since] = new TextDecoder().decode(stdout).split("\n");
    for (const question of Object.values(QUESTIONS)) await this.ask(question(this));
  }

  /** Runs a subcommand on the directory. */
  ask(args: readonly string[]): Promise<Cost> {
    return costOf([...RUN, CLI, ...args, this.path]);
  }

  /** Publishes one event. */
  async publish(): Promise<void> {
    this.#published.push((await this.#publisher.publish("new", "new\n")).id);
  }

  [Symbol.dispose](): void {
    for (const name of this.#published) Deno.removeSync(`${this.path}/events/${name}`);
  }
}
