/** The conformance suite on a directory and on a SQLite bus, through a hub and a 9P server. */
import { testEvents } from "../../lib/conformance/events.ts";
import { testPeriods } from "../../lib/conformance/periods.ts";
import { testRetained } from "../../lib/conformance/retained.ts";
import { testGroupFilters, testOrderedWork, testWork } from "../../lib/conformance/work.ts";
import { defineLocalStores } from "../conformance/local_stores.ts";
import { wrapInHub, wrapInNinep } from "../support/served_backends.ts";

for (const store of defineLocalStores()) {
  for (const backend of [wrapInHub(store), wrapInNinep(store)]) {
    testEvents(backend);
    testPeriods(backend);
    testRetained(backend);
  }
  testWork(wrapInHub(store));
  testGroupFilters(wrapInHub(store));
  testOrderedWork(wrapInHub(store));
  testPeriods(wrapInHub(wrapInNinep(store)));
}
