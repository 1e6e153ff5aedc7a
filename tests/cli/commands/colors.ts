/** A bus for the tests of `ollie sub`. */
import { DirectoryBus } from "../../../lib/backends/mod.ts";

/** Creates a bus with a few events. Returns the bus and their ids. */
export async function createBus(
  path: string,
  events: [topic: string, payload: string][],
): Promise<{ bus: DirectoryBus; ids: string[] }> {
  const bus = new DirectoryBus(path, { sync: false });
  const ids = [];
  for (const [topic, payload] of events) ids.push((await bus.publish(topic, payload)).id);
  return { bus, ids };
}

/** Four events on three topics. */
export const COLORS: [string, string][] = [["color", "red\n"], ["number", "one\n"], ["color.dark", "blue\n"], [
  "color",
  "green",
]];
