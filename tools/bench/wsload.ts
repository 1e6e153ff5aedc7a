/**
 * The load on a hub and its peers: `wsload`, a program in C that runs a thousand subscribers with little CPU
 * time. It is compiled from its source, which needs a C compiler.
 */
import { fileURLToPath } from "node:url";
import { execute } from "./measure.ts";
import { requirePrograms } from "./peers.ts";
import { LOAD_CORE, pinToCore } from "./server.ts";

const SOURCE = fileURLToPath(new URL("./wsload.c", import.meta.url));

/** The messages of the load to a hub. */
export const HUB_LOAD = {
  publish: '{"type":"color","id":"","payload":"%s"}',
  subscribe: JSON.stringify({ type: "__subscribe", payload: { topic: "color" } }),
};

/** Options of the program, which its source explains. */
export type LoadOptions = Readonly<Record<string, string | number>>;

/** The result of a run. */
export interface LoadResult {
  /** Number of deliveries a second: an event counts once for each subscriber. */
  readonly rate: number;
  /** Median time from publishing an event until the last subscriber has received it, in milliseconds. */
  readonly time: number;
}

/** Loads the server at a port. */
export type Wsload = (port: number, options: LoadOptions) => Promise<LoadResult>;

/** Builds the program in a directory, and returns a function that runs it. */
export async function buildWsload(directory: string): Promise<Wsload> {
  requirePrograms("cc");
  const program = `${directory}/wsload`;
  await execute(["cc", "-std=c23", "-O2", "-o", program, SOURCE]);
  return async (port, options) => {
    const args = Object.entries(options).map(([name, value]) => `${name}=${value}`);
    const output = await execute(pinToCore(LOAD_CORE, [program, `${port}`, ...args]));
    const [, rate, time] = /([\d.]+) deliveries\/s, last delivery p50 ([\d.]+) ms/.exec(output) ?? [];
    return { rate: Number(rate), time: Number(time) };
  };
}
