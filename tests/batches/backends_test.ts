/** The tests of the backends, in one isolate. */
import { importBatch } from "./batch.ts";

await importBatch("backends");
