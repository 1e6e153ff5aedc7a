/** The tests of the directory backend, in one isolate. */
import { importBatch } from "./batch.ts";

await importBatch("directory");
