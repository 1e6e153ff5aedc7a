/** Runs a test on a directory and on a SQLite bus, with the `prune` of each. */
import { DirectoryBus, type RawBus, SqliteBus } from "../../../lib/backends/mod.ts";
import type { Pruned, PruneOptions } from "../../../mod.ts";
import { pruneDatabase, pruneDirectory } from "../../support/prune.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const STORES = [["a directory", DirectoryBus, pruneDirectory], ["a SQLite bus", SqliteBus, pruneDatabase]] as const;

/** Registers a test for each store, which gets a new bus that does not sync. */
export function testOnLocalStores(
  name: string,
  run: (bus: RawBus, prune: (options: PruneOptions) => Promise<Pruned>) => Promise<void>,
): void {
  for (const [store, StoreBus, prune] of STORES) {
    Deno.test(`${store}: ${name}`, async () => {
      using directory = temporaryDirectory();
      const path = `${directory.path}/bus`;
      await using bus = new StoreBus(path, { sync: false });
      await run(bus, (options) => prune(path, options));
    });
  }
}
