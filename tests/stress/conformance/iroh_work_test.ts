/** The work groups of the conformance suite over Iroh. */
import { testOrderedWork, testWork } from "../../../lib/conformance/work.ts";
import { iroh } from "../../conformance/memory_backends.ts";

testWork(iroh);
testOrderedWork(iroh);
