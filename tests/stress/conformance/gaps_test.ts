/** The gaps of the conformance suite on a directory and on a SQLite bus. Its tables create hundreds of stores. */
import { testGaps } from "../../../lib/conformance/gaps.ts";
import { defineLocalStores } from "../../conformance/local_stores.ts";

for (const store of defineLocalStores()) testGaps(store);
