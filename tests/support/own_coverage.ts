/**
 * Keeps the processes that a test starts from collecting coverage. `deno task test` preloads this module. A killed
 * process would leave an empty file, which fails the report, and another user's process could not write its files.
 */
Deno.env.delete("DENO_COVERAGE_DIR");
