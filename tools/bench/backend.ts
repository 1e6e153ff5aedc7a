/**
 * Functions for the benchmarks of backends. They compare a bus with the client library alone, and a hub on a backend
 * with the same hub on `mem:`.
 */
import type { Bus } from "../../mod.ts";
import { CLI, median, type Row, RUN, thousands } from "./measure.ts";
import { Server } from "./server.ts";
import { buildWsload, wsload } from "./wsload.ts";

/** Number of rounds; the result is their median. */
export const ROUNDS = 7;
/** Number of events in a round. */
export const EVENTS = 40_000;
/** Number of events that are published before the benchmark waits for any of them. */
export const AT_ONCE = 1000;
/** Their payload. */
export const PAYLOAD = new Uint8Array(100).fill(120);

/** Two functions that do the same work, each of which returns its time in milliseconds. */
export type Contest = readonly [what: string, ours: () => Promise<number>, bare: () => Promise<number>];

/** Compares a bus with the client library alone. */
export async function againstLibrary(contests: readonly Contest[]): Promise<Row[]> {
  const rows = [];
  for (const [what, ours, bare] of contests) {
    const [rate, bareRate] = await compare(ours, bare);
    rows.push({
      what,
      target: "at least 0.7 × the client library by itself",
      measured: `${(rate / bareRate).toFixed(2)} × (${thousands(rate)}/s to ${thousands(bareRate)}/s)`,
    });
  }
  return rows;
}

/** Returns the events a second of two contenders. They run in turn, so that the load of the machine affects both. */
async function compare(ours: () => Promise<number>, bare: () => Promise<number>): Promise<[number, number]> {
  const rates: [number[], number[]] = [[], []];
  for (let round = 0; round <= ROUNDS; round++) {
    const pair = [await ours(), await bare()];
    // The first round of each only warms up the compiler.
    if (round > 0) pair.forEach((milliseconds, which) => rates[which].push(EVENTS / milliseconds * 1000));
  }
  return [median(rates[0]), median(rates[1])];
}

/** Publishes the events of a round. */
export async function publishAll(bus: Bus): Promise<void> {
  for (let sent = 0; sent < EVENTS; sent += AT_ONCE) {
    await Promise.all(Array.from({ length: AT_ONCE }, () => bus.publish("color.red", PAYLOAD)));
  }
}

/** Receives the events of a round. */
export async function receiveAll(events: AsyncIterable<unknown>): Promise<void> {
  let count = 0;
  for await (const _ of events) {
    if (++count === EVENTS) return;
  }
}

/** Events of 100 bytes to 1,000 subscribers, 50 at a time. */
export const FAN_OUT = { conns: 1000, window: 50, messages: 400 };

/** The messages of the load to a hub. */
export const HUB_LOAD = {
  publish: '{"type":"color","id":"","payload":"%s"}',
  subscribe: JSON.stringify({ type: "__subscribe", payload: { topic: "color" } }),
};

/** Starts a hub on a bus. The arguments are those of its command line. */
export function startHub(...bus: readonly string[]): Promise<Server> {
  const hub = ["hub", "--listen", "127.0.0.1:0", "--transport", "ws"];
  return Server.start([...RUN, "--allow-net", CLI, ...hub, ...bus], "stderr");
}

/**
 * Compares a hub on a backend with the same hub on `mem:`.
 *
 * @param backend the name of the backend, with its storage
 * @param bus the bus in the hub's command line
 * @param directory a directory for the program that loads the hubs
 */
export async function hubOn(backend: string, bus: readonly string[], directory: string): Promise<Row[]> {
  const load = await buildWsload(directory);
  if (load === undefined) {
    console.error(`skipped the hub on ${backend}: it needs a C compiler`);
    return [];
  }
  await using onMemory = await startHub();
  await using onBackend = await startHub(...bus);
  const rates: [number[], number[]] = [[], []];
  // Other processes change how fast a hub is, but hardly its processor time.
  const costs: [number[], number[]] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    for (const [which, hub] of [onBackend, onMemory].entries()) {
      const before = hub.cpu;
      rates[which].push((await wsload(load, hub.port, { ...HUB_LOAD, ...FAN_OUT })).rate);
      costs[which].push((hub.cpu - before) * 1000 / FAN_OUT.messages / FAN_OUT.conns);
    }
  }
  const [ours, memory] = rates.map(median);
  const [cost, memoryCost] = costs.map(median);
  const cpu = `${cost.toFixed(1)} µs CPU a delivery to ${memoryCost.toFixed(1)} µs`;
  return [{
    what: `hub on ${backend}: events of 100 bytes to 1,000 subscribers, 50 at a time`,
    target: "at least 0.8 × the same hub on `mem:`",
    measured: `${(ours / memory).toFixed(2)} × (${thousands(ours)}/s to ${thousands(memory)}/s; ${cpu})`,
  }];
}
