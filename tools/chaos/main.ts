/**
 * Runs the cluster of examples/cluster under kills, pauses, partitions and losses of quorum, while clients
 * publish, subscribe and work. Prints the longest stalls of each fault, and fails if a guarantee was violated. It needs
 * root, and the programs of `.ci/install`.
 *
 * ```
 * --minutes N   for how long random faults follow one fault of each kind (default: 10)
 * --seed N      repeats the schedule of another run (default: a new one, which is printed)
 * --verbose     prints the logs of all programs
 * ```
 */
import { parseArgs } from "node:util";
import "../../lib/backends/nats/mod.ts";
import { Spoke } from "../../lib/spoke/mod.ts";
import { openRawBus } from "../../lib/backends/mod.ts";
import { until, within } from "../../tests/support/deadline.ts";
import { followEventStream, followSpoke, History, pipelineEvents, postEvents } from "./clients.ts";
import { BUS, Cluster, PROXY } from "./cluster.ts";
import { BASIC_FAULTS, FAULTS } from "./faults.ts";
import { UNSHARE_PREFIX } from "./network.ts";
import { findViolations } from "./verdict.ts";
import { Random } from "../soak/random.ts";

/** Maximum number of violations of one guarantee that the report names. */
const MAX_REPORTED_VIOLATIONS = 5;

const { values: options } = parseArgs({
  options: {
    minutes: { type: "string", default: "10" },
    seed: { type: "string", default: `${Math.floor(Math.random() * 2 ** 31)}` },
    verbose: { type: "boolean", default: false },
    // The program passes this option to itself.
    unshared: { type: "boolean", default: false },
  },
});

const orders = new History("post");
const busPublisher = new History("bus");
const spokePublisher = new History("spoke");
const publishers = [orders, busPublisher, spokePublisher];
const spokes = [1, 2, 3].map((n) => new History(`spoke${n}`));
const streams = [1, 2, 3].map((n) => new History(`sse${n}`));
/** Bypasses the proxy, so that it also resumes at hubs that are not ready. */
const roaming = new History("roaming");
const subscribers = [...spokes, ...streams, roaming];
const jobs = new History("jobs");

/** The name of each fault, its start and the end of the recovery, on the clock of `performance.now()`. */
const schedule: { readonly name: string; readonly start: number; readonly end: number }[] = [];

async function main(): Promise<number> {
  console.log(`seed ${options.seed}`);
  await using cluster = new Cluster((text) => options.verbose && log(text));
  await cluster.start();
  const { token } = cluster;
  const url = `ws://:${token}@${PROXY}`;
  // The subscribers run until the process exits.
  for (const history of spokes) followSpoke(history, new Spoke(url));
  for (const history of streams) followEventStream(history, [PROXY], { token });
  followEventStream(roaming, cluster.hubs.map(({ address }) => `${address}:8080`), { token, maxConnectionMs: 1000 });
  cluster.startWorkers((payload) => jobs.add({ id: "", payload }));

  const stop = new AbortController();
  const hub = await openRawBus(url);
  const spoke = new Spoke(url);
  const publishing = Promise.all([
    postEvents(orders, `http://${PROXY}/pub/order.new`, token, stop.signal),
    pipelineEvents(busPublisher, (payload) => hub.publish("tick", payload), stop.signal),
    pipelineEvents(spokePublisher, (payload) => spoke.publish("tock", payload), stop.signal),
  ]);
  const hangs: string[] = [];
  await injectFaults(cluster).catch((error) => hangs.push(`${error}`));
  stop.abort();
  await within(publishing, "the last acknowledgement");

  await using bus = await openRawBus(BUS);
  const replay = bus.subscribe(">", { from: "start", until: "now" });
  const stored = await Array.fromAsync(replay, (event) => ({ id: event.id, payload: event.text() }));
  log(`${stored.length} events are stored; waiting for the last deliveries and jobs`);
  const isComplete = () =>
    findLostJobs().length === 0 && subscribers.every((subscriber) => subscriber.has(stored[stored.length - 1]));
  await until("the last delivery or job", isComplete).catch((error) => hangs.push(`${error}`));
  return report({
    ...findViolations({ stored, publishers, subscribers }),
    "jobs lost": findLostJobs(),
    "programs exited": cluster.processes.filter(({ exits }) => exits > 0)
      .map(({ name, errorLines }) => `${name}: ${errorLines.join("\n")}`),
    hangs,
  });
}

async function injectFaults(cluster: Cluster): Promise<void> {
  const random = new Random(Number(options.seed));
  await until("the first job", () => jobs.events.length > 0);
  await waitForProgress();
  for (const name of chooseFaults(random)) {
    log(name);
    const start = performance.now();
    await FAULTS[name]({ cluster, random, waitForProgress });
    log("repaired");
    await cluster.waitForNodes();
    await cluster.waitForHubs();
    await waitForProgress();
    schedule.push({ name, start, end: performance.now() });
  }
}

function* chooseFaults(random: Random): Generator<string> {
  yield* Object.keys(BASIC_FAULTS);
  const end = performance.now() + Number(options.minutes) * 60_000;
  while (performance.now() < end) yield random.pick(Object.keys(FAULTS));
}

/** Waits until an event that is published from now on has reached each subscriber, and the other clients go on, too. */
async function waitForProgress(): Promise<void> {
  // The next acknowledgement may be in flight already.
  const index = orders.events.length + 1;
  await until("an acknowledgement of a POST", () => orders.events.length > index);
  for (const client of [busPublisher, spokePublisher, jobs]) {
    await until(`progress of ${client.name}`, () => (client.times.at(-1) ?? 0) > orders.times[index]);
  }
  for (const client of subscribers) await until(`an event for ${client.name}`, () => client.has(orders.events[index]));
}

function findLostJobs(): string[] {
  const handled = new Set(jobs.events.map(({ payload }) => payload));
  return orders.events.map(({ payload }) => payload).filter((payload) => !handled.has(payload));
}

/** Prints the stalls and the violations, and returns the exit status. */
function report(violations: Readonly<Record<string, readonly string[]>>): number {
  console.log("longest stalls in seconds:");
  console.table(schedule.map(({ name, start, end }) => {
    const measure = (clients: readonly History[]) =>
      Math.round(Math.max(...clients.map((client) => client.findLongestStall(start, end))) / 100) / 10;
    return {
      fault: name,
      publishers: measure(publishers),
      subscribers: measure(subscribers),
      workers: measure([jobs]),
    };
  }));
  for (const { name, events, rejected } of publishers) {
    console.log(`${name}: ${events.length} events acknowledged, ${rejected} rejected`);
  }
  console.log(`${jobs.events.length} jobs run`);
  for (const [guarantee, examples] of Object.entries(violations)) {
    console.log([`${examples.length} ${guarantee}`, ...examples.slice(0, MAX_REPORTED_VIOLATIONS)].join("\n  "));
  }
  return Object.values(violations).flat().length === 0 ? 0 : 1;
}

function log(text: string): void {
  console.log(`${(performance.now() / 1000).toFixed(1).padStart(6)} s  ${text}`);
}

/** Runs this program again in namespaces of its own, and returns its exit status. */
async function runUnshared(): Promise<number> {
  const [program, ...args] = [...UNSHARE_PREFIX, Deno.execPath(), "run", "--allow-all", import.meta.url, "--unshared"];
  const command = new Deno.Command(program, { args: [...args, ...Deno.args], env: { NO_PROXY: "*", no_proxy: "*" } });
  return (await command.spawn().status).code;
}

Deno.exit(options.unshared ? await main() : await runUnshared());
