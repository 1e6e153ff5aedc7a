/** The stores that need no server, as backends for the conformance suite. */
import { DirectoryBus, SqliteBus } from "../../lib/backends/mod.ts";
import { defineStoringBackend, type StoringBackend } from "../../lib/conformance/backend.ts";
import { pruneDatabase, pruneDirectory } from "../support/prune.ts";
import { temporaryDirectory } from "../support/temporary.ts";

/** Returns a directory and a SQLite bus, whose buses have these options. */
export function defineLocalStores(busOptions: { readonly sync?: boolean } = {}): StoringBackend[] {
  const directory = defineStoringBackend("a directory", (stack) =>
    Promise.resolve(() => {
      const { path } = stack.use(temporaryDirectory());
      return {
        open: () => new DirectoryBus(path, busOptions),
        remove: ({ length }, count, options) => pruneDirectory(path, { ...options, keep: length - count }),
      };
    }));

  const database = defineStoringBackend("a SQLite bus", (stack) =>
    Promise.resolve(() => {
      const path = `${stack.use(temporaryDirectory()).path}/bus.db`;
      return {
        open: () => new SqliteBus(path, busOptions),
        remove: ({ length }, count, options) => pruneDatabase(path, { ...options, keep: length - count }),
      };
    }));

  return [directory, database];
}
