/** The conformance tests, in one isolate. */
import { importBatch } from "./batch.ts";

await importBatch("conformance");
