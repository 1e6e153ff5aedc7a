/**
 * Fails a test that hangs, so that the run ends and reports its errors. `deno task test` preloads this module,
 * since Deno has no default for the `timeout` of a test.
 */

/** The longest test, that of power cuts, takes about a third of this. */
const TIMEOUT_MINUTES = 20;

let timer: ReturnType<typeof setTimeout> | undefined;

Deno.test.beforeEach(() => {
  timer = setTimeout(() => {
    throw new Error(`the first cancelled test of this file has not ended within ${TIMEOUT_MINUTES} minutes`);
  }, TIMEOUT_MINUTES * 60_000);
  // Deno fails a test at once if nothing is left that could end it.
  Deno.unrefTimer(timer);
});

Deno.test.afterEach(() => clearTimeout(timer));
