/**
 * Functions for the benchmarks of backends. They compare a bus with the client library alone, and a hub on a backend
 * with the same hub on `mem:`.
 */
import type { Bus } from "../../mod.ts";
import { inTurn, type Row } from "./measure.ts";
import { type Server, startOllie } from "./server.ts";
import { HUB_LOAD, type Wsload } from "./wsload.ts";

/** Number of rounds; the result is their median. */
export const ROUNDS = 7;
/** Number of events in a round. */
export const EVENTS = 40_000;
/** Number of events that are published before the benchmark waits for any of them. */
export const AT_ONCE = 1000;
/** Their payload. */
export const PAYLOAD = new Uint8Array(100).fill(120);

/** Events of 100 bytes to 1,000 subscribers, 50 at a time. */
export const FAN_OUT = { conns: 1000, window: 50, messages: 400 };

/** Two functions that handle the events of a round, each of which returns its time in milliseconds. */
export type Contest = readonly [what: string, ours: () => Promise<number>, bare: () => Promise<number>];

/** Compares a bus with the client library alone. */
export function againstLibrary(contests: readonly Contest[]): Promise<Row[]> {
  return Array.fromAsync(contests, async ([what, ours, bare]): Promise<Row> => {
    const [value, bareRate] = (await inTurn(ROUNDS, ours, bare)).map((milliseconds) => EVENTS / milliseconds * 1000);
    return { what, unit: "/s", value, against: ["client library", bareRate] };
  });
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

/** Starts a hub on a bus. The arguments are those of its command line. */
export function startHub(...bus: readonly string[]): Promise<Server> {
  return startOllie("hub", "--listen", "127.0.0.1:0", "--transport", "ws", ...bus);
}

/** Compares a hub on a backend with the same hub on `mem:`. The arguments name the bus as a command line does. */
export async function againstMemory(wsload: Wsload, ...bus: readonly string[]): Promise<Row> {
  await using onBackend = await startHub(...bus);
  await using onMemory = await startHub("mem:");
  const rate = ({ port }: Server) => async () => (await wsload(port, { ...HUB_LOAD, ...FAN_OUT })).rate;
  const [value, memory] = await inTurn(ROUNDS, rate(onBackend), rate(onMemory));
  return { what: "a hub: deliveries to 1,000 subscribers", unit: "/s", value, against: ["hub on `mem:`", memory] };
}
