/**
 * Turns off Deno's checks for leaks, which `deno.json` turns on. `deno task test` preloads this module for the examples
 * and the slower tests: these kill their peers, and share servers between the tests of a file.
 */
Deno.test.sanitizer({ ops: false, resources: false });
