/** The conformance suite on a directory and on a database. */
import { testDelayedEvents } from "../../lib/conformance/delayed.ts";
import { testEvents } from "../../lib/conformance/events.ts";
import { testPeriods } from "../../lib/conformance/periods.ts";
import { testRetained, testRetainedAfterRemoval } from "../../lib/conformance/retained.ts";
import { testGroupFilters, testOrderedWork, testWork } from "../../lib/conformance/work.ts";
import { defineLocalStores } from "./local_stores.ts";

// Syncs cost much processor time. The tests in tests/slow and tests/stress run the suite with them.
for (const store of defineLocalStores({ sync: false })) {
  testEvents(store);
  testPeriods(store);
  testRetained(store);
  testWork(store);
  testGroupFilters(store);
  testOrderedWork(store);
  testRetainedAfterRemoval(store);
  testDelayedEvents(store);
}
