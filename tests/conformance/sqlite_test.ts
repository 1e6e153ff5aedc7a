/** The conformance suite on a database. */
import { prune, SqliteBus } from "../../lib/backends/sqlite/mod.ts";
import { defineStoringBackend, wrapInHub, wrapInNinep } from "../../lib/conformance/backend.ts";
import { testDelayedEvents } from "../../lib/conformance/delayed.ts";
import { testEvents } from "../../lib/conformance/events.ts";
import { testGaps } from "../../lib/conformance/gaps.ts";
import { testPeriods } from "../../lib/conformance/periods.ts";
import { testRetained, testRetainedAfterRemoval } from "../../lib/conformance/retained.ts";
import { testOrderedWork, testWork } from "../../lib/conformance/work.ts";
import { temporaryDirectory } from "../support/temporary.ts";

const database = defineStoringBackend("a database", (stack) =>
  Promise.resolve(() => {
    const path = `${stack.use(temporaryDirectory()).path}/bus.db`;
    return {
      open: () => new SqliteBus(path),
      remove: ({ length }, count) => prune(path, { keep: length - count }),
    };
  }));

for (const backend of [database, wrapInHub(database), wrapInNinep(database)]) {
  testEvents(backend);
  testPeriods(backend);
  testRetained(backend);
}
for (const backend of [database, wrapInHub(database)]) {
  testWork(backend);
  testOrderedWork(backend);
}
testPeriods(wrapInHub(wrapInNinep(database)));
testGaps(database);
testRetainedAfterRemoval(database);
testDelayedEvents(database);
