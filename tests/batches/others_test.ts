/** The tests of the smaller folders, in one isolate. */
import { importBatch } from "./batch.ts";

await importBatch("others");
