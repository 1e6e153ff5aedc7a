/** The longer parts of the conformance suite on a directory and on a SQLite bus. */
import { testLatest } from "../../lib/conformance/latest.ts";
import { testPeriods } from "../../lib/conformance/periods.ts";
import { testRetainedAfterRemoval } from "../../lib/conformance/retained.ts";
import { testGroupFilters, testOrderedWork } from "../../lib/conformance/work.ts";
import { defineLocalStores } from "../conformance/local_stores.ts";

for (const store of defineLocalStores()) {
  testPeriods(store);
  testGroupFilters(store);
  testOrderedWork(store);
  testRetainedAfterRemoval(store);
}

// These tests publish thousands of events.
for (const store of defineLocalStores({ sync: false })) testLatest(store);
