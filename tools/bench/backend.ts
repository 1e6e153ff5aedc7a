/**
 * Functions for the benchmarks of backends. They compare a bus with the client library alone, and a hub on a backend
 * with the same hub on `mem:`.
 */
import type { RawBus } from "../../lib/backends/mod.ts";
import { type Row, runInterleaved } from "./measure.ts";
import { type Server, startOllie } from "./server.ts";
import { HUB_LOAD, type Wsload } from "./wsload.ts";

/** Number of rounds; the result is their median. */
export const ROUNDS = 7;
/** Number of events in a round. */
export const EVENTS = 40_000;
/** Number of events that are published before the benchmark waits for any of them. */
export const BATCH_SIZE = 1000;
/** The payload of each event. */
export const PAYLOAD = new Uint8Array(100).fill(120);

/** Events of 100 bytes to 1,000 subscribers, 50 at a time. */
export const FAN_OUT = { conns: 1000, window: 50, messages: 400 };

/** Two functions that handle the events of a round, each of which returns its time in milliseconds. */
export type Comparison = readonly [what: string, ours: () => Promise<number>, bare: () => Promise<number>];

/** Compares a bus with the client library alone. */
export function compareWithLibrary(comparisons: readonly Comparison[]): Promise<Row[]> {
  return Array.fromAsync(comparisons, async ([what, ours, baseline]): Promise<Row> => {
    const [value, baselineRate] = (await runInterleaved(ROUNDS, ours, baseline)).map((milliseconds) =>
      EVENTS / milliseconds * 1000
    );
    return { label: what, unit: "/s", value, baseline: ["client library", baselineRate] };
  });
}

/** Publishes the events of a round. */
export async function publishAll(bus: RawBus): Promise<void> {
  for (let sent = 0; sent < EVENTS; sent += BATCH_SIZE) {
    await Promise.all(Array.from({ length: BATCH_SIZE }, () => bus.publish("color.red", PAYLOAD)));
  }
}

/** Receives the events of a round. */
export async function receiveAll(events: AsyncIterable<unknown>): Promise<void> {
  let count = 0;
  for await (const _ of events) {
    if (++count === EVENTS) return;
  }
}

/** Starts a hub on a bus. The arguments are those of its command line. */
export function startHub(...bus: readonly string[]): Promise<Server> {
  return startOllie("hub", "--listen", "127.0.0.1:0", "--transport", "ws", ...bus);
}

/** Compares a hub on a backend with the same hub on `mem:`. The arguments name the bus as a command line does. */
export async function compareWithMemory(wsload: Wsload, ...bus: readonly string[]): Promise<Row> {
  await using onBackend = await startHub(...bus);
  await using onMemory = await startHub("mem:");
  const rate = ({ port }: Server) => async () => (await wsload(port, { ...HUB_LOAD, ...FAN_OUT })).rate;
  const [value, memory] = await runInterleaved(ROUNDS, rate(onBackend), rate(onMemory));
  return { label: "a hub: deliveries to 1,000 subscribers", unit: "/s", value, baseline: ["hub on `mem:`", memory] };
}
