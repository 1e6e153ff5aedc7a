/** The tests of the hub, in one isolate. */
import { importBatch } from "./batch.ts";

await importBatch("hub");
