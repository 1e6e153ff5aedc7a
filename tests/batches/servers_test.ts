/** The tests of the other servers, in one isolate. */
import { importBatch } from "./batch.ts";

await importBatch("servers");
