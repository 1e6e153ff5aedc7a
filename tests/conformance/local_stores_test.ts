/** The conformance suite on a directory and on a database. */
import { testDelayedEvents } from "../../lib/conformance/delayed.ts";
import { testEvents } from "../../lib/conformance/events.ts";
import { testGaps } from "../../lib/conformance/gaps.ts";
import { testPeriods } from "../../lib/conformance/periods.ts";
import { testRetained, testRetainedAfterRemoval } from "../../lib/conformance/retained.ts";
import { testOrderedWork, testWork } from "../../lib/conformance/work.ts";
import { LOCAL_STORES } from "./local_stores.ts";

for (const store of LOCAL_STORES) {
  testEvents(store);
  testPeriods(store);
  testRetained(store);
  testWork(store);
  testOrderedWork(store);
  testGaps(store);
  testRetainedAfterRemoval(store);
  testDelayedEvents(store);
}
