/** Runs a test on a directory and on a SQLite bus, with the `prune` of each. */
import { DirectoryBus, type RawBus, SqliteBus } from "../../../lib/backends/mod.ts";
import type { Pruned, PruneOptions } from "../../../mod.ts";
import { pruneDatabase, pruneDirectory } from "../../support/prune.ts";
import { chooseCases } from "../../support/slow_cases.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const DIRECTORY = ["a directory", DirectoryBus, pruneDirectory] as const;
const DATABASE = ["a SQLite bus", SqliteBus, pruneDatabase] as const;

type Test = (bus: RawBus, prune: (options: PruneOptions) => Promise<Pruned>) => Promise<void>;

/** Registers a test for each store, which gets a new bus that does not sync. */
export function testOnLocalStores(name: string, run: Test): void {
  for (const store of [DIRECTORY, DATABASE]) testOnStore(store, name, run);
}

/** Registers a test that publishes hundreds of events. As files, those take so long that tests/slow has that store. */
export function testWithManyEvents(name: string, run: Test): void {
  testOnStore(chooseCases({ quick: DATABASE, slow: DIRECTORY }), name, run);
}

function testOnStore([store, StoreBus, prune]: typeof DIRECTORY | typeof DATABASE, name: string, run: Test): void {
  Deno.test(`${store}: ${name}`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    await using bus = new StoreBus(path, { sync: false });
    await run(bus, (options) => prune(path, options));
  });
}
