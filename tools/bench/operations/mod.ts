/**
 * The servers' CPU time for each operation of `table.ts`, through each interface, on each store, on a small and a large
 * bus. The part logs all cells on standard error, and its table has the worst of the marked ones.
 */
import { openRawBus } from "../../../lib/backends/open_raw.ts";
import type { Row } from "../measure.ts";
import { NatsServer } from "../nats_server.ts";
import { readPreciseCpuMs } from "../process.ts";
import { type BusSize, fillBus, SIZES } from "./buses.ts";
import { type Cell, findExceeded, formatCells } from "./cells.ts";
import { type Clients, connectClients } from "./clients.ts";
import { type Call, OPERATIONS } from "./table.ts";

/** Number of calls in a round. A slow operation gets fewer, but at least two. */
const CALLS_PER_ROUND = 30;
const MAX_ROUND_MS = 200;

/** Number of rounds, of which the cheapest counts. The others warm up, or pay for a collection of garbage. */
const ROUNDS = 4;

/** Number of marked cells that have a row. */
const LISTED_CELLS = 10;

/** Measures all cells. */
export async function benchOperations(scratch: string): Promise<Row[]> {
  const cells: Cell[] = [];
  await using nats = await NatsServer.start(`${scratch}/nats`, [], "any core");
  const stores = {
    SQLite: (name: string) => `sqlite:${scratch}/${name}.db`,
    directory: (name: string) => `${scratch}/${name}`,
    NATS: (name: string) => `nats://${nats.address}/${name}`,
  };
  for (const [store, toAddress] of Object.entries(stores)) {
    for (const size of ["small", "large"] as const) {
      await using clients = await serveBus(toAddress(size), SIZES[size]);
      const pids = store === "NATS" ? [clients.pid, nats.pid] : [clients.pid];
      for (const [operation, calls] of Object.entries(OPERATIONS)) {
        for (const [interfaceName, call] of Object.entries(calls)) {
          cells.push({ operation, store, size, interfaceName, ms: await measureCall(call, clients, pids) });
        }
      }
    }
  }
  console.error(formatCells(cells));
  return summarize(cells);
}

async function serveBus(address: string, size: BusSize): Promise<Clients> {
  const fill = async () => {
    await using bus = await openRawBus(address, address.startsWith("nats:") ? {} : { sync: false });
    return await fillBus(bus, size);
  };
  return await connectClients(address, await fill());
}

async function measureCall(call: Call, clients: Clients, pids: readonly number[]): Promise<number> {
  const readCpuMs = () => pids.reduce((sum, pid) => sum + readPreciseCpuMs(pid), 0);
  const rounds: number[] = [];
  while (rounds.length < ROUNDS) {
    const [before, endsAt] = [readCpuMs(), performance.now() + MAX_ROUND_MS];
    let count = 0;
    for (; count < 2 || (count < CALLS_PER_ROUND && performance.now() < endsAt); count++) await call(clients);
    // A thread that ends takes its time along, which spoils the round.
    if (readCpuMs() > before) rounds.push((readCpuMs() - before) / count);
  }
  return Math.min(...rounds);
}

function summarize(cells: readonly Cell[]): Row[] {
  const marked = cells.flatMap((cell) => [findExceeded(cell, cells) ?? []].flat().map((best) => ({ cell, best })));
  const worst = marked.toSorted((a, b) => b.cell.ms / b.best.ms - a.cell.ms / a.best.ms).slice(0, LISTED_CELLS);
  return [
    { label: "all cells", unit: "cells", value: cells.length },
    { label: "marked cells", unit: "cells", value: marked.length },
    ...worst.map(({ cell: { operation, interfaceName, store, size, ms }, best }): Row => ({
      label: `${operation}: ${interfaceName}, ${store}, ${size}`,
      unit: "ms",
      value: ms,
      baseline: [best.size === size ? best.interfaceName : "small bus", best.ms],
    })),
  ];
}
