/** The tests of the other backends, in one isolate. */
import { importBatch } from "./batch.ts";

await importBatch("backends");
