/** The conformance suite on `mem:`. */
import { testDelayedEvents } from "../../lib/conformance/delayed.ts";
import { testEvents } from "../../lib/conformance/events.ts";
import { testRetained } from "../../lib/conformance/retained.ts";
import { testGroupFilters, testOrderedWork, testWork } from "../../lib/conformance/work.ts";
import { iroh, memory } from "./memory_backends.ts";
import { wrapInHub, wrapInNinep } from "../support/served_backends.ts";

for (const backend of [memory, wrapInHub(memory), wrapInNinep(memory), iroh]) {
  testEvents(backend);
  testRetained(backend);
}
// tests/backends/store/work runs these without a hub.
for (const testPart of [testWork, testGroupFilters, testOrderedWork]) testPart(wrapInHub(memory));
testDelayedEvents(memory);
