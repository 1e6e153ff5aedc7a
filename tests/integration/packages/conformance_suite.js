/** The conformance suite of the installed package, on `mem:` and `sqlite:`, for `node --test` and `bun test`. */
import { mkdtempSync } from "node:fs";
import { MemoryBus, SqliteBus } from "@ollie/ollie/unstable/backend";
import { testBackend } from "@ollie/ollie/unstable/conformance";

testBackend({ name: "memory", open: (stack) => Promise.resolve(stack.use(new MemoryBus())) });

testBackend({
  name: "a SQLite bus",
  start: () =>
    Promise.resolve(() => {
      const path = `${mkdtempSync("bus-")}/bus.db`;
      return {
        open: () => new SqliteBus(path),
        remove: ({ length }, count, options) => new SqliteBus(path).prune({ ...options, keep: length - count }),
      };
    }),
});
