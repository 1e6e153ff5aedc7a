/** The basic parts of the conformance suite on a directory and on a SQLite bus. tests/slow has the other parts. */
import { testDelayedEvents } from "../../lib/conformance/delayed.ts";
import { testEvents } from "../../lib/conformance/events.ts";
import { testRetained } from "../../lib/conformance/retained.ts";
import { testWork } from "../../lib/conformance/work.ts";
import { defineLocalStores } from "./local_stores.ts";

// Syncs cost much CPU time. The tests in tests/slow and tests/stress run the suite with them.
for (const store of defineLocalStores({ sync: false })) {
  testEvents(store);
  testRetained(store);
  testWork(store);
  testDelayedEvents(store);
}
