/**
 * Registers the tests of the files in its arguments, in one isolate. Deno gives each file its own, which loads and
 * compiles lib again. That takes more CPU time than the tests of most quick files.
 */
import { pathToFileURL } from "node:url";

for (const path of Deno.args) await import(pathToFileURL(path).href);
