/** The conformance suite on a directory. */
import { DirectoryBus, prune } from "../../lib/backends/directory/mod.ts";
import { defineStoringBackend, wrapInHub, wrapInNinep } from "../../lib/conformance/backend.ts";
import { testDelayedEvents } from "../../lib/conformance/delayed.ts";
import { testEvents } from "../../lib/conformance/events.ts";
import { testGaps } from "../../lib/conformance/gaps.ts";
import { testPeriods } from "../../lib/conformance/periods.ts";
import { testRetained, testRetainedAfterRemoval } from "../../lib/conformance/retained.ts";
import { testOrderedWork, testWork } from "../../lib/conformance/work.ts";
import { temporaryDirectory } from "../support/temporary.ts";

const directory = defineStoringBackend("a directory", (stack) =>
  Promise.resolve(() => {
    const { path } = stack.use(temporaryDirectory());
    return {
      open: () => new DirectoryBus(path),
      remove: ({ length }, count) => prune(path, { keep: length - count }),
    };
  }));

for (const backend of [directory, wrapInHub(directory), wrapInNinep(directory)]) {
  testEvents(backend);
  testPeriods(backend);
  testRetained(backend);
}
for (const backend of [directory, wrapInHub(directory)]) {
  testWork(backend);
  testOrderedWork(backend);
}
testPeriods(wrapInHub(wrapInNinep(directory)));
testGaps(directory);
testRetainedAfterRemoval(directory);
testDelayedEvents(directory);
