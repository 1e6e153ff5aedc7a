/** The conformance suite of work groups, on `mem:`. `tests/conformance` runs it on the other backends. */
import { testGroupFilters, testOrderedWork, testWork } from "../../../../lib/conformance/work.ts";
import { memory } from "../../../conformance/memory_backends.ts";

testWork(memory);
testGroupFilters(memory);
testOrderedWork(memory);
