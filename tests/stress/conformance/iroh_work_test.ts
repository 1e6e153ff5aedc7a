/** The work groups of the conformance suite over Iroh. */
import { testGroupFilters, testOrderedWork, testWork } from "../../../lib/conformance/work.ts";
import { iroh } from "../../conformance/memory_backends.ts";

testWork(iroh);
testGroupFilters(iroh);
testOrderedWork(iroh);
