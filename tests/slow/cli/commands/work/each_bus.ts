/** Runs a test of `ollie work` on each store, and through a hub. */
import { startListening } from "../../../../support/ollie.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

/** Calls a function with the address of a new bus, and with a directory for other files. */
export type OnBus = (bus: string, directory: string) => Promise<void>;

/** The kinds of buses. */
export const BUS_KINDS = ["a directory", "SQLite", "a hub"] as const;

/** Runs a function on a new bus. */
export async function runOnBus(kind: typeof BUS_KINDS[number], run: OnBus): Promise<void> {
  using directory = temporaryDirectory();
  const store = kind === "a directory" ? `${directory.path}/bus` : `sqlite:${directory.path}/bus.db`;
  const hub = kind === "a hub" ? await startListening("hub", ["-l", "0", store]) : undefined;
  await using _hub = hub?.running;
  await run(hub?.address.replace("http", "ws") ?? store, directory.path);
}

/** Declares a test for each kind of bus. */
export function testOnEachBus(name: string, run: OnBus): void {
  for (const kind of BUS_KINDS) Deno.test(`on ${kind}, ${name}`, () => runOnBus(kind, run));
}
