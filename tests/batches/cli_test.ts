/** The tests of the command line, in one isolate. */
import { importBatch } from "./batch.ts";

await importBatch("cli");
