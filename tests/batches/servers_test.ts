/** The tests of the servers, in one isolate. */
import { importBatch } from "./batch.ts";

await importBatch("servers");
